"""Generated histories of a mesh over years, on real nodes.

Members write, edit, correct, unshare, forget and erase. They join, leave, stay away, fill up, and
are restored or rolled back, while retention runs. Whenever the mesh is quiet:

1. every member has the newest version of whatever it wants and a member within its reach holds;
2. no member holds anything whose removal has reached it, or a member that it has met since;
3. a member says that it is in step only when it is;
4. a member is refused only if it went back by more than the time for which deletions are kept;
5. members that hold the same memories give the same answer about them `as_of` any earlier time.

The second and the fourth check the argument of `gossip/cores/horizon.py` from both sides.
"""

from __future__ import annotations

import random
from collections import defaultdict
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import combinations, count
from typing import Any

import pytest
import trio

from erasure import requests
from node.memory.modify import Changes, modify
from storage.model import MemoryId, Visibility
from storage.user_scope import UserScope
from tests.support.ageing import (
    EVERYTHING,
    ROSES,
    SHIPS,
    AgeingMesh,
    Held,
    Image,
    Member,
    are_acknowledged,
)
from tests.support.erasure_nodes import project, request
from tests.support.seeds import each_seed
from tests.support.team import past_of

pytestmark = pytest.mark.slow

ERAS = 6
KEPT_DAYS = 90
MOST_MEMBERS = 4
QUIET_S = 25


@dataclass(frozen=True)
class Knowledge:
    """What the model expects of a member's disk."""

    removed: frozenset[MemoryId] = frozenset()
    met_day: int = 0  # when it was last with another member


