"""The common result of benchmarks, and the texts that they use."""

from __future__ import annotations

import inspect
import io
import json
from collections import Counter
from pathlib import Path

import numpy as np
import pytest
from rich.console import Console

from ops.bench import quality_tasks, smoke
from ops.bench.__main__ import NAMES, main, parse
from ops.bench.ask_mesh import Corpus, SimulatedMesh
from ops.bench.chat.report import report
from ops.bench.chat.rounds import Round
from ops.bench.million.notes import notes
from ops.bench.real_corpus import RealCorpus
from ops.bench.request_load import by_tasks
from ops.bench.result import Result, Timing, Turns
from ops.bench.text_tasks import changed_words, ndcg, rank_of
from ops.tooling.conversations import make_conversations
from tests.support.ask_cores import sentences, vector


def test_percentiles_are_those_of_the_ordered_latencies() -> None:
    timing = Timing((0.04, 0.01, 0.03, 0.02), seconds=0.1)
    assert timing.percentile(50) == pytest.approx(20.0)
    assert timing.percentile(99) == pytest.approx(40.0)


def test_a_rate_counts_what_each_operation_moves() -> None:
    assert Timing((0.1, 0.1), seconds=0.5, per=50).rate == pytest.approx(200.0)


def test_a_turn_that_went_badly_does_not_decide_a_ratio() -> None:
    own = Turns([Timing((0.1,), seconds) for seconds in (0.5, 9.0, 0.5)])
    peer = Turns([Timing((0.1,), 1.0)] * 3)
    assert own.by(peer) == pytest.approx(2.0)
    assert own.whole.rate == pytest.approx(0.3)


def test_the_last_line_is_the_result_for_machines() -> None:
    result = Result("peers")
    result.check("start_s", "start", 4.5, "<=", 3.0)
    result.compare("remember", 8, Timing((0.1,), 0.1), Timing((0.1,), 0.05))
    out = io.StringIO()
    result.show(Console(file=out, width=80), "peer")
    answer = json.loads(out.getvalue().splitlines()[-1])
    assert answer["bench"] == "peers"
    assert answer["bars"] == [{"name": "start_s", "value": 4.5, "bar": "<= 3.000", "ok": False}]
    assert answer["figures"]["remember_8_ratio"] == 0.5
    assert not result.ok


def test_a_missed_ambition_is_printed_and_fails_nothing() -> None:
    result = Result("peers")
    result.check("lost", "lost memories", 0, "==", 0)
    result.aim("lead", "rate by the peer's", 0.46, ">=", 1.8)
    out = io.StringIO()
    result.show(Console(file=out, width=80), "peer")
    answer = json.loads(out.getvalue().splitlines()[-1])
    assert answer["ambitions"] == [{"name": "lead", "value": 0.46, "bar": ">= 1.800", "ok": False}]
    assert "not yet" in out.getvalue()
    assert result.ok


def test_a_chat_run_has_the_ambitions_of_its_loads_and_fails_on_a_failed_exchange() -> None:
    def one_exchange(seconds: float, cpu_ms: float, *faults: str) -> list[Round]:
        used = {"node": 0, "postgres": cpu_ms, "client": 0, "all": cpu_ms}
        return [Round([0.01], [0.01], seconds, used, faults=[*faults])]

    loads = {"usual_16": one_exchange(4, 12, "refused"), "by_hand_16": one_exchange(1, 10)}
    result = Result("chat")
    report(loads, result, Console(file=io.StringIO()))
    ambitions = [(each.name, each.value, each.ok) for each in result.ambitions]
    assert ambitions == [("usual_16_rate", 0.25, False), ("usual_16_cpu", 1.2, True)]
    assert not result.ok


def test_an_unknown_benchmark_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main(["nonsense"])
    assert ended.value.code == 2
    assert "peers" in capsys.readouterr().err


