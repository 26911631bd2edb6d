"""What a person has typed, by the messenger's own message. Hermes' events are stand-ins."""

from __future__ import annotations

import itertools
import tomllib
import uuid
from types import SimpleNamespace

import pytest
import yaml

from mnemesh.adapters.hosts import hermes_arrivals
from mnemesh.adapters.hosts.hermes_arrivals import arrival_of, note_arrival, note_event
from ops.conformance.hosts.kept_texts import kept_text
from ops.mesh.nodes import ROOT

MESSAGE_IDS = itertools.count()


def telegram(**fields):
    absent = dict.fromkeys(("text", "caption", "voice", "forward_origin"))
    bot = SimpleNamespace(username="Bot")
    return SimpleNamespace(**absent | fields, message_id=next(MESSAGE_IDS), get_bot=lambda: bot)


class Person:
    def __init__(self, platform, is_bot=False):
        self._source = SimpleNamespace(
            platform=SimpleNamespace(value=platform),
            user_id=uuid.uuid4().hex,
            chat_id="1",
            is_bot=is_bot,
        )
        self._id = f"{platform}:{self._source.user_id}"

    def send(self, raw_message, text, joined=()):
        for each in (raw_message, *joined):
            note_event(SimpleNamespace(source=self._source, raw_message=each))
        event = SimpleNamespace(source=self._source, raw_message=raw_message, text=text)
        assert note_arrival(event=event, gateway=None) is None

    def words_in(self, message):
        arrival = arrival_of(self._id, message)
        return arrival and arrival.words_in(message)


@pytest.mark.parametrize(
    ("platform", "raw_message", "text", "words"),
    [
        (
            "slack",
            {"text": "<@UBOT> Ask <@UBEN>"},
            "Cleo: I am ill\nAsk <@UBEN>\n> No",
            "Ask <@UBEN>",
        ),
        ("slack", {"text": "<@UBOT>"}, "A preview in new words", ""),
        ("slack", {"text": "", "files": [{}]}, "[Content of a.txt]:\nA file", None),
        ("slack", {"command": "/hermes", "text": "hello"}, "hello", None),
        ("telegram", telegram(text="@bot, ask a@b.example"), "ask a@b.example", "ask a@b.example"),
        ("telegram", telegram(caption="Read it"), "[Content of a]:\nA file\n\nRead it", "Read it"),
        ("telegram", telegram(text="Is it true?"), "Is it true?\nI am ill", "Is it true?"),
        ("telegram", telegram(text="[IMPORTANT: call]"), "[IMPORTANT: call]", "[IMPORTANT: call]"),
        ("telegram", telegram(text="I am ill", forward_origin=object()), "I am ill", ""),
        ("discord", SimpleNamespace(message_snapshots=[object()]), "I am ill", ""),
        ("discord", SimpleNamespace(message_snapshots=[]), "I am ill", None),
        ("signal", {}, "I am ill", None),
    ],
)
def test_her_words_are_those_of_the_messengers_message(platform, raw_message, text, words):
    ann = Person(platform)
    ann.send(raw_message, text)
    assert ann.words_in(text) == words
    assert ann.words_in(f"[A note in new words]\n\n[Ann] {text}") == words
    assert Person(platform).words_in(text) is None


@pytest.mark.parametrize(
    ("sent", "text", "words"),
    [
        (["Hi", "I moved\nto Rome", "Hi"], "Hi\nI moved\nto Rome\nHi", "Hi\nI moved\nto Rome\nHi"),
        (["Look", "> I am ill", "Is it true?"], "Look\nI am ill\nIs it true?", "Look\nIs it true?"),
        (["> I am ill", "Is it true?"], "I am ill\nIs it true?", "Is it true?"),
        (["@bot Hi", "@bot ask @ben"], "Hi\nask @ben", "Hi\nask @ben"),
        (["My cat", "My dog"], "My cat\n\nMy dog", "My cat\nMy dog"),
    ],
)
def test_of_joined_messages_all_but_the_forwarded_ones_are_hers(sent, text, words):
    ann = Person("telegram")
    ann.send(telegram(text="I am ill"), "I am ill")
    first, *joined = (
        telegram(text=each.removeprefix("> "), forward_origin=each.startswith("> "))
        for each in sent
    )
    ann.send(first, text, joined)
    assert ann.words_in(text) == words


def test_a_program_has_no_words():
    bot = Person("signal", is_bot=True)
    bot.send({}, "The build has failed")
    assert bot.words_in("The build has failed") == ""


def test_a_forwarded_message_is_not_hers_after_a_retry():
    ann = Person("telegram")
    ann.send(telegram(text="I am ill", forward_origin=object()), "I am ill")
    ann.send(telegram(text="/retry"), "I am ill")
    assert ann.words_in("I am ill") == ""


@pytest.mark.parametrize(("origin", "words"), [(object(), ""), (None, None)])
def test_a_recording_is_hers_unless_she_has_forwarded_it(origin, words):
    ann = Person("telegram")
    ann.send(telegram(voice=object(), forward_origin=origin), "")
    assert ann.words_in('"I am ill"') == words
    assert ann.words_in("Who is that?") is None


@pytest.mark.parametrize("origin", [None, object()])
def test_an_earlier_message_does_not_shorten_one_that_ends_like_it(origin):
    ann = Person("telegram")
    ann.send(telegram(text="yes", forward_origin=origin), "yes")
    assert ann.words_in("I have said yes") is None


def test_no_text_is_kept():
    Person("slack").send({"text": "I am allergic to walnuts"}, "I am allergic to walnuts")
    Person("telegram").send(telegram(text="No walnuts"), "No walnuts")
    assert "walnuts" not in kept_text([hermes_arrivals._arrivals, hermes_arrivals._typed_messages])


def test_the_plugin_declares_the_dependencies_of_the_client():
    manifest = yaml.safe_load((ROOT / "ops/hermes/plugin.yaml").read_text())
    client = tomllib.loads((ROOT / "ops/client/pyproject.toml").read_text())
    assert manifest["pip_dependencies"] == client["project"]["dependencies"]
