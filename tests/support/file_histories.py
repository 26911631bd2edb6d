"""Stores the versions of a file as an import with its history leaves them."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final

from storage.model import PAST, parse_id
from tests.support.services import Edge

Sections = Mapping[str, str]
"""The bodies of a file's sections by their headings, in order."""

END_WORDING: Final = """
    UPDATE memories SET source_id = $2, superseded_by = $3, superseded_at = $4 WHERE id = $1
"""


async def store_history(
    edge: Edge, sequence: str, versions: Mapping[str, Sections], agent: str = "default"
) -> dict[str, list[str]]:
    """Store a file's versions by their dates; returns the ids of each heading's wordings."""
    file = StoredFile(edge, sequence, agent)
    for day, sections in versions.items():
        await file.change(day, sections)
    return file.wordings


class StoredFile:
    """A file whose later versions can be added one by one."""

    def __init__(self, edge: Edge, sequence: str, agent: str = "default") -> None:
        self._edge = edge
        self._sequence = sequence
        self._agent = agent
        self._bodies: Sections = {}
        self.wordings: dict[str, list[str]] = {}

    async def change(self, day: str, sections: Sections) -> None:
        """Let the file have these sections from a date on."""
        world = self._edge.world
        at = datetime.fromisoformat(day).replace(tzinfo=UTC)
        ended = {
            heading: self._latest(heading)
            for heading, body in self._bodies.items()
            if sections.get(heading) != body
        }
        for position, (heading, body) in enumerate(sections.items()):
            if self._bodies.get(heading) != body:
                await self._add(day, heading, body)
            moved = "UPDATE memories SET position = $2, hlc = hlc + 1 WHERE id = $1"
            await world.change(moved, self._latest(heading), position)
        for heading, old in ended.items():
            await world.change(END_WORDING, old, f"{PAST}{old.hex()}", self._latest(heading), at)
        self._bodies = sections
        ids = [parse_id(each, "id") for ids in self.wordings.values() for each in ids]
        await world.context.residency.refresh(world.db, ids)

    def _latest(self, heading: str) -> bytes:
        return parse_id(self.wordings[heading][-1], "id")

    async def _add(self, day: str, heading: str, body: str) -> None:
        name, _, file_hash = self._sequence.rpartition("@")
        draft = {
            "agent_id": self._agent,
            "content": f"{heading}\n\n{body}",
            "metadata": {"section": heading},
            "sequence": self._sequence,
            "source_type": "file",
            "source_id": f"{name}#{heading} {day}@{file_hash}",
            "created_at": day,
        }
        answer = await self._edge.post("/api/memory/remember", draft)
        assert answer.status_code in (200, 201), answer.text
        self.wordings.setdefault(heading, []).append(answer.json()["id"])
