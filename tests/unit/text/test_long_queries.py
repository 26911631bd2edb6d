"""A question beside pasted text."""

from __future__ import annotations

import pytest

from storage.text.long_queries import question_in
from storage.text.question import among, understand
from tests.support.memory import START

LOG = "\n".join(f"2026-08-01 12:00:{n:02} WARN pool=main GET /a?n={n} timed out" for n in range(20))
TRACE = '  File "app.py", line 3, in run\n    result = load(path)\n' * 20 + "OSError: it is gone"
MAIL = "Dear all, the canteen stays closed during the works in the yard. " * 15


@pytest.mark.parametrize("pasted", [LOG, TRACE, MAIL])
@pytest.mark.parametrize(
    "form", ["{q}\n{p}", "{q} {p}", "{p}\n\n{q}", "{p} {q}", "{p}\n{q} Thanks!"]
)
def test_the_question_is_found_at_either_end(form, pasted):
    question = "Which port does staging use?"
    assert question_in(form.format(q=question, p=pasted)) == question


@pytest.mark.parametrize("form", ["{q}\n{p}", "{p}\n{q}"])
@pytest.mark.parametrize("line", ["remind me who owns billing", "Wem gehört der Dienst?"])
def test_a_line_of_its_own_needs_no_question_mark_or_english(form, line):
    assert question_in(form.format(q=line, p=LOG)) == line


@pytest.mark.parametrize("text", [LOG, MAIL, f"What does this error mean?\n{LOG}"])
def test_without_a_topic_of_its_own_the_whole_text_is_the_topic(text):
    assert understand(text, START, among(())).topic == text


def test_codes_count_wherever_they_stand():
    question = understand(f"Who owns billing?\n{LOG}\nsee ticket ZX-4471", START, among(()))
    assert question.words[-question.aside :] == (("zx-4471",),)
