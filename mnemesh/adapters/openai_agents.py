"""OpenAI Agents SDK sessions stored on a node. Requires no extra package.

async with AsyncClient(agent="ann") as client:
    session = MnemeshSession("support-42", client)
    await Runner.run(agent, "Hello", session=session)

A session is stored as key-value items. `add_items` stores the JSON text of its entries in parts,
and then one head item that lists them. Only heads are read, so a write of any size is visible
whole or not at all. A head with the field `entry` is a single entry, as earlier releases wrote it.

With `recall=True`, what the user and the assistant say is also stored as turns of a mnemesh
session. The head then has the ids of each entry's turns, so that they go when the entry is popped.
Inside a `mnemesh.conversation`, the turns are stored under its key, which the head then names too.

A head with `replaces` hides all earlier ones, which are deleted afterwards. Their turns stay. If
those are under a conversation's key, an item keeps their ids until the session is cleared.
"""

from __future__ import annotations

import json
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from hashlib import sha256
from importlib.metadata import distributions
from itertools import dropwhile
from typing import Any, Final, NamedTuple, TypeAlias

from mnemesh.adapters.acting import acting
from mnemesh.adapters.common import (
    Visibility,
    awaitable,
    key_for_turns,
    session_key,
    spoken_text,
)
from mnemesh.adapters.patches import Patch, Patches
from mnemesh.adapters.runs import Step, async_events, enclosing, raising_hidden_errors
from mnemesh.adapters.writes import dropping_if_erased
from mnemesh.client import BlockingClient, Client, InvalidArgument, ItemRecord, Refused, item_draft
from mnemesh.client.arguments import lifetime_seconds
from mnemesh.client.conversations import default_user, start_of_run

ROOT: Final = "openai-sessions"
PARTS_ROOT: Final = "openai-session-parts"
"""The node knows both roots, so that `retention.conversation_ttl` applies to their items."""
LONGEST: Final = 128
"""Session ids with more characters are replaced by their digest in the namespace."""
FORGOTTEN: Final = 200
"""Turns that are looked up and forgotten per call."""
PART_CHARACTERS: Final = 128 << 10

Place: TypeAlias = tuple[tuple[str, ...], str]  # namespace and key


