"""Stores the versions of a file as an import with its history leaves them."""

from __future__ import annotations

from collections.abc import Mapping

from storage.memory_changes import MemoryChanges
from storage.model import PAST, parse_id
from tests.support.services import Edge

Sections = Mapping[str, str]
"""The bodies of a file's sections by their headings, in order."""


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
        ended = {
            heading: self._latest(heading)
            for heading, body in self._bodies.items()
            if sections.get(heading) != body
        }
        for position, (heading, body) in enumerate(sections.items()):
            if self._bodies.get(heading) != body:
                await self._add(day, heading, body)
            await self._update(self._latest(heading), f"position = {position}, hlc = hlc + 1")
        for heading, old in ended.items():
            successor = f"superseded_by = decode('{self._latest(heading)}', 'hex')"
            ending = f"superseded_at = '{day}T00:00Z', source_id = '{PAST}{old}'"
            await self._update(old, f"{successor}, {ending}")
        self._bodies = sections
        ids = [parse_id(each, "id") for ids in self.wordings.values() for each in ids]
        await world.context.residency.refresh(world.db, ids)

    def _latest(self, heading: str) -> str:
        """The id of a section's last wording, in hex."""
        return self.wordings[heading][-1].replace("-", "")

    async def _update(self, hex_id: str, columns: str) -> None:
        statement = f"UPDATE memories SET {columns} WHERE id = decode('{hex_id}', 'hex')"
        await self._edge.world.change(statement)
        self._edge.services.index.change_log.note(MemoryChanges(marked={bytes.fromhex(hex_id)}))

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
