"""Agents that move between nodes: one home at every moment, and all members follow the new one."""

from __future__ import annotations

import json
from contextlib import suppress
from datetime import timedelta
from functools import partial
from typing import Any

import pytest
import trio

from erasure import driver, requests
from erasure.requests import EraseRequest
from node.agents.registry import AgentRegistry
from node.memory import agent_moves as moving
from node.memory import modify as modifying
from node.memory.imports.decisions import plan_import
from node.memory.modify import Changes
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember
from storage.errors import Conflict, NotHome
from storage.identity.keyring import KeyStore
from storage.model import AgentId, Scope, ScopeKind, Visibility, selection_of
from storage.user_scope import UserScope
from tests.support.agent_calls import Caller
from tests.support.erasure_nodes import request
from tests.support.memory import lit
from tests.support.mesh import MeshNode, Town, until
from tests.support.mesh_copies import ROSES, WORDS, has_all, has_none
from tests.support.mesh_erasures import closed, erasing
from tests.support.moved_agents import adopted, moved

pytestmark = pytest.mark.slow


def homes(agent_id: AgentId, *nodes: MeshNode) -> list[str]:
    """The nodes that act for an agent."""
    return [each.name for each in nodes if each.services.agents.get(agent_id) is not None]


async def test_an_agent_moves_with_its_memories_and_all_members_follow(town: Town) -> None:
    a, b, c = [await town.node(name) for name in "abc"]
    project = await town.join("p", a, b, c)
    writer = await a.agent("writer", ROSES, project)
    await c.agent("gardener", ROSES, project)
    await a.linked(b, c)
    await b.linked(c)
    first = await a.remember(writer, WORDS)
    second = await a.remember(writer, f"{WORDS} again")
    secret = await a.remember(writer, "the key is below the roses", visibility=Visibility.PRIVATE)
    note = await a.remember(writer, "water them", source_type="note", source_id="notes.md")
    edited = Changes(content="water them at dawn", visibility=Visibility.PRIVATE)
    await modifying.modify(a.context, writer, note.id, edited)
    await until(lambda: has_all(c, first, second), "c has the shared ones")
    assert not await b.has(secret.id)

    lines = await moved(a, writer, b)
    with pytest.raises(NotHome):
        await a.remember(writer, "too late")
    with pytest.raises(NotHome):
        a.services.agents.resolve("writer")
    with pytest.raises(NotHome):
        await a.agent("writer", ROSES, project)
    taken = await adopted(b, lines)
    assert taken == writer
    assert await has_all(b, first, second, secret, note)
    again = Draft("water them", writer.id, project, source_type="note", source_id="notes.md")
    kept = (await remember(b.context, again)).memory
    assert (kept.id, kept.content) == (note.id, "water them at dawn")
    await until(partial(_has_left, a, writer.id), "a does not keep the key")
    assert not await a.has(secret.id)
    assert homes(writer.id, a, b, c) == ["b"]
    assert await has_all(a, first, second)

    await modifying.modify(b.context, writer, first.id, Changes(content=f"{WORDS} no more"))
    await b.forget(writer, second.id)
    for node in (a, c):

        async def follows(node: MeshNode = node) -> bool:
            text = await node.value(f"SELECT content FROM memories WHERE id = {lit(first.id)}")
            return text == f"{WORDS} no more" and not await node.has(second.id)

        await until(follows, f"{node.name} follows the new home")

    for node in (a, c):
        await node.tasks.start(driver.run, node.mesh.replica.erasure)
    scope = Scope(ScopeKind.AGENT, writer.id)
    request = EraseRequest(scope=scope, basis="contract", request_id="r", requester=None)
    await requests.erase(b.mesh.replica.erasure, request)
    for node in (a, b, c):
        await until(partial(has_none, node, first, secret), "erased")


