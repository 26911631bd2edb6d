"""The rules that hold in a repository: what is pinned, claims, and explicit statements.

Most of what a developer says holds only for the task at hand, even in the form of a rule. So a
statement counts only if it is explicit, and stands in a note or in a short message of its own. An
instruction in a message must also say that it lasts.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Final

import numpy as np

from node.contexts.columns import NONE, Mask, ScopePlaces, column_at, id_of
from node.contexts.draft import ContextDraft
from node.contexts.entries import Entries
from node.contexts.packing import Entry
from node.contexts.request import is_own_turn
from node.contexts.secret_texts import has_secret
from node.contexts.standing import Standing, declared_profile, without_outdated
from node.contexts.tables import View
from node.contexts.work.turn_labels import Labels
from node.search.ranking.recurring import MIN_RECURRENCES
from storage.filter_columns import AGENT, HAS_USER, applies_in
from storage.filters import in_repository
from storage.kernels.tables import Scope
from storage.model import NO_DETAILS, MemoryId, Resident
from storage.postgres.pool import Tx
from storage.row_table import (
    ANY_STANDING,
    ENDS_IN_QUESTION,
    OWN_WORDS,
    PINNED,
    shapes_of,
    standing_weights,
)
from storage.rows.memory import standing
from storage.text.cues import Weight
from storage.text.languages import words_of
from storage.text.lapses import ALWAYS
from storage.text.passage_pool import PASSAGE_BYTES
from storage.text.passages import quote_parts
from storage.text.quotes import GAP
from storage.text.sentences import Span
from storage.text.standing import HALF_EXCHANGE, StandingStatement, statements_of
from storage.text.traits import LENGTH

MAX_TYPED_CHARS: Final = 1_000
"""A longer message is mostly pasted material, such as a plan or a log."""
_NAMES_OPTION: Final = re.compile(r"(?<![\w.-])(?:\d|[A-F])(?![\w-]|\.\d)")
"""Finds the 2 in "I like option 2", which is a choice and no preference."""
_FROM_NOW_ON: Final = re.compile(
    r"\b(?:from now on|going forward|in (?:the )?future|every time|whenever|by default|as a rule"
    r"|remember|in this (?:repo|repository|project|codebase)|ab (?:jetzt|sofort)|désormais"
    r"|a partir de a[hg]ora|d'ora in poi|voortaan)\b"
)


async def read_rules(draft: ContextDraft) -> list[Entry]:
    """Set the draft's profile; returns the claims and statements that the model has yet to get.

    The weightiest come first, and the newest of those.
    """
    tables = draft.tables
    entries = draft.entries
    found = await tables.columns(partial(_candidates, draft), partial(_ids_without_index, draft))
    records = list(filter(None, await tables.allowed_records([memory for memory, _ in found])))
    answers = {id_of(memory) for memory, is_answer in found if is_answer}
    pinned = [each for each in records if (each.details or NO_DETAILS).pinned]
    profile = declared_profile(entries, draft.background.claims, pinned, tables.filters)
    statements: dict[str, Standing] = {}
    for memory in records:
        is_open = memory.id not in profile and memory.agent_id == entries.agent.id
        is_open = is_open and not is_own_turn(memory, draft.hidden)
        if is_open and (statement := _statement(entries, memory, is_answer=memory.id in answers)):
            statements.setdefault(" ".join(words_of(statement.text)), statement)
    await draft.read_marks(each.memory for each in (*profile.values(), *statements.values()))
    quoted = without_outdated(entries, {each.memory.id: each for each in statements.values()})
    # The developer's own words take the place of a claim that was extracted from them.
    draft.profile = {
        key: each for key, each in profile.items() if each.source not in quoted
    } | quoted
    if "profile" not in draft.wanted.sections:
        return []
    rules = [each for each in draft.profile.values() if each.kind in ("claim", "statement")]
    rules.sort(key=lambda each: (-each.weight, -each.memory.stated_ms))
    return draft.unseen(each.entry(entries) for each in rules)


def _candidates(draft: ContextDraft, view: View) -> list[tuple[Resident | MemoryId, bool]]:
    """What is pinned or may have a rule, the newest first; and whether it answers a question."""
    scope = view.scope
    viewer = draft.tables.viewer
    places = scope.with_traits(PINNED | ANY_STANDING)
    places = places[(-column_at(scope, "created", places)).argsort(kind="stable")]
    rows = {name: column_at(scope, name, places) for name in ("traits", "authors", "kinds")}
    applies = np.ones(len(places), np.bool_)
    if (repository := draft.wanted.filters.repository) is not None:
        applies = applies_in(repository).among(rows["authors"])
    weights = standing_weights(rows["traits"])
    has_statement = (weights >= Weight.CLEAR) & (weights != HALF_EXCHANGE)
    has_statement &= AGENT.one_of([viewer.agent_id]).among(rows["authors"])
    has_statement &= HAS_USER.one_of([viewer.user_id is not None]).among(rows["kinds"])
    has_statement &= rows["traits"] & LENGTH <= MAX_TYPED_CHARS
    has_statement[has_statement] = _count_once(
        rows["traits"][has_statement], rows["authors"][has_statement]
    )
    # What was said in other repositories must not crowd out the rules of this one, nor any rule
    # what is vital.
    is_vital = weights >= Weight.VITAL
    groups = (applies & ~is_vital, ~applies & ~is_vital, is_vital)
    stating = np.concatenate([places[has_statement & each][: standing.MOST] for each in groups])
    pinned = scope.memories_at(places[applies & (rows["traits"] & PINNED > 0)])
    is_pasted, is_answer = _by_neighbours(scope, stating)
    typed = zip(scope.memories_at(stating[~is_pasted]), is_answer[~is_pasted].tolist(), strict=True)
    return [*((each, False) for each in pinned), *typed]


def _count_once(traits: Labels, authors: Labels) -> Mask:
    """Mark all of these rows, but only the first of a prompt that a loop sends again and again."""
    _, first, shape, counts = np.unique(
        shapes_of(traits) + authors, return_index=True, return_inverse=True, return_counts=True
    )
    counted: Mask = counts[shape] < MIN_RECURRENCES
    counted[first] = True
    return counted


def _by_neighbours(scope: Scope, places: ScopePlaces) -> tuple[Mask, Mask]:
    """Which turns are a piece of a long message, and which follow the assistant's question."""
    sequences = column_at(scope, "sequences", places)
    positions = column_at(scope, "positions", places)
    around = scope.around(sequences, positions, 1)
    traits = column_at(scope, "traits", around)
    by_user = traits & OWN_WORDS > 0
    is_long_piece = np.append(by_user & (traits & LENGTH > PASSAGE_BYTES), False)  # for NONE
    asks = np.append(~by_user & (traits & ENDS_IN_QUESTION > 0), False)
    # A sequence label is a hash, so only neighbouring turns have consecutive keys.
    other_keys = column_at(scope, "sequences", around) + column_at(scope, "positions", around)
    index = {key: at for at, key in enumerate(other_keys.tolist())}
    keys = (sequences + positions).tolist()
    before = [index.get(key - 1, NONE) for key in keys]
    after = [index.get(key + 1, NONE) for key in keys]
    return is_long_piece[before] | is_long_piece[after], asks[before]


