"""OpenAI Agents SDK sessions stored on a node. Requires no extra package.

async with AsyncClient(agent="ann") as client:
    session = MnemeshSession("support-42", client)
    await Runner.run(agent, "Hello", session=session)

A session is stored as key-value items. `add_items` stores the JSON text of its entries in parts,
and then one head item that lists them. Only heads are read, so a write of any size is visible
whole or not at all. A head with the field `entry` is a single entry, as earlier releases wrote it.
"""

from __future__ import annotations

import json
import uuid
from collections.abc import Sequence
from hashlib import sha256
from typing import Any, Final, NamedTuple, TypeAlias

from mnemesh.client import AsyncClient, ItemRecord, item_draft

ROOT: Final = "openai-sessions"
PARTS_ROOT: Final = "openai-session-parts"
LONGEST: Final = 128
"""Session ids with more characters are replaced by their digest in the namespace."""
CLEARED: Final = 500
"""Items that are deleted per batch."""
PART_CHARACTERS: Final = 128 << 10

Place: TypeAlias = tuple[tuple[str, str], str]  # namespace and key


class MnemeshSession:
    """The history of one conversation: a `Session` of the SDK.

    Its entries belong to the client's agent and are not indexed for search. `ttl_s`: seconds after
    the last read or write until the whole session expires; None: never. `session_settings` are
    those of the SDK; their `limit` is used where a call has none. With `user_id` the session
    belongs to that end user, and is erased with the user.
    """

    def __init__(
        self,
        session_id: str,
        client: AsyncClient,
        *,
        ttl_s: float | None = None,
        session_settings: Any = None,
        user_id: str | None = None,
    ) -> None:
        self.session_id = session_id
        self.session_settings = session_settings
        self._client = client if user_id is None else client.for_user(user_id)
        self._ttl_s = ttl_s
        label = session_id.replace("%", "%25").replace(".", "%2E")  # labels may not contain dots
        if not 0 < len(label) <= LONGEST:
            label = sha256(session_id.encode()).hexdigest()
        self._namespace = (ROOT, label)
        self._parts = (PARTS_ROOT, label)

    async def get_items(self, limit: int | None = None) -> list[Any]:
        """The last `limit` entries, or all, oldest first."""
        if limit is None:
            limit = getattr(self.session_settings, "limit", None)
        if limit is not None and limit <= 0:
            return []
        await self._refresh()
        asked = limit
        while True:  # more than once only if entries were popped
            heads = await self._heads(asked)
            listed = [each for head in reversed(heads) for each in self._entries(head)]
            found = await self._read(listed if asked is None else listed[-asked:])
            if asked is None or limit is None:
                return found
            if len(found) >= limit or (len(heads) < asked and len(listed) <= asked):
                return found[-limit:]
            asked *= 2

    async def add_items(self, items: list[Any]) -> None:
        """Add entries at the end, all or none."""
        if not items:
            return
        write = uuid.uuid4().hex
        pieces = [_pieces(entry) for entry in items]
        await self._client.put_items(
            self._draft((self._parts, f"{write}:{entry}:{part}"), {"text": text})
            for entry, texts in enumerate(pieces)
            for part, text in enumerate(texts)
        )
        head = self._draft((self._namespace, write), {"parts": [*map(len, pieces)]})
        await self._client.put_items([head])
        if self._ttl_s is not None:
            await self._refresh()

    async def pop_item(self) -> Any:
        """Remove and return the last entry; None without one."""
        await self._refresh()
        while heads := await self._heads(1):
            for entry in reversed(self._entries(heads[0])):
                found = await self._read([entry])
                first, *others = entry.places
                # Of concurrent callers, the one that deletes the first part gets the entry.
                if found and await self._client.delete_items([first]):
                    await self._client.delete_items(others)
                    return found[0]
            await self._client.delete_items([(self._namespace, heads[0].key)])
        return None

    async def clear_session(self) -> None:
        """Remove all entries."""
        for namespace in (self._namespace, self._parts):
            while found := await self._client.search_items(
                namespace, limit=CLEARED, refresh_ttl=False
            ):
                await self._client.delete_items([(namespace, item.key) for item in found])

    def _draft(self, place: Place, value: dict[str, Any]) -> Any:
        return item_draft(*place, value, index=(), ttl_s=self._ttl_s)

    async def _heads(self, limit: int | None) -> Sequence[ItemRecord]:
        """The last writes, newest first."""
        return await self._client.search_items(self._namespace, limit=limit, refresh_ttl=False)

    async def _refresh(self) -> None:
        await self._client.api.refresh_items([[*self._namespace], [*self._parts]])

    def _entries(self, head: ItemRecord) -> list[_Entry]:
        if "entry" in head.value:
            return [_Entry([(self._namespace, head.key)], json.dumps(head.value["entry"]))]
        return [
            _Entry([(self._parts, f"{head.key}:{entry}:{part}") for part in range(count)])
            for entry, count in enumerate(head.value["parts"])
        ]

    async def _read(self, entries: Sequence[_Entry]) -> list[Any]:
        """The values of entries, without those that were popped."""
        places = [place for each in entries if each.text is None for place in each.places]
        parts = await self._client.get_items(places, refresh_ttl=False)
        texts = {part.key: part.value["text"] for part in parts}
        return [
            json.loads(each.text or "".join(texts[key] for _, key in each.places))
            for each in entries
            if each.text or all(key in texts for _, key in each.places)
        ]


class _Entry(NamedTuple):
    """Where an entry is stored, and its JSON text if that is known already."""

    places: list[Place]
    text: str | None = None


def _pieces(entry: Any) -> list[str]:
    """The JSON text of an entry in pieces that each fit an item. Raises TypeError."""
    # An unpaired surrogate is kept as its JSON escape.
    text = json.dumps(entry, ensure_ascii=False).encode("utf-8", "backslashreplace").decode()
    return [text[at : at + PART_CHARACTERS] for at in range(0, len(text), PART_CHARACTERS)]
