"""The data and the measure of the benchmark of coding conversations."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from ops.bench import coding_logs, coding_scores, quality_tasks, smoke
from ops.bench.coding_logs import Judgement
from ops.bench.coding_replay import Injected

CHECKOUT = "The checkout page loads each product with a query of its own."
SEARCH = CHECKOUT.replace("checkout", "search")


@pytest.fixture
def developer(tmp_path):
    smoke.write_transcripts(tmp_path)
    (found,) = coding_logs.load(tmp_path)
    return found


def figures(developer, judgement, *contexts):
    events = [{"source": "startup"}, {"uuid": "2-user"}]
    injected = [Injected("2", *each) for each in zip(events, contexts, strict=True)]
    judged = replace(developer, prompts={"2-user": judgement})
    return coding_scores.figures(coding_scores.count(judged, injected))


def test_a_conversation_becomes_the_events_of_its_hooks(developer):
    steps = [each for each in coding_logs.steps_of(developer) if each.conversation == "0"]
    assert [each.event["hook_event_name"] if each.event else "line" for each in steps] == [
        *("SessionStart", "UserPromptSubmit", "line", "line", "Stop", "SessionEnd")
    ]


def test_quotations_are_traced_to_their_exchanges(developer):
    context = f"- assistant: {CHECKOUT}\n- assistant: {SEARCH}"
    found = figures(developer, Judgement({"0-user": "a query of its own"}), "", context)
    assert found["on_subject"] == len(CHECKOUT) / len(CHECKOUT + SEARCH)
    assert (found["useful"], found["characters"]) == (1, len(context))


def test_a_phrase_from_the_start_counts_and_silence_counts_where_nothing_is_related(developer):
    assert figures(developer, Judgement({"0-user": "checkout page"}), CHECKOUT, "")["useful"] == 1
    assert [figures(developer, Judgement(), "", each)["silent"] for each in ("", SEARCH)] == [1, 0]


def test_a_damaged_log_is_refused_by_name_and_is_no_corpus(tmp_path, capsys):
    (tmp_path / coding_logs.FILE).write_bytes(b"not compressed")
    assert quality_tasks.load(tmp_path) == []
    assert not capsys.readouterr().err
    with pytest.raises(SystemExit, match=coding_logs.FILE):
        coding_logs.load(tmp_path)