@pytest.mark.parametrize("is_adopted", [False, True])
async def test_what_is_erased_during_a_move_does_not_come_back_from_the_file(
    town: Town, is_adopted: bool
) -> None:
    """With `is_adopted`, the old home erases its list before it hears of the adoption."""
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    private: dict[str, Any] = {"visibility": Visibility.PRIVATE}
    early = await a.remember(await a.services.registry.put("writer"), "of no project", **private)
    writer = await a.agent("writer", ROSES, project)
    of_ann = await a.remember(writer, "Ann has a heart condition", user_id="ann", **private)
    of_bob = await a.remember(writer, "Bob likes tea", user_id="bob", **private)
    listed = await a.remember(writer, "Cy owes money", **private)
    shared = await a.remember(writer, WORDS)
    await until(partial(_is_taken, b, writer.id), "b has the card")
    lines = await moved(a, writer, b)
    if is_adopted:
        await a.stop()
        await adopted(b, lines)
        await b.stop()
        await a.start()

    ids = tuple(sorted([early.id, listed.id, shared.id]))
    user = UserScope.of(Scope(ScopeKind.PROJECT, project), "ann")
    asked = [request(user), request(selection_of(ids), "list", memories=ids)]
    begun = [await requests.erase(a.services.erasure, each) for each in asked]
    if is_adopted:
        await b.start()
    await erasing(a, b)
    for each in begun:
        assert [node_id for node_id, _ in (await closed(a, each.erasure_id)).recipients] == [b.id]
    await adopted(b, lines)
    assert await b.live() == {of_bob.id}
    assert await has_none(b, of_ann, early, listed, shared)