@dataclass
class History:
    mesh: AgeingMesh
    rng: random.Random
    knows: defaultdict[Member, Knowledge] = field(default_factory=lambda: defaultdict(Knowledge))
    images: dict[Member, tuple[Image, Knowledge]] = field(default_factory=dict)
    went_back_to: dict[Member, int] = field(default_factory=dict)
    refused: set[Member] = field(default_factory=set)
    ended: set[MemoryId] = field(default_factory=set)  # removed or corrected by anyone
    successors: dict[MemoryId, MemoryId] = field(default_factory=dict)  # by a colleague
    moments: list[datetime] = field(default_factory=list)  # before and after each replacement
    numbers: count[int] = field(default_factory=count)
    rng_of_checks: random.Random = field(default_factory=lambda: random.Random(0))

    @property
    def founder(self) -> Member:
        return self.mesh.members[0]

    def say(self, *words: object) -> None:
        print(f"day {self.mesh.day}:", *words)

    async def run(self) -> None:
        await self.mesh.join("founder")
        for _ in range(2):
            await self.join()
        await self.work()
        for member in self.mesh.members:
            await self.back_up(member)
        for _ in range(ERAS):
            await self.work()
            await self.pass_time()
            await self.rng.choice([self.change_members, self.put_back, self.put_back])()
        await self.gather()

    # What agents do

    async def work(self) -> None:
        await self.settle()
        serving = [one for one in self.mesh.running if not one.node.services.lifecycle.not_ready]
        acts = [self.edit, self.correct, self.unshare, self.forget, self.forget, self.erase]
        for member in serving:
            for act in [self.write, self.supersede, *self.rng.sample(acts, 2)]:
                await act(member)
        await self.settle()

    def text(self, subject: str) -> str:
        return f"{subject} note{next(self.numbers)}"

    async def choose(
        self, member: Member, *, own: bool = True, of_user: bool = False
    ) -> tuple[MemoryId, Held] | None:
        """One of the oldest fitting memories, which are the most likely to be in an image."""
        fitting = [
            (memory_id, held)
            for memory_id, held in (await member.held()).items()
            if memory_id not in self.ended
            and (held.user_id is not None) == of_user
            and (held.agent_id == member.agent.id or not own)
        ]
        fitting.sort(key=lambda each: each[1].version)
        return self.rng.choice(fitting[:3]) if fitting else None

    def remove(self, member: Member, verb: str, memory_id: MemoryId, held: Held) -> None:
        self.say(member, verb, held.text)
        self.ended.add(memory_id)
        known = self.knows[member]
        self.knows[member] = replace(known, removed=known.removed | {memory_id})

    async def write(self, member: Member) -> None:
        await member.node.remember_many(member.agent, [self.text(member.subject) for _ in range(3)])
        user = f"user{next(self.numbers)}"
        await member.write(self.text(member.subject), user_id=user, visibility=Visibility.GLOBAL)

    async def edit(self, member: Member) -> None:
        if chosen := await self.choose(member):
            text = self.text(self.rng.choice([member.subject, "violins rosin strings"]))
            self.say(member, "edits", chosen[1].text, "to", text)
            await modify(member.node.context, member.agent, chosen[0], Changes(content=text))

    async def correct(self, member: Member) -> None:
        if chosen := await self.choose(member, own=False):
            await self.replace(member, *chosen)

    async def supersede(self, member: Member) -> None:
        """Replace a new memory, by one that peers may never get."""
        old = await member.node.remember(member.agent, self.text(member.subject))
        self.moments.append(old.created_at)
        await trio.sleep(0.002)
        visibility = Visibility.PRIVATE if len(self.moments) % 3 else Visibility.GLOBAL
        await self.replace(member, old.id, (await member.held())[old.id], visibility=visibility)

    async def replace(self, member: Member, old: MemoryId, held: Held, **options: Any) -> None:
        text = self.text(member.subject)
        new = await member.node.remember(member.agent, text, replaces=(old,), **options)
        self.say(member, "replaces", held.text, "by", text)
        self.moments.append(new.created_at)
        self.ended.add(old)
        if held.agent_id != member.agent.id:
            self.successors[old] = new.id

    async def unshare(self, member: Member) -> None:
        if chosen := await self.choose(member):
            private = Changes(visibility=Visibility.PRIVATE)
            await modify(member.node.context, member.agent, chosen[0], private)
            self.remove(member, "unshares", *chosen)

    async def forget(self, member: Member) -> None:
        if chosen := await self.choose(member):
            await member.node.forget(member.agent, chosen[0])
            self.remove(member, "forgets", *chosen)

    async def erase(self, member: Member) -> None:
        if member is self.founder and (
            chosen := await self.choose(member, own=False, of_user=True)
        ):
            user = UserScope.of(project(self.mesh.project), chosen[1].user_id)
            await requests.erase(member.node.services.erasure, request(user, chosen[1].user_id))
            self.remove(member, "erases", *chosen)

    # What happens to nodes

    async def pass_time(self) -> None:
        sound = [each for each in self.mesh.members if each not in self.refused]
        present = [each for each in sound if self.rng.random() < 0.7]
        await self.mesh.stop(*(each for each in sound if each not in present))
        await self.mesh.wait(self.rng.choice([2, 8, 35, 100, 100]))
        self.say("present:", present)
        for member in present:
            await self.start(member)

    async def gather(self) -> None:
        for member in self.mesh.members:
            if member not in self.refused:
                await self.start(member)
        await self.settle()

    async def change_members(self) -> None:
        await self.start(self.founder)
        await self.settle()
        leaving = [each for each in self.mesh.members if each in self.refused]
        if not leaving and len(self.mesh.members) == MOST_MEMBERS:
            leaving = [self.rng.choice(self.mesh.members[1:])]
        for member in leaving:
            self.say(member, "leaves")
            await self.mesh.revoke(member)
        await self.join()

    async def join(self) -> None:
        await self.settle()
        offered = await self.founder.held()
        subject = self.rng.choice([ROSES, SHIPS])
        keep_all = self.rng.choice([0, 8, EVERYTHING])
        member = await self.mesh.join(f"member{next(self.numbers)}", subject, keep_all)
        self.say(member, "joins for", subject, "and keeps", keep_all)
        await self.check_word(member, offered)

    async def back_up(self, member: Member) -> None:
        self.say(member, "is backed up")
        self.images[member] = await self.mesh.image(member), self.knows[member]
        await self.mesh.start(member)

    async def put_back(self) -> None:
        """Restore a member or roll it back. The project's only key is not put at risk."""
        await self.settle()
        member = self.rng.choice([each for each in self.mesh.members if each not in self.refused])
        image, known = self.images.get(member, (None, Knowledge()))
        is_old = self.mesh.day - known.met_day >= KEPT_DAYS
        is_needed = member is self.founder and (is_old or len(self.mesh.members) != 3)
        if image is None or is_needed:
            await self.back_up(member)
            return
        is_restore = not is_old and self.rng.random() < 0.5
        self.say(member, "is restored" if is_restore else "is rolled back", "to day", image.day)
        await self.mesh.roll_back(member, image)
        self.knows[member] = known
        self.went_back_to[member] = known.met_day
        if is_restore:
            await self.mesh.finish_restore(member)
        if not self.mesh.running or member is self.founder:
            await self.gather()
        await self.start(member)

    async def start(self, member: Member) -> None:
        if member.node.running:
            return
        await self.settle()
        stores = {each: await each.held() for each in self.mesh.running if each.is_in_step}
        await self.mesh.start(member)
        if self.mesh.running == [member]:
            assert not member.is_in_step, f"{member} cannot know that it is in step"
        # It may be in step before it can reach a member that joined while it was away.
        known = [other for other in stores if can_link(member, other)]
        for other in known:
            await self.check_word(member, stores[other])

    # The invariants

    async def check_word(self, member: Member, offered: dict[MemoryId, Held]) -> None:
        """At the moment when a member that has arrived says that it is in step, it is."""
        with trio.fail_after(QUIET_S):
            while not member.is_in_step:
                if self.is_doubted(member):
                    return
                await trio.sleep(0.005)
        lasting = {key: held for key, held in offered.items() if key not in self.ended}
        assert self.lacks(member, await member.held(), lasting) == [], "but says it is in step"

    def is_doubted(self, member: Member) -> bool:
        return member.node.mesh.positions.is_doubted(self.mesh.project)

    def lacks(
        self, member: Member, own: dict[MemoryId, Held], offered: dict[MemoryId, Held]
    ) -> list[str]:
        copies = sum(each.agent_id != member.agent.id for each in own.values())
        has_room = copies < member.node.settings.keep_all // 2

        def is_wanted(held: Held) -> bool:
            is_own = held.agent_id == member.agent.id
            return is_own or held.text.startswith(member.subject) or (has_room and not held.user_id)

        return [
            f"{member} lacks {held.text}"
            for key, held in offered.items()
            if (own[key].version < held.version if key in own else is_wanted(held))
        ]

    def groups(self) -> list[list[Member]]:
        """The running members that can reach each other; one that was away may not know another."""
        found: list[list[Member]] = []
        for member in self.mesh.running:
            linked = [group for group in found if any(can_link(member, one) for one in group)]
            found = [group for group in found if group not in linked]
            found.append([member, *(one for group in linked for one in group)])
        return found

    def removed_in(self, group: list[Member]) -> frozenset[MemoryId]:
        return frozenset().union(*(self.knows[each].removed for each in group))

    async def faults(self, group: list[Member]) -> list[str]:
        stores = {each: await each.held() for each in group}
        removed = self.removed_in(group)
        found = []
        for member, own in stores.items():
            found += [f"{member} has the removed {own[key].text}" for key in own.keys() & removed]
            for offered in stores.values():
                found += self.lacks(member, own, offered)
            if len(group) > 1 and not member.is_in_step:
                found.append(f"{member} is not in step")
        if not found:
            found += await self.differences_in_the_past(stores)
        if not found and not await are_acknowledged(tuple(group)):
            found.append(f"{group} have not acknowledged their deletions")
        return found

    async def differences_in_the_past(
        self, stores: dict[Member, dict[MemoryId, Held]]
    ) -> list[str]:
        """A colleague's correction counts only on the members that hold it."""
        found = []
        for moment in self.rng_of_checks.sample(self.moments, min(4, len(self.moments))):
            pasts = {each: await past_of(each.node, each.agent, moment) for each in stores}
            for one, other in combinations(stores, 2):
                apart = stores[one].keys() ^ stores[other].keys()
                for key in stores[one].keys() & stores[other].keys():
                    is_alike = pasts[one].get(key, "untrue") == pasts[other].get(key, "untrue")
                    if not (is_alike or self.successors.get(key) in apart):
                        found.append(f"{one} and {other} differ on {stores[one][key].text}")
        return found

    async def retire_refused(self) -> None:
        for member in filter(self.is_doubted, self.mesh.running):
            self.say(member, "is refused")
            went_back_by = self.mesh.day - self.went_back_to.get(member, self.mesh.day)
            assert went_back_by >= KEPT_DAYS, f"{member} is refused without a reason"
            await member.reports("went_back")
            await self.mesh.stop(member)
            self.refused.add(member)

    async def settle(self) -> None:
        deadline = trio.current_time() + QUIET_S
        while True:
            await self.retire_refused()
            groups = self.groups()
            faults = [fault for group in groups for fault in await self.faults(group)]
            if not faults:
                break
            assert trio.current_time() < deadline, sorted({*faults})
            await trio.sleep(0.1)
        for group in groups:
            if len(group) > 1:
                self.knows |= dict.fromkeys(group, Knowledge(self.removed_in(group), self.mesh.day))


def can_link(one: Member, other: Member) -> bool:
    return all(
        b.node.id in a.node.services.access.current.nodes() for a, b in ((one, other), (other, one))
    )


@each_seed([7, 14])
async def test_members_agree_however_old_the_mesh_is(aged: AgeingMesh, seed: int) -> None:
    aged.town.time_limit.deadline += 150  # each step has a limit of its own
    await History(aged, random.Random(seed)).run()