class MnemeshSession:
    """The history of one conversation: a `Session` of the SDK.

    Its entries belong to the client's agent. `ttl_s`: seconds after the last read or write until
    the whole session expires; None: never. `session_settings` are those of the SDK; their `limit`
    is used where a call has none. With `user_id` the session belongs to that end user, and is
    erased with the user. Without one, the user is that of the conversation or of the run around
    each call.

    `recall`: let recalls and contexts find the messages, each for `ttl_s` after it was added.
    `visibility`: who finds them; by default only this agent for a user, else its colleagues too.
    """

    def __init__(
        self,
        session_id: str,
        client: Client | BlockingClient,
        *,
        ttl_s: float | None = None,
        session_settings: Any = None,
        user_id: str | None = None,
        recall: bool = False,
        visibility: Visibility = None,
    ) -> None:
        if visibility is not None and not recall:
            raise InvalidArgument("visibility needs recall=True: other entries are always private")
        self.session_id = session_id
        self.session_settings = session_settings
        self._client = awaitable(client if user_id is None else client.for_user(user_id))
        self._recall = recall
        self._visibility = visibility
        self._ttl_s = ttl_s
        label = session_id.replace("%", "%25").replace(".", "%2E")  # labels may not contain dots
        if not 0 < len(label) <= LONGEST:
            label = sha256(session_id.encode()).hexdigest()
        self._namespace = (ROOT, label)
        self._parts = (PARTS_ROOT, label)
        self._replaced = (PARTS_ROOT, label, "replaced")
        _PATCHES.apply(has_users=self._client.user_id is not None)

    async def get_items(self, limit: int | None = None) -> list[Any]:
        """The last `limit` entries, or all, oldest first."""
        if limit is None:
            limit = getattr(self.session_settings, "limit", None)
        if limit is not None and limit <= 0:
            return []
        with acting(self._client, "read") as client:
            await self._refresh(client)
            asked = limit
            while True:  # more than once only if entries were popped
                heads = await self._heads(client, asked)
                listed = [each for head in reversed(heads) for each in self._entries(head)]
                found = await self._read(client, listed if asked is None else listed[-asked:])
                if asked is None or limit is None:
                    return found
                if len(found) >= limit or (len(heads) < asked and len(listed) <= asked):
                    return found[-limit:]
                asked *= 2

    async def add_items(self, items: list[Any]) -> None:
        """Add entries at the end, all or none."""
        if not items:
            return
        with acting(self._client, "store") as client, dropping_if_erased(client, start_of_run()):
            write = uuid.uuid4().hex
            head: dict[str, Any] = {"parts": await self._put_parts(client, write, items)}
            if self._recall:
                key = key_for_turns(self.session_id)
                head["turns"] = [await self._store_turn(client, entry, key) for entry in items]
                if key != session_key(self.session_id):
                    head["conversation"] = key
            await self._put_head(client, write, head)

    async def replace_items(self, items: list[Any]) -> None:
        """Replace all entries at once, as a compaction does. No turn is forgotten or stored."""
        with acting(self._client, "store") as client, dropping_if_erased(client, start_of_run()):
            old_heads = await self._heads(client, None)
            old_entries = [each for head in reversed(old_heads) for each in self._entries(head)]
            write = uuid.uuid4().hex
            head: dict[str, Any] = {
                "parts": await self._put_parts(client, write, items),
                "replaces": True,
            }
            if any("turns" in each.value for each in old_heads):
                head["turns"] = await self._turns_of_kept(client, items, old_entries)
            if turn_ids := self._turns_in_conversations(old_heads):
                await self._put(client, [((self._replaced, write), {"ids": turn_ids})])
            await self._put_head(client, write, head)
            await self._delete_writes_before(client, write)

    async def _atomic_replace_items(self, items: list[Any]) -> bool:
        """The SDK's compaction calls this, if it exists, in place of `clear_session`."""
        await self.replace_items(items)
        return True

    async def pop_item(self) -> Any:
        """Remove and return the last entry; None without one."""
        # It gives out what the user has said, so it counts as a read.
        with acting(self._client, "read") as client:
            await self._refresh(client)
            while heads := await self._heads(client, 1):
                for entry in reversed(self._entries(heads[0])):
                    found = await self._read(client, [entry])
                    if found:  # first, so that a refusal leaves the entry in place
                        await self._forget_turns(client, entry)
                    first, *others = entry.places
                    # Of concurrent callers, the one that deletes the first part gets the entry.
                    if found and await client.delete_items([first]):
                        await client.delete_items(others)
                        return found[0]
                if "replaces" in heads[0].value:  # that call may have failed before its end
                    await self._delete_writes_before(client, heads[0].key)
                await client.delete_items([(self._namespace, heads[0].key)])
        return None

    async def clear_session(self) -> None:
        """Remove all entries."""
        with acting(self._client, "change") as client:
            heads = await self._heads(client, None)
            turn_ids = self._turns_in_conversations(heads)
            for item in await client.search_items(self._replaced, limit=None, refresh_ttl=False):
                turn_ids += item.value["ids"]
            await self._forget_many(client, turn_ids)
            if self._recall or any("turns" in head.value for head in heads):
                with _unless_gone():
                    await client.api.forget_session(session_key(self.session_id))
            # By namespace, so that not even the recovery of a retention rule refills the session.
            for namespace in (self._namespace, self._parts):
                await client.api.delete_items([], namespace=[*namespace])

    async def _put_parts(self, client: Client, write: str, entries: Sequence[Any]) -> list[int]:
        """Store the texts of entries; returns the number of parts of each."""
        pieces = [_pieces(entry) for entry in entries]
        parts = (
            ((self._parts, f"{write}:{entry}:{part}"), {"text": text})
            for entry, texts in enumerate(pieces)
            for part, text in enumerate(texts)
        )
        await self._put(client, parts)
        return [*map(len, pieces)]

    async def _put_head(self, client: Client, write: str, head: dict[str, Any]) -> None:
        await self._put(client, [((self._namespace, write), head)])
        if self._ttl_s is not None:
            await self._refresh(client)

    async def _delete_writes_before(self, client: Client, write: str) -> None:
        heads = await client.search_items(self._namespace, limit=None, refresh_ttl=False)
        earlier = [*dropwhile(lambda head: head.key != write, heads)][1:]
        entries = [entry for head in earlier for entry in self._entries(head)]
        await client.delete_items([place for each in entries for place in each.places])
        await client.delete_items([(self._namespace, head.key) for head in earlier])

    async def _turns_of_kept(
        self, client: Client, kept: Sequence[Any], old: Sequence[_Entry]
    ) -> list[list[str]]:
        """For each of `kept`, the turns of an old entry with the same words, the latest first."""
        turns: dict[tuple[str, str], list[list[str]]] = defaultdict(list)
        for entry, value in await self._read_each(client, [each for each in old if each.turn_ids]):
            turns[value["role"], _words(value)].append([*entry.turn_ids])
        found = []
        for value in reversed(kept):
            words = _words(value)
            unclaimed = turns[value["role"], words] if words else []
            found.append(unclaimed.pop() if unclaimed else [])
        return found[::-1]

    async def _store_turn(self, client: Client, entry: Any, key: str) -> list[str]:
        """Store the words of an entry; returns the id of its turn, if it has one."""
        text = _words(entry)
        if not text.strip():
            return []
        stored = await client.api.append_turns(
            session=key,
            messages=[{"role": entry["role"], "content": text}],
            only_new=True,
            idempotency_key=uuid.uuid4().hex,
            visibility=self._visibility,
            ttl_seconds=lifetime_seconds(self._ttl_s),
        )
        return stored.ids

    async def _forget_turns(self, client: Client, entry: _Entry) -> None:
        for turn_id in entry.turn_ids:
            with _unless_gone():
                await client.api.forget(id=turn_id)

    def _turns_in_conversations(self, heads: Sequence[ItemRecord]) -> list[str]:
        """They are forgotten by id, since such a key can also have other sessions' turns."""
        return [
            turn_id
            for head in heads
            if "conversation" in head.value
            for entry in self._entries(head)
            for turn_id in entry.turn_ids
        ]

    async def _forget_many(self, client: Client, ids: Sequence[str]) -> None:
        for first in range(0, len(ids), FORGOTTEN):
            stored = await client.get_many(ids[first : first + FORGOTTEN])
            if stored.memories:  # the others have expired, or were popped
                await client.forget(stored.memories)

    async def _put(self, client: Client, values: Iterable[tuple[Place, dict[str, Any]]]) -> None:
        drafts = (item_draft(*place, value, index=(), ttl_s=self._ttl_s) for place, value in values)
        await client.put_items(drafts)

    async def _heads(self, client: Client, limit: int | None) -> Sequence[ItemRecord]:
        """The last writes, newest first."""
        heads = await client.search_items(self._namespace, limit=limit, refresh_ttl=False)
        for count, head in enumerate(heads, 1):
            if "replaces" in head.value:
                return heads[:count]
        return heads

    async def _refresh(self, client: Client) -> None:
        await client.api.refresh_items([[*self._namespace], [*self._parts]])

    def _entries(self, head: ItemRecord) -> list[_Entry]:
        if "entry" in head.value:
            return [_Entry([(self._namespace, head.key)], json.dumps(head.value["entry"]))]
        turns = head.value.get("turns")
        return [
            _Entry(
                places=[(self._parts, f"{head.key}:{entry}:{part}") for part in range(count)],
                turn_ids=turns[entry] if turns else (),
            )
            for entry, count in enumerate(head.value["parts"])
        ]

    async def _read(self, client: Client, entries: Sequence[_Entry]) -> list[Any]:
        """The values of entries, without those that were popped."""
        return [value for _, value in await self._read_each(client, entries)]

    async def _read_each(
        self, client: Client, entries: Sequence[_Entry]
    ) -> list[tuple[_Entry, Any]]:
        places = [place for each in entries if each.text is None for place in each.places]
        parts = await client.get_items(places, refresh_ttl=False)
        texts = {part.key: part.value["text"] for part in parts}
        return [
            (each, json.loads(each.text or "".join(texts[key] for _, key in each.places)))
            for each in entries
            if each.text or all(key in texts for _, key in each.places)
        ]