async def test_an_erased_text_of_a_file_stays_out_at_the_new_home(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", ROSES, project)
    source: dict[str, Any] = {"source_type": "file", "source_id": "notes.md#News"}
    sick = await a.remember(writer, "Marta is on sick leave.", **source)
    await until(partial(_is_taken, b, writer.id), "b has the card")
    await erasing(a, b)
    asked = request(selection_of((sick.id,)), memories=(sick.id,))
    await closed(a, (await requests.erase(a.services.erasure, asked)).erasure_id)
    await adopted(b, await moved(a, writer, b))

    drafts = [
        Draft(text, writer.id, project, previous_source_ids=("notes.md",), **source)
        for text in (sick.content, "The roses are in bloom.")
    ]
    assert (await plan_import(b.context, drafts, may_move=False)).withheld == {0}


class Killed(Exception):
    """The process ended here."""


def killed(*_: Any, **__: Any) -> Any:
    raise Killed


STEPS: dict[str, tuple[type | Any, str]] = {
    "refused writes": (KeyStore, "mark_agent_moving"),
    "sent memories": (AgentRegistry, "adopt"),
    "kept the key": (AgentRegistry, "_adopt"),
    "committed": (AgentRegistry, "_publish"),
    "deleted the rest": (moving, "_delete_unshared"),
}
"""What a move had done when its node was killed, and the function that it did not enter."""


async def test_a_move_that_is_killed_at_any_step_ends_in_one_home(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    for node in (a, b):
        await node.agent(f"gardener of {node.name}", ROSES, project)
    for step, (owner, name) in STEPS.items():
        await a.linked(b)
        agent = await a.agent(step, "anything at all", project)
        secret = await a.remember(agent, f"a secret, {step}", visibility=Visibility.PRIVATE)
        lines: list[bytes] = []
        with monkeypatch.context() as patch:
            if name == "mark_agent_moving":
                patch.setattr(owner, name, killed)
            with suppress(Killed):
                lines = await moved(a, agent, b)
                patch.setattr(owner, name, killed)
                await adopted(b, lines)
                await until(partial(_is_taken, a, agent.id), "a has the card")
            for node in (a, b):
                await node.stop()
        for node in (a, b):
            await node.start()
        assert len(homes(agent.id, a, b)) <= 1, step
        assert await has_all(a, secret) or await has_all(b, secret), step

        if not lines:
            lines = await moved(a, agent, b)
        assert await adopted(b, lines) == agent, step
        assert homes(agent.id, a, b) == ["b"], step
        await until(partial(_has_left, a, agent.id), f"a has given everything up, {step}")
        assert await has_none(a, secret), step
        assert await has_all(b, secret), step


async def _has_left(node: MeshNode, agent_id: AgentId) -> bool:
    """Whether neither the key nor a part of it is here."""
    return not [*node.local.keys.folder.glob(f"agents/*{agent_id.hex()}*")]


async def _is_taken(node: MeshNode, agent_id: AgentId) -> bool:
    cards = node.access.current.cards_of(agent_id)
    return any(card.home_node != node.id for card in cards)


async def test_an_agent_of_a_lost_node_is_adopted_by_its_key(town: Town) -> None:
    lost, b, c = [await town.node(name) for name in ("lost", "b", "c")]
    project = await town.join("p", b, lost, c)
    writer = await lost.agent("writer", ROSES, project)
    for node in (b, c):
        await node.agent("gardener", ROSES, project)
    await lost.linked(b, c)
    await b.linked(c)
    shared = await lost.remember(writer, WORDS)
    kept = await lost.remember(writer, f"{WORDS} again")
    secret = await lost.remember(writer, "below the roses", visibility=Visibility.PRIVATE)
    await until(lambda: has_all(b, shared, kept), "b has copies")
    await until(lambda: has_all(c, shared, kept), "c has copies")
    key = lost.local.keys.agent(writer.id)
    assert key is not None
    await lost.stop()

    material = json.dumps({"key": key.private_bytes_raw().hex(), "name": "writer"}).encode()
    taken = await adopted(b, [material])
    assert taken is not None
    assert (taken.id, taken.project_id) == (writer.id, project)
    later = await b.remember(taken, f"{WORDS}, says the new home")
    await until(lambda: has_all(c, later), "c accepts the new home")
    await b.forget(taken, shared.id)
    await until(lambda: has_none(c, shared), "c deletes for the new home")

    await lost.start()
    await until(lambda: _gave_up(lost, writer.id), "the lost node gives the agent up")
    await until(lambda: has_none(lost, shared), "and forgets what was forgotten")
    assert await lost.has(secret.id)
    lines = await moved(lost, writer, b)
    await adopted(b, lines)
    await until(lambda: has_none(lost, secret), "what only the lost node had has moved, too")
    assert await b.has(secret.id)

    await b.projects.revoke("p", lost.id.hex())
    await until(lambda: _is_out(c, lost), "c knows that the lost node is revoked")
    assert await has_all(c, later, kept)
    assert await has_all(b, later, kept)


async def _gave_up(node: MeshNode, agent_id: AgentId) -> bool:
    return homes(agent_id, node) == []


async def _is_out(node: MeshNode, other: MeshNode) -> bool:
    status = await node.value(f"SELECT status FROM members WHERE node_id = {lit(other.id)}")
    return bool(status == "decommissioned")


async def test_a_file_is_for_one_node_and_an_agent_moves_within_its_project(town: Town) -> None:
    a, b, c = [await town.node(name) for name in "abc"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", ROSES, project)
    with pytest.raises(Conflict, match="can only move to another member of p"):
        await moved(a, writer, c)
    assert homes(writer.id, a) == ["a"]
    lines = await moved(a, writer, b)
    with pytest.raises(Conflict, match=f"is moving to node {b.id.hex()}"):
        await adopted(c, lines)
    await b.agent("writer", ROSES, project)
    with pytest.raises(Conflict, match="has this name"):
        await adopted(b, lines)
    assert await adopted(b, lines, name="writer of a") is not None


async def test_a_card_that_arrives_during_the_adoption_does_not_undo_it(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", ROSES, project)
    await until(partial(_is_taken, b, writer.id), "b has the first card")
    lines, keep = await moved(a, writer, b), KeyStore.keep_agent
    async with trio.open_nursery() as nursery:

        def keep_and_follow(keys: KeyStore, key: Any) -> AgentId:
            nursery.start_soon(moving.follow_cards, b.context)
            return keep(keys, key)

        monkeypatch.setattr(KeyStore, "keep_agent", keep_and_follow)
        with suppress(NotHome):
            await adopted(b, lines)
    monkeypatch.setattr(KeyStore, "keep_agent", keep)
    await b.remember(writer, WORDS)

    # The state in which release 0.3 left such an agent.
    await b.services.registry.hand_over(writer.id, a.id, taken=1)
    assert await adopted(b, lines) == writer
    await b.remember(writer, f"{WORDS} again")
    await moved(b, writer, a)
    with pytest.raises(Conflict, match="has since moved again"):
        await adopted(b, lines)


async def test_a_file_that_is_older_than_the_tombstones_must_be_written_again(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    writer = await a.agent("writer", ROSES, await town.join("p", a, b))
    await a.remember(writer, WORDS, visibility=Visibility.PRIVATE)
    lines = await moved(a, writer, b)
    long_ago = b.services.local.wall() - timedelta(days=91)
    with pytest.raises(Conflict, match="older than 90 days"):
        await adopted(b, lines, written_at=long_ago.isoformat())
    assert await b.live() == set()
    await adopted(b, await moved(a, writer, b))
    assert len(await b.live()) == 1


async def test_a_file_with_stamps_of_the_future_changes_nothing(town: Town) -> None:
    """They would put the clock of the new home ahead at its next start."""
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", ROSES, project)
    await a.remember(writer, WORDS, visibility=Visibility.PRIVATE)
    first, line, _ = await moved(a, writer, b)
    changed = json.loads(line)
    changed["memory"]["hlc"] = 2**62
    with pytest.raises(Conflict, match="clock"):
        await adopted(b, [first, json.dumps(changed).encode()])
    assert await b.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0
    assert await adopted(b, [first, line]) is not None


async def test_the_graph_moves_without_what_is_erased_and_leaves_the_old_home(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", ROSES, project)
    ann = Caller(a.services, "writer", "ann")
    claim = {"entity": "The user", "aspect": "health", "claim": "drug", "value": "takes lithium"}
    note = await ann.note("I take lithium", claim)
    await ann("modify", id=note, content="I take lithium daily")
    await ann("delete", id=note)
    await ann.of("bob").change("create_entity", name="Clinic")
    await until(partial(_is_taken, b, writer.id), "b has the card")
    lines = await moved(a, writer, b)
    user = UserScope.of(Scope(ScopeKind.PROJECT, project), "bob")
    begun = await requests.erase(a.services.erasure, request(user))
    await erasing(a, b)
    await closed(a, begun.erasure_id)
    await adopted(b, lines)

    ann = Caller(b.services, "writer", "ann")
    assert await ann.of("bob").names() == []
    await ann("recover", id=note)
    assert await ann.texts() == {"I take lithium daily", "takes lithium"}
    before = await ann.answers()
    await until(partial(_has_left, a, writer.id), "a does not keep the key")
    assert await a.value("SELECT count(*) FROM graphs") == 0

    await adopted(a, await moved(b, writer, a))
    assert await Caller(a.services, "writer", "ann").answers() == before


async def test_a_peer_imports_a_memory_that_was_unshared_before_its_export(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", ROSES, project)
    await b.agent("gardener", ROSES, project)
    await a.linked(b)
    shared = await a.remember(writer, WORDS)
    await until(partial(has_all, b, shared), "b has a copy")
    giver, taker = Caller(a.services, "writer"), Caller(b.services, "gardener")
    while_shared = await giver.export()
    await modifying.modify(a.context, writer, shared.id, Changes(visibility=Visibility.PRIVATE))

    async def is_withdrawn() -> bool:
        return shared.id not in await b.live()

    await until(is_withdrawn, "b has deleted its copy")
    assert (await taker.take(while_shared))["refused"] == 1
    assert (await taker.take(await giver.export()))["stored"] == 1
