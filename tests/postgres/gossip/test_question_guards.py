"""The gates of an asked node: before the search, inside it, in the read and before the frame.

Each case holds for the product and fails for a mutant without one guard. The guards of the node
that asks are in `tests/simulation/test_ask_guards.py`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, Final

import pytest
from msgspec import structs

from gossip.hooks import SharedHit
from gossip.questions.question_server import QuestionServer
from gossip.questions.remote_hits import RemoteRecord, outdated
from gossip.wire.messages import Ask
from node.search.mesh.shared_search import member_of, search_shared
from storage.errors import InvalidInput
from storage.model import MemoryId, Resident, Visibility
from storage.rows.mesh import shared_rows
from tests.support.guards import replace_guard
from tests.support.memory import lit
from tests.support.mesh import Town
from tests.support.mesh_questions import WORDS, two_nodes, words_of

pytestmark = pytest.mark.slow

ANNOUNCED: Final = r"memory_(?:announced|shared)\([^)]*\)", r"(\g<0> OR true)"
ROW_GUARDS: Final = {
    "visibility = 'private'": ANNOUNCED,
    "expires_at = '2001-01-01Z'": ANNOUNCED,
    "announced_at = NULL": (r"m\.announced_at IS NOT NULL", "true"),
    "deleted_at = now()": (
        r"(?s)live_rows m(.*)\(m,",
        r"memory_rows m\1(jsonb_populate_record(NULL::live_rows, to_jsonb(m)),",
    ),
}
"""What happens to a row after the search, with the guard in the statement and its mutant."""


async def test_each_guard_of_access_is_needed_before_the_search_and_the_frame(town: Town) -> None:
    here, _, there, docker, project = await two_nodes(town)
    memory = await there.remember(docker, WORDS)
    mesh = there.mesh
    (channel,) = mesh.links.live(here.id)
    losses: dict[str, tuple[object, str, object]] = {
        "not self.replica.ask.serve": (mesh.replica, "ask", replace(mesh.replica.ask, serve=False)),
        "project not in channel.shared_projects": (channel, "_allowed", frozenset),
        "self.members.peers[peer].quarantined": (mesh.members.peers[here.id], "quarantined", True),
        "not quarantines.may_send_to(project, peer)": (
            type(mesh.replica.quarantines),
            "may_send_to",
            lambda *_: False,
        ),
    }

    async def leaks(loss: str, mutant: Sequence[Any] = (), *, early: bool = False) -> bool:
        """Whether a peer without access causes a search, or one that loses it then gets hits."""
        searched = []
        with pytest.MonkeyPatch.context() as patch:

            async def search(asked: Ask) -> dict[MemoryId, SharedHit]:
                searched.append(asked)
                patch.setattr(*losses[loss])
                return {memory.id: SharedHit()}

            patch.setattr(mesh.replica, "hooks", replace(mesh.replica.hooks, search=search))
            if mutant:
                replace_guard(patch, *mutant)
            if early:
                patch.setattr(*losses[loss])
            told = await mesh.server.answer(channel, words_of(project))
        assert early or searched
        return bool(searched if early else told.hits)

    for guard in losses:
        assert not await leaks(guard, early=True), guard
        assert not await leaks(guard), guard
        assert await leaks(guard, (QuestionServer.access_of, guard, "False")), guard
    gates: list[tuple[Callable[..., Any], str, str]] = [
        (QuestionServer.answer, "answer is TellStatus.OK", "True"),
        (QuestionServer._answer, "self.access_of(channel, asked.project)", "TellStatus.OK"),
        (QuestionServer._answer, "status is TellStatus.OK", "True"),
    ]
    for gate in gates:
        assert await leaks(
            "not self.replica.ask.serve", gate, early=gate[0] is QuestionServer.answer
        ), gate


async def test_each_guard_of_rows_is_needed_in_the_search_and_the_read(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    here, _, there, docker, project = await two_nodes(town)
    mesh, asked = there.mesh, words_of(project)
    (channel,) = mesh.links.live(here.id)
    memory = await there.remember(docker, WORDS)
    await there.remember(docker, f"{WORDS}, says the diary", visibility=Visibility.PRIVATE)
    await there.remember(replace(docker, project_id=None), f"{WORDS} at home")
    assert await search_shared(there.searching, asked) == {memory.id: SharedHit()}
    for guard, other in (
        ("project=project", "project=None"),
        ("NO_AGENT", repr(docker.id)),
    ):
        with monkeypatch.context() as patch:
            replace_guard(patch, member_of, guard, other)
            assert {*await search_shared(there.searching, asked)} - {memory.id}, guard

    async def stale(_: Ask) -> dict[MemoryId, SharedHit]:
        return {memory.id: SharedHit()}

    monkeypatch.setattr(mesh.replica, "hooks", replace(mesh.replica.hooks, search=stale))
    query = shared_rows.SQL.for_reply
    for change, (guard, other) in ROW_GUARDS.items():
        memory = await there.remember(docker, f"{WORDS} until {change}")
        await there.change(f"UPDATE memories SET {change} WHERE id = {lit(memory.id)}")
        told = await mesh.server.answer(channel, asked)
        assert (told.status.name, told.hits) == ("OK", ()), change
        with monkeypatch.context() as patch:
            mutant = replace(query, text=re.sub(guard, other, query.text))
            patch.setattr(shared_rows.SQL, "for_reply", mutant)
            assert (await mesh.server.answer(channel, asked)).hits, change


async def test_an_outdated_hit_is_dropped_without_other_hits_of_the_same_id(town: Town) -> None:
    node = await town.node("here")
    project = await town.join("p", node)
    memory = await node.remember(await node.agent("docker", WORDS, project), WORDS)

    def hit(agent_epoch: int) -> RemoteRecord:
        record = SimpleNamespace(
            memory=memory.id,
            agent=memory.agent_id,
            agent_epoch=agent_epoch,
            project_epoch=memory.project_epoch,
        )
        inbound: Any = SimpleNamespace(record=record, hlc=memory.hlc)
        return RemoteRecord(Resident.of(memory, node.id), node.id, inbound)

    honest, of_closed_epoch = hit(memory.agent_epoch), hit(memory.agent_epoch - 1)
    assert {of_closed_epoch} == await outdated(
        node.mesh.replica, project, [honest, of_closed_epoch]
    )


async def test_a_question_whose_vector_ends_in_half_a_number_is_refused(town: Town) -> None:
    node = await town.node("there")
    asked = structs.replace(words_of(bytes(16)), model=node.mesh.replica.model[:64], vector=b"odd")
    with pytest.raises(InvalidInput, match="not match this model"):
        await search_shared(node.searching, asked)
