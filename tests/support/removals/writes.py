"""Writes each kind of memory, to a node and to the dictionary."""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from itertools import count

from mnemesh import BlockingClient
from mnemesh.adapters.openai_agents import MnemeshSession
from tests.support.removals.expected import Cause, Entry, Expected, Kind
from tests.support.removals.team import Team

AGE = timedelta(days=40)
SHORT_LIVES_S = {Kind.NOTE: 0.2, Kind.TURN: 1, Kind.ITEM: 0.2, Kind.SHARED_ITEM: 0.2}
"""The TTL of a turn has whole seconds."""
SUBJECT = "harbour"  # a word of every text, so that one recall finds them all
ENTITY = "Petrel"
ASPECT = "berths"
CLAIMED = f"moors in the {SUBJECT} of Bergen"
NAMESPACES = {Kind.ITEM: ("own",), Kind.SHARED_ITEM: ("shared",)}


@dataclass
class Writer:
    """A claim or an item with a TTL gets no id, since it may expire before that is looked up."""

    team: Team
    expected: Expected
    numbers: count[int] = field(default_factory=count)

    def text(self, words: str = f"The {SUBJECT} is busy") -> str:
        return f"{words} m{next(self.numbers)}x"

    def supporting_text(self) -> str:
        return self.text(f"{ENTITY} {CLAIMED}. See the log")

    def note(self, note: Entry, ttl_s: float | None = None) -> None:
        """Store a note, and a claim with it if its text supports one."""
        claim = self._claim_from(note) if CLAIMED in note.text else None
        client = self.team.client(note.author, note.user)
        stored = client.remember(
            note.text,
            type=Kind.NOTE.value,
            tags=sorted(note.tags),
            visibility=note.visibility,
            created_at=_date_of(note),
            replaces=[each.id for each in note.replaces[:1]],
            ttl_s=ttl_s,
            facts=claim and _facts(claim),
        )
        self._add(note, [stored.id])
        if claim is not None and ttl_s is not None:
            self._add(claim, [])
        elif claim is not None:
            values = client.api.list_claims(ENTITY, ASPECT, claim=claim.marker, status="all").items
            self._add(claim, [each.memory_id for each in values])

    def turn(self, turn: Entry, ttl_s: float | None = None) -> None:
        message = {"role": "user", "content": turn.text, "created_at": _date_of(turn)}
        stored = self.team.client(turn.author, turn.user).append_turns(
            turn.key,
            [message],
            only_new=True,
            tags=sorted(turn.tags),
            visibility=turn.visibility,
            ttl_s=ttl_s,
        )
        self._add(turn, stored.ids)

    def summary(self, summary: Entry) -> None:
        client = self.team.client(summary.author, summary.user)
        client.end_session(summary.key, summary=summary.text)
        listed = client.list({"sequence": summary.key, "type": Kind.SUMMARY.value})
        self._add(summary, [each.id for each in listed.memories])

    def item(self, item: Entry, ttl_s: float | None = None) -> None:
        """Put an item, whose value takes the place of the one that its key has."""
        is_shared = item.kind is Kind.SHARED_ITEM
        namespace = NAMESPACES[item.kind]
        client = self.team.client(item.author, item.user)
        value = {"text": item.text}
        client.put_item(
            namespace, item.key, value, ttl_s=ttl_s, visibility=item.visibility, shared=is_shared
        )
        for earlier in self.expected.having(kind=item.kind, user=item.user, key=item.key):
            if earlier.is_stored:
                earlier.cause = Cause.DROPPED
        if ttl_s is None:
            self._add(item, [client.get_item(namespace, item.key, shared=is_shared).id])
        else:
            self._add(item, [])

    def chat_entry(self, entry: Entry) -> None:
        client = self.team.client(entry.author, entry.user)
        before = _item_ids(client)
        if entry.is_old:
            self._import_old_chat_entry(entry)
        else:
            _add_to_chat(client, entry)
        self._add(entry, sorted(_item_ids(client) - before))

    def await_expiry(self, entry: Entry) -> None:
        time.sleep(SHORT_LIVES_S[entry.kind] * 1.1)  # an item may outlive its TTL by a hundredth
        for each in self.expected.with_claims(entry):
            each.cause = Cause.EXPIRY

    def _add(self, entry: Entry, ids: list[str]) -> None:
        entry.ids = ids
        entry.place = (not entry.is_old, next(self.numbers))
        self.expected.entries.append(entry)

    def _claim_from(self, note: Entry) -> Entry:
        text = self.text(CLAIMED)
        return Entry(Kind.CLAIM, text, note.user, note.visibility, tags=note.tags, source=note)

    def _import_old_chat_entry(self, entry: Entry) -> None:
        """Only an import can date an entry, so write it for a stand-in, and copy it over."""
        stand_in = f"stand-in-{entry.marker}"
        author = self.team.agents[entry.author]
        _add_to_chat(author.for_user(stand_in), entry)
        lines = [each.to_dict() for each in author.api.export_memories(user_id=stand_in)]
        for line in sorted(lines, key=lambda each: each["version"]):
            created_at = datetime.fromisoformat(line["created_at"]) - AGE
            line.update(created_at=created_at.isoformat(), from_user=stand_in, to_user=entry.user)
            assert author.api.import_memories([line]).stored == 1


def _add_to_chat(client: BlockingClient, entry: Entry) -> None:
    chat = MnemeshSession(entry.key, client)
    asyncio.run(chat.add_items([{"role": "user", "content": entry.text}]))


def _date_of(entry: Entry) -> datetime | None:
    return datetime.now(UTC) - AGE if entry.is_old else None


def _facts(claim: Entry) -> dict[str, object]:
    payload = {"entity": ENTITY, "aspect": ASPECT, "claim": claim.marker, "value": claim.text}
    return {"apply": True, "claims": [payload]}


def _item_ids(client: BlockingClient) -> set[str]:
    return {each.id for each in client.search_items(limit=None, refresh_ttl=False)}
