"""Adds earlier exchanges of a repository to the context for a coding assistant's prompt."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

import numpy as np
import trio

from node.contexts.columns import Mask, Places, highest, id_of, places_in
from node.contexts.draft import ContextDraft
from node.contexts.hits import combined_score, worth_of_best
from node.contexts.sharing import Source
from node.contexts.tables import View
from node.contexts.work.attempts import with_later_attempts
from node.contexts.work.exchanges import Exchanges
from node.contexts.work.passages import RunPassages
from node.contexts.work.rules import MAX_TYPED_CHARS
from node.contexts.work.runs import MIN_OUTCOME_CHARS, Run, is_request, with_records
from node.contexts.work.subject import Scores, Subject, recency_factors, saturation
from node.embed.embedder import INLINE_CHARACTERS, load_bundled
from storage.filters import in_repository
from storage.model import NO_DETAILS, MemoryId, to_ms
from storage.postgres.pool import Tx
from storage.row_table import ENDS_IN_QUESTION
from storage.text.passage_pool import PASSAGE_BYTES, PassagePool
from storage.text.passages import keywords_of, searched_words
from storage.text.question import Words
from storage.text.traits import ASKS
from storage.words.bm25 import K1


class Allowance(NamedTuple):
    """What a prompt gets without asking."""

    least_score: float
    """On the scale of `subject.py`."""
    exchanges: int
    passages: int
    """Of each exchange's answer."""


FOR_NEW_TASK: Final = Allowance(3.0, 3, 2)
"""For a short first prompt. Such a prompt can gain from earlier work several times as often."""
FOR_OTHER_PROMPTS: Final = Allowance(3.5, 2, 1)
READ_EXCHANGES: Final = 8
"""The columns tell only whether an exchange has a word, so this many are read to count them."""
MIN_COSINE: Final = 0.29
"""Between the prompt and what would be quoted of an exchange."""


class _Shortlist(NamedTuple):
    """The exchanges that may be close to a prompt. The arrays have a row for each."""

    runs: list[Run]
    least_bytes: Places
    """Of their answers, in UTF-8, by which scripts are more alike than by their characters."""
    held: Mask
    saturation: Scores
    recency: Scores
    weights: Scores
    """For each word."""


async def add_close_exchanges(draft: ContextDraft) -> None:
    """Add the few exchanges that are close to the prompt, each as a request with its outcome."""
    prompt = draft.wanted.query
    earlier = list(draft.background.last_turns)
    while earlier and is_request(earlier[-1]):  # the hook has stored the prompt already
        del earlier[-1]
    subject = Subject(prompt, [each.content[:PASSAGE_BYTES] for each in earlier])
    if subject.prompt_words < 2:  # one word, such as "continue" or "tests", names no subject
        return
    is_new_task = len(prompt) <= MAX_TYPED_CHARS and not earlier
    allowance = FOR_NEW_TASK if is_new_task else FOR_OTHER_PROMPTS
    listed = await draft.tables.columns(
        partial(_shortlist, draft, subject, allowance), partial(_ids_without_index, draft)
    )
    runs = await _read(draft, listed.runs)
    scores = _scores(listed, runs, subject)
    best = (-scores).argsort(kind="stable")[: allowance.exchanges]
    close = [runs[at] for at in best if scores[at] >= allowance.least_score]
    if close:
        close = [await with_later_attempts(draft, each) for each in close]
        passages = RunPassages(draft, close, draft.hits, subject.words[: subject.prompt_words])
        passages.add_with_requests(allowance.passages, await _nearness_test(prompt))


async def _nearness_test(prompt: str) -> Callable[[str], bool]:
    """Pasted logs and routine wording share words with anything, so a quotation must be near too.

    The bundled model judges that whichever model the node uses, since it needs no request.
    """
    model = await trio.to_thread.run_sync(load_bundled)
    (asked,) = model.embed_now([prompt[:INLINE_CHARACTERS]])

    def is_near(quoted: str) -> bool:
        (shown,) = model.embed_now([quoted[:INLINE_CHARACTERS]])
        return bool(np.einsum("i,i", asked, shown) >= MIN_COSINE)

    return is_near


