"""A user's profile: pinned memories, current claims, and standing statements.

Nothing is stored for it. A statement is a position in a memory, so whatever forgets, edits, erases
or restricts the memory does the same to the profile.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final, Literal, NamedTuple

import msgspec

from node.embed.embedder import Embedder
from node.knowledge.entity_names import canonical
from node.sessions.changes import replaced, says_all
from node.sessions.entries import Entries
from node.sessions.packing import Entry, Section
from node.sessions.readings import Vector, embed, reading
from storage.filters import Filters, in_repository, passes
from storage.model import NO_DETAILS, MemoryId, Resident
from storage.postgres.pool import Tx
from storage.rows import standing
from storage.statements.cues import Weight
from storage.statements.finder import statements_of

USER_NAMES: Final = ("user", "the user", "me")
"""Names of the entity that stands for the user, besides the user's id."""
PRIORS: Final = {Weight.POSSIBLE: -0.15, Weight.CLEAR: 0.0, Weight.VITAL: 0.06}
"""What the weight of a statement adds to its cosine with the prompt."""
MOST: Final = 500
"""Statements among which a context chooses."""
NEAR: Final = 3
"""So many statements are chosen by the prompt alone, before those about health and diet."""

Vectors = Mapping[str, Vector]


class Rows(NamedTuple):
    """The stored parts of a profile."""

    pinned: Sequence[Resident] = ()
    claims: Sequence[standing.Claim] = ()
    with_statements: Sequence[Resident] = ()


class Profile(msgspec.Struct):
    """The entries of a profile. Each list is by descending importance."""

    constraints: list[Entry] = []
    pinned: list[Entry] = []
    claims: list[Entry] = []
    statements: list[Entry] = []
    """Those that no later one plainly replaces."""
    weights: dict[str, Weight] = {}
    """Of the statements, by key."""
    sources: dict[MemoryId, MemoryId] = {}
    """For a claim that was extracted, a memory that it was taken from."""

    def kind_of(self, entry: Entry) -> Literal["constraint", "pinned", "claim", "statement"]:
        """The list that an entry is in."""
        if entry.section == "constraints":
            return "constraint"
        if entry.key in self.weights:
            return "statement"
        return "claim" if any(entry.key == each.key for each in self.claims) else "pinned"


async def read_rows(tx: Tx, entries: Entries, filters: Filters) -> Rows:
    """Read a profile. The work is bounded, however many memories there are."""
    context, agent, as_of = entries.context, entries.agent, filters.as_of
    viewer, now = context.agents.viewer(agent), context.now()
    claims: Sequence[standing.Claim] = ()
    if agent.id in context.graph_owners:
        names = [*USER_NAMES, canonical(agent.user_id or "")]
        claims = await standing.claims(tx, viewer, names, as_of)
    await standing.reuse_plans(tx)
    pinned = await standing.pinned(tx, viewer, now, as_of)
    said = await standing.with_statements(tx, viewer, now, as_of, entries.repository)
    return Rows(await entries.records(tx, pinned), claims, await entries.records(tx, said))


def profile_of(
    entries: Entries, rows: Rows, filters: Filters, hits: Iterable[Resident] = ()
) -> Profile:
    """The entries that pass the filters. `hits` may have statements that are too old for `rows`."""
    profile, taken = Profile(), set[MemoryId]()
    for claim in rows.claims:
        if passes(memory := entries.resident(claim.memory), filters):
            section: Section = "constraints" if claim.is_constraint else "profile"
            entry = entries.of(section, memory, claim.path)
            (profile.constraints if claim.is_constraint else profile.claims).append(entry)
            taken.add(memory.id)
            profile.sources |= {memory.id: claim.source} if claim.source else {}
    for memory in rows.pinned:
        if memory.id not in taken and passes(memory, filters):
            is_rule = memory.type == "constraint"
            entry = entries.of("constraints" if is_rule else "profile", memory)
            (profile.constraints if is_rule else profile.pinned).append(entry)
            taken.add(memory.id)
    anywhere, agent = replace(filters, repository=None), entries.agent
    quotes: list[Entry] = []
    for memory in (*rows.with_statements, *hits):
        is_own = (memory.agent_id, memory.user_id) == (agent.id, agent.user_id)
        if is_own and memory.id not in taken and passes(memory, anywhere):
            taken.add(memory.id)
            for entry, weight in _quotes(entries, memory):
                quotes.append(entry)
                profile.weights[entry.key] = weight
    outdated = replaced(quotes)
    quotes.sort(key=lambda each: each.moment, reverse=True)
    for extracted in profile.claims:  # it stands for the sentence that it was taken from
        source = profile.sources.get(extracted.ids[0])
        outdated |= {x.key for x in quotes if x.ids[0] == source and says_all(extracted, x)}
    current = distinct(each for each in quotes if each.key not in outdated)
    profile.statements = sorted(current, key=lambda each: -profile.weights[each.key])[:MOST]
    profile.constraints = distinct(profile.constraints)
    return profile


def _quotes(entries: Entries, memory: Resident) -> list[tuple[Entry, Weight]]:
    found = statements_of(memory.details or NO_DETAILS, memory.content)
    if entries.repository is not None and not in_repository(memory, entries.repository):
        found = tuple(each for each in found if each.is_personal)
    if not found:
        return []
    whole, quotes = entries.of("profile", memory), []
    for start, end, weight, _ in found:
        text = memory.content[start:end]
        if text == memory.content.strip():
            return [(whole, weight)]
        quotes.append((msgspec.structs.replace(whole, content=text, start=start), weight))
    return quotes


def distinct(entries: Iterable[Entry]) -> list[Entry]:
    """The first of the entries that have the same speaker and words."""
    first: dict[str, Entry] = {}
    for entry in entries:
        first.setdefault(" ".join(entry.wording.casefold().split()).rstrip(".!"), entry)
    return list(first.values())


async def vectors_of(embedder: Embedder, query: str, entries: Sequence[Entry]) -> Vectors:
    """The bundled model's vectors of entries by key, and that of the query under the empty key."""
    texts = {each.key: reading(each.content) for each in entries}
    asked = await embed(embedder, query, texts.values())
    found = {key: each.vector for key, each in texts.items()} | {"": asked}
    return {key: vector for key, vector in found.items() if vector is not None}


def nearest_first(
    profile: Profile, vectors: Vectors, found: Mapping[MemoryId, float]
) -> list[Entry]:
    """The claims and statements in the order in which they stay when room is short.

    `found` has the relevance of the memories that the recall found, by the node's own model.
    """
    entries = [*profile.claims, *profile.statements]
    if (query := vectors.get("")) is None:
        return entries

    def value(entry: Entry) -> float:
        cosine = float(vectors[entry.key] @ query) if entry.key in vectors else 0.0
        if entry.start is None:
            cosine = max(cosine, found.get(entry.ids[0], 0.0))
        return cosine + PRIORS[profile.weights.get(entry.key, Weight.VITAL)]

    ranked = sorted(entries, key=value, reverse=True)
    health = [each for each in ranked[NEAR:] if reading(each.content).is_about_health][:NEAR]
    return list({each.key: each for each in (*ranked[:NEAR], *health, *ranked)}.values())