class _Entry(NamedTuple):
    """Where an entry is stored, and its JSON text if that is known already."""

    places: list[Place]
    text: str | None = None
    turn_ids: Sequence[str] = ()


@contextmanager
def _unless_gone() -> Iterator[None]:
    """Encloses the removal of turns that may have expired, or that were never stored."""
    try:
        yield
    except Refused as error:
        if error.code != "not_found":
            raise


def _words(entry: Any) -> str:
    """What a user or an assistant says in an entry. Tool calls, outputs and media say nothing."""
    if not isinstance(entry, Mapping) or entry.get("role") not in ("user", "assistant"):
        return ""
    content = entry.get("content") or ()
    if not isinstance(content, str):
        content = "\n\n".join(part["text"] for part in content if "text" in part)
    return spoken_text(content, entry["role"])


def _pieces(entry: Any) -> list[str]:
    """The JSON text of an entry in pieces that each fit an item. Raises TypeError."""
    # An unpaired surrogate is kept as its JSON escape.
    text = json.dumps(entry, ensure_ascii=False).encode("utf-8", "backslashreplace").decode()
    return [text[at : at + PART_CHARACTERS] for at in range(0, len(text), PART_CHARACTERS)]


def _user_of(session: Any) -> str | None:
    while session is not None and not isinstance(session, MnemeshSession):
        session = getattr(session, "underlying_session", None)  # of one that encrypts or compacts
    return None if session is None else session._client.user_id


def _run_of(runner: object, /, *_: Any, session: Any = None, **__: Any) -> Step:
    return raising_hidden_errors(_user_of(session))  # the model is told of a tool's error


def _streamed(run_streamed: Callable[..., Any], runner: object, args: Any, kwargs: Any) -> Any:
    """The run goes on in a task, so only its events can bring the program a hidden error."""
    step = _run_of(runner, **kwargs)
    with step():
        result = run_streamed(*args, **kwargs)
        may_be_refused = default_user() is None
    if may_be_refused:
        stream_events = result.stream_events
        result.stream_events = lambda: async_events(step, stream_events())
    return result


_RUNS: Final = (
    Patch("agents.run:AgentRunner.run", enclosing(_run_of)),  # which `Runner` calls
    Patch("agents.run:AgentRunner.run_streamed", _streamed),
)
# The session works without the SDK, and many programs have a package `agents` of their own.
_PATCHES: Final = Patches(
    "openai-agents", _RUNS if any(distributions(name="openai-agents")) else ()
)
