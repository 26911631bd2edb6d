"""What every caller gets whatever the prompt: constraints, pinned memories and claims."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from datetime import datetime
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec

from node.contexts.entries import Entries
from node.contexts.packing import Entry, Section
from node.contexts.secret_texts import has_secret
from node.search.hits import PATH_SEPARATOR
from node.search.known_claims import ReadClaims
from node.search.recall import RecallResult
from node.search.verdicts import NO_VERDICT, Ending
from storage.filters import NO_FILTERS, Filters, passes, visible
from storage.model import NO_DETAILS, MemoryId, Resident, Viewer, Visibility, to_ms
from storage.postgres.pool import Tx
from storage.rows.knowledge import claim_sources
from storage.rows.memory import memory_lists, standing
from storage.text.calendar_dates import end_moment
from storage.text.cues import Weight
from storage.text.entity_names import canonical
from storage.text.quotes import GAP, MAX_WHOLE_CHARS
from storage.text.sentences import split_sentences
from storage.text.standing import is_vital, statements_of, vital_weight
from storage.text.terms import query_words, text_cache, text_terms

USER_NAMES: Final = ("user", "the user", "me")
"""Names of the entity that stands for the user, besides the user's id."""
PARTLY_NAMED: Final = 0.4

Kind: TypeAlias = Literal["constraint", "pinned", "claim", "statement"]


Claims: TypeAlias = Sequence[tuple[Resident, standing.Claim]]


class Standing(NamedTuple):
    """An entry of a profile: a memory, or the `text` that is quoted from it."""

    memory: Resident
    text: str
    kind: Kind
    weight: int = Weight.HEALTH  # the highest, which is that of a pinned memory
    path: str = ""
    source: MemoryId | None = None
    """For a claim that was extracted, the memory that it quotes."""
    question: str | None = None
    """For a statement that is a short answer, the question before it."""

    def entry(self, entries: Entries) -> Entry:
        section: Section = "constraints" if self.kind == "constraint" else "profile"
        entry = entries.of(section, self.memory, self.path).quoting(self.text)
        if self.source is None or entry.label != self.path:
            return entry
        # An extracted sentence that names its entity says all that its path does.
        entity = self.path.partition(PATH_SEPARATOR)[0]
        return msgspec.structs.replace(entry, shows_label=entity.lower() not in self.text.lower())


Profile: TypeAlias = dict[MemoryId, Standing]


async def read_claims(entries: Entries, filters: Filters, *, is_writer: bool) -> ReadClaims:
    """The current claims of the agent's knowledge graph, if it has one, that pass the filters."""
    context = entries.context
    if entries.agent.id not in context.graph_owners:
        return ReadClaims()
    viewer = context.agents.viewer(entries.agent)
    known = context.known_claims
    may_keep = is_writer and filters.as_of is None
    read = known.get(viewer, to_ms(context.now())) if may_keep else None
    if read is None:
        state = known.state() if may_keep else None
        read = await context.db.read(_claims_with_versions, entries, viewer, filters.as_of)
        known.keep(viewer, read, state)
    if filters == NO_FILTERS:
        return read
    return read._replace(claims=[each for each in read.claims if passes(each[0], filters)])


async def _claims_with_versions(
    tx: Tx, entries: Entries, viewer: Viewer, as_of: datetime | None
) -> ReadClaims:
    names = [*USER_NAMES, canonical(viewer.user_id or "")]
    found = await standing.claims(tx, viewer, names, as_of)
    versions = await claim_sources.versions(tx, [each.id for each in found]) if found else {}
    residents = {key: entries.resident(each.memory) for key, each in versions.items()}
    now_ms = to_ms(entries.context.now())
    readable = {
        key: versions[key]
        for key, each in residents.items()
        if visible(each, viewer, now_ms, superseded=True)
    }
    return ReadClaims([(residents[x.id], x) for x in found if x.id in residents], readable)


