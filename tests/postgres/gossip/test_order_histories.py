"""Generated histories of holds, restrictions and deletions, on nodes that stop, return and join.

No node deletes a memory under a hold that it has confirmed, and in the end all nodes have exactly
the orders of the model. `SEED=7` repeats one history.
"""

from __future__ import annotations

import random
from contextlib import suppress
from dataclasses import dataclass, field

import pytest

from erasure.erasure_context import HoldInForce
from storage.errors import Conflict, ScopeErased
from storage.model import parse_id
from storage.rows.deletion.user_scopes import UserRestricted
from storage.rows.privacy import orders
from storage.user_scope import user_digest
from tests.support.ageing import AgeingMesh, Image, Member
from tests.support.mesh import until
from tests.support.officer_calls import call
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow

USERS = ("cara", "dan")
STEPS = 45
MOST_NODES = 4
WEIGHTS = {
    "write": 7,
    "forget": 4,
    "erase": 1,
    "hold": 3,
    "restrict": 3,
    "end": 3,
    "stop": 2,
    "start": 3,
    "save": 1,
    "restore": 1,
    "join": 1,
}


@dataclass
class Note:
    id: str
    user_id: str
    home: Member


@dataclass
class Placed:
    kind: str
    number: int
    user_id: str | None  # or else it lists `ids`
    ids: frozenset[str] = frozenset()

    def covers(self, memory_id: str, user_id: str) -> bool:
        return user_id == self.user_id or memory_id in self.ids