async def _ids_without_index(draft: ContextDraft, tx: Tx) -> list[MemoryId]:
    tables = draft.tables
    filters = tables.filters
    now = tables.context.now()
    stating = await standing.with_statements(
        tx, tables.viewer, now, filters.as_of, filters.repository
    )
    return [*stating, *await tables.neighbours_of(tx, stating, 1)]


def _lasts(statement: StandingStatement, text: str) -> bool:
    """An instruction such as "only push the docs folder" is for its task, unless it says more."""
    if statement.weight is not Weight.RULE or statement.is_personal:
        return statement.is_explicit
    said = text[statement.start : statement.end].lower()
    return statement.is_explicit and bool(ALWAYS.search(said) or _FROM_NOW_ON.search(said))


def _is_taste(statement: StandingStatement) -> bool:
    return statement.is_personal and statement.weight is Weight.CLEAR


def _statement(entries: Entries, memory: Resident, *, is_answer: bool) -> Standing | None:
    """Quote the rules of a memory; None if it has none that hold here."""
    details = memory.details or NO_DETAILS
    text = memory.content
    is_here = entries.repository is None or in_repository(memory, entries.repository)
    found = [
        each
        for each in statements_of(details, text)
        if each.weight > Weight.POSSIBLE
        and not each.limit
        and (is_here or each.is_personal)
        and not has_secret(text[each.start : each.end])
    ]
    if details.who is not None:
        is_choice = is_answer or bool(_NAMES_OPTION.search(text))
        found = [
            each for each in found if _lasts(each, text) and not (is_choice and _is_taste(each))
        ]
    if not found:
        return None
    if not is_here:  # even a gap would tell that more was said, perhaps about another client
        text = f" {GAP} ".join(text[each.start : each.end] for each in found)
    elif details.who is not None or has_secret(text):  # the rest of a message is about its task
        text = quote_parts(text, (Span(each.start, each.end) for each in found))
    return Standing(memory, text, "statement", max(each.weight for each in found))