def _shortlist(
    draft: ContextDraft, subject: Subject, allowance: Allowance, view: View
) -> _Shortlist:
    exchanges = Exchanges(view, draft)
    held = exchanges.words_held(subject.words)
    weights = subject.weights(held)
    shared_words = np.count_nonzero(held[:, : subject.prompt_words], axis=1)
    is_offered = exchanges.has_request & (shared_words > 1)
    # "Done." is no outcome. But "It is 6543." answers its question, and "Staging has port 6543"
    # answers a prompt that asks for just that, even if the reply was only "Noted."
    answers_prompt = shared_words == subject.prompt_words
    answers_prompt &= draft.tables.queries[0].question.is_sentence
    asks = exchanges.rows["traits"][exchanges.starts] & (ASKS | ENDS_IN_QUESTION) > 0
    least_bytes = np.where(answers_prompt | asks, 1, MIN_OUTCOME_CHARS)
    is_offered &= 3 * exchanges.answer_chars >= least_bytes  # a Chinese character has three

    offered = places_in(is_offered)
    mean_chars = max(exchanges.chars.sum() / max(len(held), 1), MAX_TYPED_CHARS)
    saturations = saturation(exchanges.chars[offered], mean_chars)
    ages_ms = to_ms(draft.wanted.now) - exchanges.rows["created"][exchanges.starts[offered]]
    recency = recency_factors(ages_ms)
    best_possible = (K1 + 1) * recency * np.einsum("ij,j->i", held[offered], weights)
    likely = best_possible / (1 + saturations / 3)  # most words on its subject come a few times
    possible = places_in(best_possible >= allowance.least_score)
    chosen = highest(possible, likely[possible], READ_EXCHANGES)
    runs = [exchanges.run(at, 1.0, {}, subject.words) for at in offered[chosen].tolist()]
    return _Shortlist(
        runs,
        least_bytes[offered[chosen]],
        held[offered[chosen]],
        saturations[chosen],
        recency[chosen],
        weights,
    )


def _scores(listed: _Shortlist, runs: Sequence[Run], subject: Subject) -> Scores:
    own_turns = ([x for place, x in run.records.items() if place < run.size] for run in runs)
    texts = ["\n\n".join(turn.content for turn in turns) for turns in own_turns]
    keywords = keywords_of(subject.words, [1.0] * len(subject.words))
    counts = PassagePool(texts, [each.forms for each in keywords]).counts_by_text()
    counts = np.maximum(counts, 1) * listed.held  # the index also knows words such as "a.py"
    impacts = (K1 + 1) * counts / (counts + listed.saturation[:, np.newaxis])
    scores: Scores = np.einsum("ij,j->i", impacts, listed.weights) * listed.recency
    return scores * (np.array([*map(_answer_bytes, runs)]) >= listed.least_bytes)


def _answer_bytes(run: Run) -> int:
    answers = (turn for place, turn in run.records.items() if place and not is_request(turn))
    return sum(len(each.content.encode()) for each in answers)


async def exchanges_of_hits(draft: ContextDraft) -> list[Source]:
    """For a caller that asks: passages from the exchanges with relevant hits, as of any run."""
    words = searched_words(draft.tables.queries[0].question.topic_words)
    found = await draft.tables.columns(
        partial(_runs_of_hits, draft, words), partial(_ids_without_index, draft)
    )
    runs = [each for each in await _read(draft, found) if each.turns]
    if not runs:
        return []
    turns = {id_of(turn) for each in runs for turn in each.turns}
    worth = worth_of_best(each for key, each in draft.hits.items() if key in turns)
    return [RunPassages(draft, runs, draft.hits, words).offers(worth)]


def _runs_of_hits(draft: ContextDraft, words: Words, view: View) -> list[Run]:
    exchanges = Exchanges(view, draft)
    hits = exchanges.hits_by_exchange(view.given, draft.hits)
    scores = {
        at: combined_score(each.share for each in found.values())
        for at, found in hits.items()
        if any(each.is_relevant for each in found.values())
    }
    best = sorted(scores, key=lambda at: -scores[at])[:READ_EXCHANGES]
    return [
        exchanges.run(at, scores[at] / (scores[best[0]] or 1.0), hits[at], words) for at in best
    ]


async def _read(draft: ContextDraft, runs: Sequence[Run]) -> list[Run]:
    """The runs with their records, and with the keys of their sessions."""
    wanted = draft.wanted
    filters = replace(wanted.filters, unassigned=wanted.with_unassigned)
    records = await draft.tables.records_of([turn for run in runs for turn in run.turns], filters)
    await draft.read_marks(records.values())
    found = []
    for run in runs:
        first = next(filter(None, (records.get(id_of(turn)) for turn in run.turns)), None)
        key = first and (first.details or NO_DETAILS).sequence
        read = with_records(run._replace(name=run.name._replace(session=key or "")), records)
        repository = filters.repository
        is_here = first and (repository is None or in_repository(first, repository))
        found.append(read if is_here or run.name.is_teams else run._replace(places=(), turns=()))
    return found


async def _ids_without_index(draft: ContextDraft, tx: Tx) -> list[MemoryId]:
    """The newest memories, and the turns around the hits."""
    tables = draft.tables
    newest = await tables.newest_ids(tx)
    return [*newest, *await tables.neighbours_of(tx, [], READ_EXCHANGES)]