@dataclass
class History:
    """The first member is the officers' node, and stays up. `kept` is what no node may delete."""

    aged: AgeingMesh
    rng: random.Random
    notes: list[Note] = field(default_factory=list)
    placed: list[Placed] = field(default_factory=list)
    images: dict[bytes, Image] = field(default_factory=dict)
    kept: dict[tuple[int, bytes], set[str]] = field(default_factory=dict)

    @property
    def office(self) -> Member:
        return self.aged.members[0]

    def serving(self) -> list[Member]:
        return [each for each in self.aged.running if not each.node.services.erasure.is_restoring]

    async def write(self) -> None:
        home, user_id = self.rng.choice(self.serving()), self.rng.choice(USERS)
        fields = {"user_id": user_id, "visibility": self.rng.choice(("global", "private"))}
        text = f"roses {len(self.notes)} {self.rng.random()}"
        with suppress(UserRestricted, ScopeErased):
            done = await call(
                home.node, "remember", agent_id=home.agent.name, content=text, **fields
            )
            self.notes.append(Note(done["id"], user_id, home))

    async def forget(self) -> None:
        for note in self.some(1):
            if note.home in self.serving() and note.id in await self.rows(note.home, live=True):
                owner = {"agent_id": note.home.agent.name, "user_id": note.user_id}
                with suppress(ScopeErased):
                    await call(note.home.node, "forget", id=note.id, **owner)

    async def erase(self) -> None:
        user_id = self.rng.choice(USERS)
        try:
            await call(self.office.node, "erase_user", user_id=user_id, project="team")
        except HoldInForce:
            assert any(each.kind == "hold" for each in self.placed)
        else:
            self.placed = [x for x in self.placed if x.kind == "hold" or x.user_id != user_id]

    def some(self, count: int) -> list[Note]:
        return self.rng.sample(self.notes, min(count, len(self.notes)))

    async def _place(self, kind: str, of_user: str, of_list: str, **fields: str) -> None:
        office = self.office
        chosen = self.some(2) if self.rng.random() < 0.5 else []
        here = await self.rows(office)
        chosen = [each for each in chosen if each.home is not office or each.id in here]
        user_id = None if chosen else self.rng.choice(USERS)
        if user_id is None:
            listed = [{"node_id": x.home.node.id.hex(), "memories": [x.id]} for x in chosen]
            own = [each.id for each in chosen if each.home is office]
            others = [each for each in listed if each["node_id"] != office.node.id.hex()]
            target = {name: x for name, x in (("memories", own), ("elsewhere", others)) if x}
            done = await call(office.node, of_list, **target, **fields)
        else:
            done = await call(office.node, of_user, user_id=user_id, project="team", **fields)
        new = Placed(kind, done[kind], user_id, frozenset(each.id for each in chosen))
        if new not in self.placed:
            self.placed.append(new)

    async def hold(self) -> None:
        with suppress(Conflict):  # the user is being erased
            await self._place("hold", "hold_user", "place_hold", ground="law")

    async def restrict(self) -> None:
        with suppress(ScopeErased):
            await self._place("restriction", "restrict_user", "restrict")

    async def end(self) -> None:
        if self.placed:
            order = self.placed.pop(self.rng.randrange(len(self.placed)))
            operation = "release_hold" if order.kind == "hold" else "end_restriction"
            await call(self.office.node, operation, id=order.number)

    def other(self) -> Member:
        return self.rng.choice(self.aged.members[1:])

    async def stop(self) -> None:
        await self.aged.stop(self.other())

    async def start(self) -> None:
        await self.aged.start(*[x for x in self.aged.members if not x.node.running][:1])

    async def save(self) -> None:
        member = self.other()
        self.images[member.node.id] = await self.aged.image(member)
        await self.aged.start(member)

    async def restore(self) -> None:
        member = self.other()
        if image := self.images.get(member.node.id):
            await self.aged.roll_back(member, image)
            await self.aged.finish_restore(member)
            await self.aged.start(member)
            await until(lambda: self._has_caught_up(member), f"the restore of {member}")
            rows = await self.rows(member)
            self.kept = {key: ids for key, ids in self.kept.items() if key[1] != member.node.id}
            self.notes = [x for x in self.notes if x.home is not member or x.id in rows]

    async def _has_caught_up(self, member: Member) -> bool:
        return not await member.node.value("SELECT count(*) FROM node_state WHERE key = 'restored'")

    async def join(self) -> None:
        if len(self.aged.members) < MOST_NODES:
            await self.aged.join(f"node{len(self.aged.members)}")

    async def rows(self, member: Member, *, live: bool = False) -> set[str]:
        found = await member.node.rows(f"SELECT id FROM {'live_rows' if live else 'memories'}")
        ids = {row["id"] for row in found}
        return {each.id for each in self.notes if parse_id(each.id, "id") in ids}

    async def check_holds(self) -> None:
        """A node keeps what it had live, under a hold, at any time after it confirmed that."""
        listed = await call(self.office.node, "list_holds", limit=200)
        infos = {each["hold"]: each for each in listed["holds"]}
        for member in self.aged.running:
            live, stored = await self.rows(member, live=True), await self.rows(member)
            for hold in (each for each in self.placed if each.kind == "hold"):
                reached = {x["node_id"] for x in infos[hold.number]["nodes"] if x["reached"]}
                kept = self.kept.setdefault((hold.number, member.node.id), set())
                assert kept & {each.id for each in self.notes} <= stored, f"{member} broke {hold}"
                if member is self.office or member.node.id.hex() in reached:
                    own = (each for each in self.notes if each.home is member and each.id in live)
                    kept.update(each.id for each in own if hold.covers(each.id, each.user_id))

    async def disagreement(self, member: Member) -> str | None:
        db = member.node.services.db
        found = [x for x in await db.read(orders.select) if not x.is_ended and x.verdict]
        kinds = sorted(each.header.kind for each in found)
        if kinds != sorted(each.kind for each in self.placed):
            return f"{member} has {kinds}"
        holds = (await call(member.node, "list_holds", limit=200))["holds"]
        if len(holds) != kinds.count("hold") or not all(each["complete"] for each in holds):
            return f"{member} lists {holds}"
        restrictions = [each for each in self.placed if each.kind == "restriction"]
        users = {user_digest(each.user_id) for each in restrictions if each.user_id}
        if {each.digest for each in await db.read(orders.restricted_users)} != users:
            return f"{member} restricts other users"
        hidden = await call(member.node, "list_restricted", limit=1_000)
        live = await self.rows(member, live=True)
        for note in self.notes:
            is_covered = any(each.covers(note.id, note.user_id) for each in restrictions)
            if is_covered and note.id in live:
                return f"{member} serves {note}"
            is_hidden = any(each["id"] == note.id for each in hidden["memories"])
            is_erased = await member.node.tombstoned(parse_id(note.id, "id"))
            if is_hidden and not is_covered and not is_erased:
                return f"{member} hides {note}"
        return None


@pytest.mark.parametrize("seed", seeds([0, 1]), ids=lambda seed: f"seed{seed}")
async def test_held_data_stays_and_all_nodes_agree_in_the_end(aged, seed):
    history = History(aged, random.Random(seed))
    for _ in range(3):
        await history.join()
    for step in history.rng.choices([*WEIGHTS], [*WEIGHTS.values()], k=STEPS):
        print(step)
        await getattr(history, step)()
        await history.check_holds()
    await aged.start(*(each for each in aged.members if not each.node.running))
    faults: list[str | None] = []

    async def agree() -> bool:
        faults[:] = [await history.disagreement(each) for each in aged.members]
        return not any(faults)

    try:
        await until(agree, "the agreement of all nodes", 45)
    finally:
        print(faults, history.placed)
    await history.check_holds()
