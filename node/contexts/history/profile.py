"""A user's profile: pinned memories, current claims, and the messages with standing statements.

Nothing is stored for it. Each entry quotes a memory, so whatever forgets, edits, erases or
restricts the memory does the same to the profile.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import dropwhile, takewhile
from typing import Final

from node.contexts.draft import ContextDraft
from node.contexts.entries import Entries
from node.contexts.history.candidates import Candidates
from node.contexts.history.corrections import Corrections
from node.contexts.secret_texts import has_secret
from node.contexts.small_talk import is_pleasantry
from node.contexts.standing import Profile, Standing, declared_profile, without_outdated
from storage.model import NO_DETAILS, Memory, MemoryId, Resident, to_ms
from storage.postgres.pool import Tx
from storage.rows.memory import memory_lists
from storage.text.cues import Weight
from storage.text.lapses import lapse_ms
from storage.text.quotes import GAP, MAX_WHOLE_CHARS, in_frame
from storage.text.sentences import Span, split_sentences
from storage.text.standing import HALF_EXCHANGE, is_own_words, is_vital, statements_of, vital_weight
from storage.text.terms import verdict_cache

MAX_ANSWERS: Final = 30
"""The newest answers to the assistant's questions that count, besides those on vital subjects."""
MAX_REPLY_TURNS: Final = 4
"""The reply to a message is within this many turns after it; a long reply is stored in pieces."""


def profile_of(draft: ContextDraft, candidates: Candidates, corrections: Corrections) -> Profile:
    """Build the profile from the claims and the candidates that were read."""
    entries = draft.entries
    pinned = [candidates.memories[at] for at in candidates.read_among(candidates.is_pinned)]
    profile = declared_profile(entries, draft.background.claims, pinned, draft.wanted.filters)
    answers = _answer_weights(candidates)
    now_ms = to_ms(draft.wanted.filters.as_of or draft.wanted.now)
    wordings: set[object] = set()
    for at in sorted({*candidates.read_among(candidates.has_statement), *answers}, reverse=True):
        memory = candidates.memories[at]
        if memory.id in profile or memory.agent_id != entries.agent.id:
            continue
        wording = (_wording_of(memory.content), candidates.question(at))
        if wording in wordings:
            continue
        entry = _statement_entry(candidates, at, answers.get(at), now_ms)
        if entry is not None:
            profile[memory.id] = entry._replace(question=candidates.question(at))
            wordings.add(wording)
    stated = [candidates.index[key] for key, each in profile.items() if each.kind == "statement"]
    for at in (later for each in stated for later in corrections.of(each)):
        memory = candidates.memories[at]
        question = candidates.question(at)
        if memory.id not in profile and not has_secret(memory.content, question):
            profile[memory.id] = Standing(
                memory, memory.content, "statement", Weight.POSSIBLE, question=question
            )
    return without_outdated(entries, profile)


@verdict_cache
def _wording_of(text: str, /) -> int:
    """A number that texts share if they differ only in case, spacing and their closing mark."""
    return hash(" ".join(text.casefold().split()).rstrip(".!"))


def _answer_weights(candidates: Candidates) -> dict[int, int]:
    """The answers that say something about the user when they are read with their questions."""
    found: dict[int, int] = {}
    weights = candidates.statement_weights
    others = 0
    for at in reversed(candidates.answers):
        text = candidates.memories[at].content
        may_be_vital = weights[at] or weights[candidates.before(at)]
        if may_be_vital and is_vital(exchange := f"{candidates.question(at)} {text}"):
            found[at] = vital_weight(exchange)
        elif others < MAX_ANSWERS and not (
            candidates.ends_in_question[at]
            or is_pleasantry(candidates.question(at) or "")
            or is_pleasantry(text)
        ):
            found[at] = Weight.POSSIBLE
            others = others + 1
    return found


def _statement_entry(
    candidates: Candidates, at: int, answer_weight: int | None, now_ms: int
) -> Standing | None:
    """Quote a candidate's standing statements; None if it has none that may be shown."""
    memory = candidates.memories[at]
    weight = candidates.statement_weights.item(at)
    text = memory.content
    # The columns tell neither whether a statement has lapsed, nor where it stands in a long text.
    if weight in (Weight.POSSIBLE, HALF_EXCHANGE) or (weight and len(text) > MAX_WHOLE_CHARS):
        stated = statements_of(memory.details or NO_DETAILS, text)
        found = [each for each in stated if each.holds_at(now_ms, text, memory.stated_ms)]
        if stated and not found and (answer_weight or 0) < Weight.VITAL:
            return None
        if found:
            text = in_frame(text, (Span(each.start, each.end) for each in found))
        weight = max((each.weight for each in found), default=0)
    if not weight and answer_weight == Weight.POSSIBLE:
        end_ms = lapse_ms(text, memory.stated_ms, Weight.CLEAR)
        if end_ms is not None and end_ms <= now_ms:
            return None
    weight = max(weight, answer_weight or 0)
    if weight and has_secret(text, candidates.question(at)):
        return _without_secret(memory, text, candidates.question(at))
    return Standing(memory, text, "statement", weight) if weight else None


def _without_secret(memory: Resident, quotation: str, question: str | None) -> Standing | None:
    """The other statements of a quotation that has a secret, without the words around them."""
    harmless = {}
    for sentence in split_sentences(quotation):
        for clause in sentence.split(", ") if has_secret(sentence, question) else [sentence]:
            found = statements_of(memory.details or NO_DETAILS, clause)
            if found and not has_secret(clause, question):
                harmless[clause] = max(each.weight for each in found)
    if not harmless:
        return None
    return Standing(memory, f" {GAP} ".join(harmless), "statement", max(harmless.values()))


async def exchanges_of(
    tx: Tx, entries: Entries, ids: Sequence[MemoryId]
) -> dict[MemoryId, list[Memory]]:
    """Each memory with the turns that reply to it, if it is a user's turn."""
    viewer = entries.context.agents.viewer(entries.agent)
    now = entries.context.now()
    rows = await memory_lists.visible_by_ids(tx, list(set(ids)), viewer, now, superseded=True)
    found = {row.id: [row] for row in rows}
    turns = [row for row in rows if row.position is not None and row.who and is_own_words(row)]
    around = await memory_lists.around(
        tx, list(map(entries.resident, turns)), MAX_REPLY_TURNS, viewer, now
    )
    for turn, rows in zip(turns, around, strict=True):
        later = (each for each in rows if (each.position or 0) > (turn.position or 0))
        from_reply_on = dropwhile(is_own_words, later)
        found[turn.id] += takewhile(lambda each: not is_own_words(each), from_reply_on)
    return found
