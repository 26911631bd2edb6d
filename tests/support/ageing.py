"""A mesh of real nodes whose calendar moves by days and months, and whose disks can be put back.

What a member holds is read from its rows, and what it wants follows from the subjects of the texts.
"""

from __future__ import annotations

import shutil
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

import trio

from erasure import driver
from gossip.settings import MembershipSettings, RepairSettings
from node.admin import restore, went_back
from node.memory.superseding import corrections
from node.monitoring.problem_checks import check_problems
from storage.model import AgentProfile, MemoryId, ProjectId, ReadPolicy
from storage.postgres.pool import open_database
from storage.rows.local import node_state
from tests.support.mesh import FAST, MeshNode, Town, until
from tests.support.postgres import SETTINGS, create_database, drop_database

ROSES = "roses garden soil compost"
SHIPS = "ships harbour crane cargo"
DAY_MS = 86_400_000
EVERYTHING = 1_000
QUICK = replace(
    FAST,
    repair=RepairSettings(period_s=0.3),
    membership=MembershipSettings(ping_s=0.2, suspect_s=2.0, dead_s=0.5),
)
SHARED = """
SELECT id, hlc, content, agent_id, user_id FROM live_rows
WHERE kind = 'cell' AND visibility = 'global'
"""


class Held(NamedTuple):
    version: int
    text: str
    agent_id: bytes
    user_id: str | None


class Image(NamedTuple):
    """The database and the files of a stopped node."""

    target: dict[str, Any]
    folder: Path
    day: int


@dataclass(eq=False)
class Member:
    node: MeshNode
    agent: AgentProfile
    subject: str
    stopped_day: int = 0

    def __repr__(self) -> str:
        return self.node.name

    @property
    def is_in_step(self) -> bool:
        return self.node.mesh.agreement.is_all_in_step()

    async def held(self) -> dict[MemoryId, Held]:
        return {row[0]: Held(*row[1:]) for row in await self.node.rows(SHARED)}

    async def texts(self) -> set[str]:
        return {each.text for each in (await self.held()).values()}

    async def holds(self, *texts: str) -> None:
        """Wait until it holds exactly these texts."""

        async def is_equal() -> bool:
            return await self.texts() == {*texts}

        await until(is_equal, f"{self} holds {texts}", 30)

    async def write(self, text: str, **options: Any) -> MemoryId:
        return (await self.node.remember(self.agent, text, **options)).id

    async def problems(self) -> set[str]:
        return {each.code for each in await check_problems(self.node.services)}

    async def reports(self, code: str) -> None:
        async def is_listed() -> bool:
            return code in await self.problems()

        await until(is_listed, f"{self} reports {code}", 30)

    async def in_step(self) -> None:
        with trio.fail_after(30):
            await self.node.mesh.agreement.wait()


@dataclass
class AgeingMesh:
    """The first member holds the project's key."""

    town: Town
    day: int = 0
    project: ProjectId = b""
    members: list[Member] = field(default_factory=list)
    _images: list[Image] = field(default_factory=list)
    _numbers: count[int] = field(default_factory=count)

    @property
    def running(self) -> list[Member]:
        return [each for each in self.members if each.node.running]

    async def join(
        self, name: str, subject: str = ROSES, keep_all: int = EVERYTHING, **options: Any
    ) -> Member:
        settings = replace(options.pop("settings", QUICK), keep_all=keep_all)
        skew = timedelta(days=self.day)
        node = await self.town.node(name, settings=settings, skew=skew, **options)
        await self._start_workers(node)
        if self.members:
            await self.town.admit("team", self.members[0].node, node)
        else:
            self.project = await self.town.join("team", node)
        agent = await node.agent(name, subject, self.project, ReadPolicy.SHARED)
        self.members.append(Member(node, agent, subject))
        return self.members[-1]

    async def start(self, *members: Member) -> None:
        for each in members:
            each.node.skew = timedelta(days=self.day)
            await each.node.start(down_ms=(self.day - each.stopped_day) * DAY_MS)
            await self._start_workers(each.node)

    async def _start_workers(self, node: MeshNode) -> None:
        services = node.services

        async def catch_up() -> None:
            await restore.catch_up(services, trio.Event(), print)
            services.lifecycle.serve()
            await restore.await_memories(services)

        async def follow_orders() -> None:
            while True:
                await services.orders.follow()
                await trio.sleep(0.1)

        await services.orders.start()
        node.tasks.start_soon(follow_orders)
        await node.tasks.start(went_back.watch, services, print)
        await node.tasks.start(driver.run, services.erasure)
        node.tasks.start_soon(corrections.run, node.context)
        node.tasks.start_soon(catch_up)

    async def stop(self, *members: Member) -> None:
        for each in members:
            if each.node.running:
                await each.node.stop()
                each.stopped_day = self.day

    async def wait(self, days: int) -> None:
        """Move the calendar, and run the retention of the nodes that are up."""
        self.day += days
        for each in self.running:
            each.node.skew = timedelta(days=self.day)
        for each in self.running:
            await each.node.services.workers.retention.sweep()

    async def acknowledged(self, *members: Member) -> None:
        """Wait until each has seen the others acknowledge all of its deletions."""
        await until(partial(are_acknowledged, members), "the acknowledgements", 30)

    async def image(self, member: Member) -> Image:
        """Stop a member, and copy its disk."""
        await self.stop(member)
        await member.node.disconnect()
        folder = self.town.folder / f"image{next(self._numbers)}"
        shutil.copytree(member.node.folder, folder)
        self._images.append(Image(await self._copy(member.node.target), folder, member.stopped_day))
        return self._images[-1]

    async def roll_back(self, member: Member, image: Image) -> None:
        """Stop a member and put its disk back, without telling it."""
        node = member.node
        await self.stop(member)
        await drop_database(self.town.asyncio_thread, self.town.server, node.target)
        node.target = await self._copy(image.target)
        shutil.rmtree(node.folder)
        shutil.copytree(image.folder, node.folder)
        member.stopped_day = image.day

    async def finish_restore(self, member: Member, *, alone: bool = False) -> None:
        """What `mnemesh restore --finish` does to the database of a stopped member."""
        async with open_database(self.town.asyncio_thread, member.node.target, SETTINGS) as db:
            await db.transact(node_state.mark_restored, catch_up=not alone)

    async def revoke(self, member: Member) -> None:
        await self.stop(member)
        await self.members[0].node.projects.revoke("team", member.node.id.hex(), keep_memories=True)
        self.members.remove(member)

    async def _copy(self, target: dict[str, Any]) -> dict[str, Any]:
        return await create_database(self.town.asyncio_thread, self.town.server, target["database"])

    async def close(self) -> None:
        for image in self._images:
            await drop_database(self.town.asyncio_thread, self.town.server, image.target)


async def are_acknowledged(members: tuple[Member, ...]) -> bool:
    for member in members:
        node = member.node
        top = await node.value(
            "SELECT greatest(0, (SELECT max(recv_seq) FROM tombstones),"
            " (SELECT max(recv_seq) FROM withdrawals))"
        )
        rows = await node.rows(f"SELECT peer_id FROM sync_marks WHERE acked_recv_seq >= {top}")
        if not {node.id, *(row[0] for row in rows)} >= {each.node.id for each in members}:
            return False
    return True
