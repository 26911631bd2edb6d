"""The facts are read from whatever a model writes around its JSON."""

from __future__ import annotations

import pytest

from node.knowledge.model.errors import BadAnswer
from node.knowledge.model.prompt import Task

TASK = Task("", {"claims": {"value": ()}})
FACTS = '{"claims": [{"value": "a, ] b"}]}'


@pytest.mark.parametrize(
    "answer",
    [
        f"I looked for facts of the form {{entity, value}} and found:\n{FACTS}",
        f'The form is {{"claims": []}}, for a 5" disk:\n```json\n{FACTS}\n```\nNone: {{}}',
        f'<think>{{"claims": [{{"value": "x"}}, {{"value": "y"}}]}}</think>{FACTS}',
        '{"claims": [{"value": "a, ] b",},\n],}',
    ],
)
def test_the_object_is_found_among_remarks(answer):
    assert TASK.parse(answer) == {"claims": [{"value": "a, ] b"}]}


@pytest.mark.parametrize("answer", ["", "no {facts}", '{"claims": [{"value": "a"}, {"val'])
def test_an_answer_without_the_object_is_refused(answer):
    with pytest.raises(BadAnswer):
        TASK.parse(answer)