@pytest.mark.parametrize("name", sorted(NAMES.keys() - {"smoke"}))
@pytest.mark.slow
def test_each_benchmark_loads_and_takes_the_options_of_its_smallest_run(name: str) -> None:
    for options in smoke.SMALLEST[name]:
        run, given = parse([name, *options.split()])
        assert inspect.signature(run).bind(Console(), **given)


@pytest.mark.parametrize(
    ("lost", "fault"), [(0, None), (2, "lost is 2"), (None, "it ended without a result")]
)
def test_the_smallest_run_fails_only_on_a_wrong_result_or_none(
    lost: int | None, fault: str | None
) -> None:
    result, out = Result("million"), io.StringIO("embedding ...\n")
    result.check("recall", "a figure that needs the full size", 0.5, ">=", 0.98)
    if lost is not None:
        result.check("lost", "lost memories", lost, "==", 0)
        result.show(Console(file=out, width=80), "peer")
    assert smoke.fault_in(out.getvalue()) == fault


def test_the_data_of_the_smallest_runs_has_the_evidence_of_its_questions(tmp_path: Path) -> None:
    smoke.write_talks(tmp_path)
    ((corpus,),) = (task.corpora for task in quality_tasks.load(tmp_path))
    evidence = {each for asked in corpus.questions for each in asked.evidence}
    assert set() < evidence <= {turn.id for turn in corpus.turns}


def test_tasks_do_every_item_once() -> None:
    import asyncio

    done: list[int] = []

    async def work(item: int) -> None:
        await asyncio.sleep(0)
        done.append(item)

    timing = asyncio.run(by_tasks(work, range(20), 4))
    assert sorted(done) == list(range(20))
    assert len(timing.latencies) == 20


def test_each_question_of_a_conversation_is_answered_by_a_turn_of_its_speaker() -> None:
    turns, questions = make_conversations(3)
    assert len({(turn.talk, turn.position) for turn in turns}) == len(turns)
    assert len({question.text for question in questions}) == len(questions)
    assert all(turns[each.evidence].speaker in each.text for each in questions)


def test_a_changed_question_shares_words_with_its_text() -> None:
    (task,) = [changed_words(["The parser returns a list of the tokens that were found"])]
    ((place, question),) = task.asked
    assert place == 0
    assert {word[:4] for word in question.split()} <= {
        word[:4] for word in task.texts[0].lower().split()
    }


def test_a_rank_counts_from_1_and_a_miss_gives_nothing() -> None:
    assert [rank_of(7, [3, 7]), rank_of(7, [3])] == [2, None]
    assert ndcg([1, None, 3]) == pytest.approx((1 + 0.5) / 3)


def test_notes_are_distinct_and_their_words_follow_zipf() -> None:
    texts = notes(500)
    assert len(set(texts)) == 500
    counts = Counter(word for text in texts for word in set(text.split()[5:]))
    most, *_, least = counts.most_common()
    assert most[1] > 200 > 1 == least[1]


def test_a_real_corpus_is_filled_up_and_knows_the_exact_answers(tmp_path: Path) -> None:
    (tmp_path / "texts").write_text("\n".join(notes(125)), encoding="utf-8")
    corpus = RealCorpus(300, tmp_path / "texts")
    assert (len(set(corpus.texts)), corpus.real, len(corpus.questions)) == (300, 100, 25)
    best = [np.argsort(-corpus.vectors[:200] @ each.vector)[:3] for each in corpus.questions]
    assert corpus.recall(best, corpus.questions, corpus.tenth_cosines(200, corpus.questions)) == 0.3


def test_a_simulated_node_finds_over_the_mesh_what_one_store_finds() -> None:
    texts = sentences(60)
    library = Corpus(texts, np.array([vector(text) for text in texts]))
    homes = np.arange(60) % 3
    held = [homes == node for node in range(3)]
    mesh = SimulatedMesh(library, [np.flatnonzero(each) for each in held], held, {})
    for place in (1, 2, 59):
        alone = library.recall(texts[place], library.vectors[place], homes >= 0)
        answer = mesh.ask(0, texts[place], library.vectors[place])
        assert answer.places[0] == alone[0].place == place
        assert not answer.partial