def declared_profile(
    entries: Entries, claims: Claims, pinned: Iterable[Resident], filters: Filters
) -> Profile:
    """The part of a profile that needs no reading of texts: the claims, and what is pinned."""
    profile: Profile = {}
    now = filters.as_of or entries.context.now()
    for memory, claim in claims:
        if claim.source is not None and has_secret(memory.content):
            continue
        if claim.holds_until is not None and end_moment(claim.holds_until) <= now:
            continue
        kind: Kind = "constraint" if claim.is_constraint else "claim"
        profile[memory.id] = Standing(
            memory, memory.content, kind, _weight_of(claim, memory), claim.path, claim.source
        )
    for memory in _pinned_for(entries, pinned, filters):
        kind = "constraint" if memory.type == "constraint" else "pinned"
        profile.setdefault(memory.id, Standing(memory, memory.content, kind))
    return profile


def _weight_of(claim: standing.Claim, memory: Resident) -> Weight:
    """A model finds a hundred facts in a year, and not all can come before a prompt's subject."""
    if claim.is_about_user and is_vital(text := f"{claim.path}: {memory.content}"):
        return vital_weight(text)
    if claim.source is None or claim.is_constraint:
        return Weight.RULE
    return Weight.CLEAR if claim.is_about_user else Weight.POSSIBLE


def claims_named_in(prompt: str, claims: Claims) -> dict[MemoryId, float]:
    """The claims whose aspect or key a short prompt names, as "my trips" does for the key `trip`.

    Each has its share of a full match.
    """
    words = query_words(prompt) if claims and len(prompt) <= MAX_WHOLE_CHARS else ()
    asked = {form for forms in words for form in forms}
    found = {}
    for memory, claim in claims if asked else ():
        key_words, aspect_terms = _terms_of_path(claim.path)
        in_key = [not asked.isdisjoint(forms) for forms in key_words]
        if in_key and all(in_key):
            found[memory.id] = 1.0
        elif any(in_key) or not asked.isdisjoint(aspect_terms):
            found[memory.id] = PARTLY_NAMED
    return found


@text_cache
def _terms_of_path(path: str) -> tuple[list[tuple[str, ...]], Collection[str]]:
    """The forms of each word of a claim's key, and the terms of its aspect."""
    _, aspect, *_, key = path.replace("_", " ").rsplit(PATH_SEPARATOR, 3)
    return query_words(key), text_terms(aspect).weights


def without_outdated(entries: Entries, profile: Profile) -> Profile:
    """A profile without the statements that are outdated.

    What is pinned stays, with its mark.
    """
    if not entries.verdicts:
        return profile
    kept: Profile = {}
    for memory_id, each in profile.items():
        endings = entries.verdicts.get(memory_id, NO_VERDICT).endings
        if not endings or each.kind != "statement":
            kept[memory_id] = each
        elif text := _other_statements(each, endings):
            kept[memory_id] = each._replace(text=text)
    return kept


def _other_statements(standing: Standing, endings: Sequence[Ending]) -> str:
    """The sentences about something else, such as an allergy for which there is no claim."""
    memory = standing.memory
    if not all(each.touches(memory.content) for each in endings):
        return ""  # any of them may be the outdated one
    others = [
        sentence
        for sentence in split_sentences(standing.text)
        if statements_of(memory.details or NO_DETAILS, sentence)
        and not any(each.touches(sentence) for each in endings)
    ]
    return f" {GAP} ".join(others)


def _pinned_for(entries: Entries, pinned: Iterable[Resident], filters: Filters) -> list[Resident]:
    """The agent's pinned memories and its team's pinned constraints, the user's first."""
    chosen = [
        each
        for each in pinned
        if each.agent_id == entries.agent.id
        or (each.type == "constraint" and each.visibility is Visibility.GLOBAL)
    ]
    chosen.sort(
        key=lambda each: (each.user_id is None, -each.importance, -each.created_ms, each.id)
    )
    return [each for each in chosen if passes(each, filters)][: standing.MOST]


async def named_constraints(entries: Entries, found: RecallResult) -> list[Entry]:
    """The constraints on the entities that the query names."""
    paths = {each.id: each.path for each in found.constraints if each.content}
    if not paths:
        return []
    context = entries.context
    viewer = context.agents.viewer(entries.agent)
    rows = await context.db.read_committed(
        lambda tx: memory_lists.visible_by_ids(
            tx, list(paths), viewer, context.now(), superseded=True
        )
    )
    known = {row.id: entries.resident(row) for row in rows}
    return [
        entries.of("constraints", known[claim_id], path)
        for claim_id, path in paths.items()
        if claim_id in known
    ]
