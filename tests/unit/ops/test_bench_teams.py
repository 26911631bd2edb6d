"""The data, the measure and the larger stores of the benchmark of teams' runs."""

from __future__ import annotations

import gzip
import io

import pytest
from rich.console import Console

from node.contexts.tokens import count_tokens
from ops.bench import quality, quality_tasks, smoke, team_quality, team_runs, team_stores
from ops.bench.team_runs import Message, Question, Run, Team

PAGE = "A heading\n\n" + " ".join(f"word{number}" for number in range(400))
RUN = Run("one", (Message("Lead", "user", "Read the page."), Message("Reader", "assistant", PAGE)))
TEAM = Team((RUN,), ())


def test_each_loader_reads_only_its_own_files(tmp_path, capsys):
    smoke.write_talks(tmp_path)
    smoke.write_team_runs(tmp_path)
    assert [task.name for task in quality_tasks.load(tmp_path)] == ["locomo"]
    assert not capsys.readouterr().err
    (team,) = team_runs.load(tmp_path).values()
    everything = " ".join(each.text for each in team.messages())
    assert all(each.is_answered_by(everything) for each in team.questions)
    assert team.busiest_agent() == "Lead"


@pytest.mark.parametrize("data", [b"[]", b"{", b'{"runs": [], "questions": []}'])
def test_a_file_without_runs_is_refused_by_name(tmp_path, data):
    (tmp_path / "team-runs-odd.json.gz").write_bytes(gzip.compress(data))
    with pytest.raises(SystemExit, match="team-runs-odd"):
        team_runs.load(tmp_path)


@pytest.mark.parametrize("part", [None, "teams"])
def test_a_folder_with_only_runs_is_enough(tmp_path, monkeypatch, part):
    smoke.write_team_runs(tmp_path)
    monkeypatch.setattr("ops.bench.team_quality.run", lambda *_, with_cold: 0)
    monkeypatch.setattr("ops.bench.team_times.run", lambda *_: 1)
    console = Console(file=io.StringIO())
    assert quality.run(console, [str(tmp_path)], part=part) == 1
    assert quality.run(console, [str(tmp_path)], ["release"], part) == 0


def test_the_part_names_the_files_that_it_lacks(tmp_path):
    smoke.write_talks(tmp_path)
    out = io.StringIO()
    assert quality.run(Console(file=out), [str(tmp_path)], part="teams") == 2
    assert team_runs.FILES in out.getvalue()


def test_a_context_counts_with_any_string_in_any_case_and_spacing():
    fact, task = Question("fact", "?", ("gate 14", "pier 2")), Question("task", "?", ("done",))
    found = team_quality.shares([fact, fact, task], ["At Gate\n 14.", "At gate 15.", "Done."])
    assert found == {"fact": 0.5, "task": 1.0, "all": pytest.approx(2 / 3)}


def test_the_baseline_has_every_word_in_distinct_short_passages():
    lines = team_quality.passages(Team((RUN, RUN), ()))
    pieces = [line.partition(": ")[2] for line in lines]
    assert max(map(len, pieces)) <= team_quality.PASSAGE
    assert " ".join(pieces).split() == f"Read the page. {PAGE}".split()


def test_the_baseline_skips_what_exceeds_its_budget():
    context = team_quality.filled(["first", PAGE, "last"], 10)
    assert context == "first\nlast"
    assert count_tokens(context) <= 10


def test_copies_share_no_key_and_no_passage():
    runs = team_stores.copies(TEAM.runs, 10)
    assert runs[0] == RUN
    assert len({run.id for run in runs}) == 10
    apart = [line for run in runs for line in team_quality.passages(Team((run,), ()))]
    assert len(set(apart)) == len(apart)


def test_the_turns_of_a_long_run_differ_and_have_its_key():
    texts = [each.text for each in team_stores.long_run(TEAM, 7).messages]
    assert len(set(texts)) == len(texts) == 7
    assert all(team_stores.LONG_KEY in text for text in texts)
