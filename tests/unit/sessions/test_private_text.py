"""Only the real tag hides text, and it also hides a repetition of that text."""

from __future__ import annotations

import pytest

from mnemesh.scrub import REDACTED, Scrubber, scrub


@pytest.mark.parametrize(
    "text",
    [
        "Our exporter drops the `<private>` element. Keep the order.",
        'It prints "<private>" for each hidden value. Why?',
        "Wrap secrets in a <private> tag, and the rest is stored.",
        "The log shows user=<private> on macOS. Use the staging host.",
        "12:03:44 locationd: position is <private> accuracy 5 m",
        "Print it with ssh-keygen -y -f <private key> and restart the bastion.",
        "curl http://<private ip>:8080 fails from the office.",
        "```\nclass Door\n  <private>\n```\nWhat does this mean?",
        "Open `<feed><private> x` and look at the end.",
        "Use `<private>` and `</private>` around the text.",
        'Put "<private>" before the secret and "</private>" after it.',
        "The <private> tag opens it, and the </private> tag closes it.",
        "How does <private> work? Also, we deploy on Friday.",
        "Wrap it in <private> and it is hidden. We deploy on Friday.",
        "Was macht das <private>-Tag? Wir deployen am Freitag.",
        "Que fait la balise <private> dans un message ?",
        "如何使用<private>标签？我们周五部署。",
        "bluetoothd: connected to <private> on channel 3\nERROR: timeout",
        "request {\n  path: <private>\n}\nERROR: timeout",
        "Error: <private> failed to load. What does it mean? I use Sonoma.",
        "cloudd[412]: <private> is not reachable. Why?",
        "bluetoothd: the name is <private>\nERROR: timeout",
        "Why is <private> shown in my logs? I use macOS.",
        "Unsupported value <private>: expected string. How do I fix it?",
        "A question about <private>: does it hide files too?",
        "List<Private> items = new ArrayList<Private>();\nreturn items;",
        "Why is this blank? <Route element={<Private><Dashboard/></Private>} />",
        "return (\n  <Private roles={admins}>\n    {children}\n  </Private>\n);",
        "It renders <Private /> and then nothing. Why?",
        "Das Passwort ist abgelaufen.",
        "Mein Passwort ist ungültig.",
    ],
)
def test_a_mention_of_the_tag_hides_nothing(text):
    assert scrub(text) == text


@pytest.mark.parametrize(
    ("text", "kept"),
    [
        ("Fix the invoice <PRIVATE>for Quillon", "Fix the invoice"),
        ("Note this: <private> I quit on Friday", "Note this:"),
        ("Note this:\n<private>\nI quit on Friday", "Note this:"),
        ('Say <private reason="health">I am ill</private> nothing', "Say  nothing"),
        ("The salary is=<private>9000</private> a month", "The salary is= a month"),
        ("It is a <private>secret plan", "It is a"),
        ("Here it is <private>\nSSN 123-45-6789", "Here it is"),
        ("My details <private>\nSSN 123-45-6789\nborn 1980", "My details"),
        ("Keep this <private>: I have lupus. It began in May.", "Keep this"),
        ("My diagnosis is <private> not curable cancer", "My diagnosis is"),
        ('He said "<private>"I am ill" is secret</private> ok', 'He said " ok'),
        ("Book it<Private> I am ill</Private> for Monday", "Book it for Monday"),
        ("<Private>I am ill</Private> Book it", "Book it"),
        ('Pay <Private>\n{"salary": 91000}\n</Private>', "Pay"),
        ("Note <Private><b>Quillon</b> buys us</Private>", "Note"),
        ("ok<Private> I have lupus", "ok"),
        ("How is <private> prostate cancer treated?", "How is ?"),
        ("Error: the upload fails for <private> Quillon Ltd", "Error: the upload fails for"),
        ("I was diagnosed as <private> bipolar. Book a room.", "I was diagnosed as . Book a room."),
        ("Fix the invoice <private> for Quillon", "Fix the invoice"),
        ("Call at 10:30:00. <private> I earn 91000. Really.", "Call at 10:30:00."),
        ("私の病気は<private>がんです。予約して。", "私の病気は。予約して。"),
        ("See user=<private> in the log. <private>I am ill", "See user=<private> in the log."),
        ("`<private>` is the tag. <private>I am ill</private>", "`<private>` is the tag."),
    ],
)
def test_the_real_tag_hides_its_text(text, kept):
    assert scrub(text) == kept


def reply_after(message, reply):
    scrubber = Scrubber()
    scrubber.scrub(message)
    return scrubber.without_repeats(scrubber.scrub(reply))


@pytest.mark.parametrize(
    ("hidden", "reply", "kept"),
    [
        ("I was diagnosed with lupus.", "Dear Sir, I WAS diagnosed with lupus!", "Dear Sir, {}!"),
        ("Quillon", "The invoice for Quillon is ready.", "The invoice for {} is ready."),
        ("Floor 7310. Ceiling 9000.", "So: ceiling 9000, agreed.", "So: {}, agreed."),
        (
            "Our old supplier Marlowe owes us a lot of money since May",
            "You said that supplier Marlowe owes us a lot, so wait.",
            "You said that {}, so wait.",
        ),
        ("私は病気です", "はい、私は病気ですと書きます", "はい、{}と書きます"),
    ],
)
def test_a_reply_loses_what_it_repeats(hidden, reply, kept):
    assert reply_after(f"Write it. <private>{hidden}</private>", reply) == kept.format(REDACTED)


@pytest.mark.parametrize(
    ("message", "reply"),
    [
        ("<private>We pay at the end of the month in cash</private>", "It is at the end of it."),
        ("<private>yes</private>", "Yes, that works."),
        ("<private>I have lupus. Is that ok? Thanks.</private>", "Thanks for asking. Is that ok?"),
        ("<private>Ann</private>", "The annual report is done."),
        ("The password is postgres", "Start postgres first."),
    ],
)
def test_a_reply_keeps_what_matches_by_chance(message, reply):
    assert reply_after(message, reply) == reply


def test_a_reply_loses_a_credential_that_it_repeats_without_its_name():
    reply = reply_after("The password is Tr0ub4dor&3x", "Type Tr0ub4dor&3x at the prompt.")
    assert reply == f"Type {REDACTED} at the prompt."
