"""Memories of end users: what a call sees, in memory and in PostgreSQL, and what follows them."""

from __future__ import annotations

import json
from typing import Any

import numpy as np
import pytest
import trio

from mnemesh.client import BlockingClient, InvalidArgument, MemoryDraft, Refused, without_user
from tests.support.a2a_calls import task
from tests.support.memory_calls import drawn
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

GENERAL = "The shop opens at nine"
ADAS = "Ada is allergic to walnuts"
BOBS = "Bob is allergic to shellfish"


async def remember(edge: Edge, content: str, user: str | None = None, **more: Any) -> Any:
    """Store a memory of a user, or else a general one."""
    body = {"content": content, "user_id": user, "general": user is None, **more}
    answer = await edge.post("/api/memory/remember", body)
    assert answer.status_code == 200, answer.text
    return answer.json()


async def hits(edge: Edge, query: str = "who is allergic, and the shop?", **more: Any) -> Any:
    answer = await edge.post("/api/memory/recall", {"query": query, "limit": 50, **more})
    assert answer.status_code == 200, answer.text
    assert not answer.json()["meta"]["degraded"]
    return answer.json()["results"]


async def found(edge: Edge, **more: Any) -> set[str]:
    return {each["content"] for each in await hits(edge, **more)}


def evict_all(edge: Edge) -> None:
    residency = edge.services.index.residency
    residency.evict([each.id for each in residency.graph.residents()])


@pytest.mark.parametrize("where", ["hot", "cold"])
@pytest.mark.slow
async def test_a_call_sees_its_user_and_the_general_memories(edge: Edge, where: str) -> None:
    for text, user in ((GENERAL, None), (ADAS, "ada"), (BOBS, "bob")):
        await remember(edge, text, user, tags=["all"])
    if where == "cold":
        evict_all(edge)
    cases: list[tuple[dict[str, Any], set[str]]] = [
        ({}, {GENERAL}),
        ({"user_id": "ada"}, {GENERAL, ADAS}),
        ({"user_id": "ada", "include_general": False}, {ADAS}),
        ({"user_id": "Ada"}, {GENERAL}),
        ({"user_id": "ada "}, {GENERAL}),
        ({"all_users": True}, {GENERAL, ADAS, BOBS}),
        ({"all_users": True, "include_general": False}, {ADAS, BOBS}),
    ]
    for given, expected in cases:
        assert await found(edge, **given) == expected, given
        assert await found(edge, **given, filters={"tags": ["all"]}) == expected, given
        assert await found(edge, **given, fast=True) == expected, given
        listed = (await edge.get("/api/memories", params=given)).json()["memories"]
        assert {each["content"] for each in listed} == expected, given
    for given in ({"user_id": "ada"}, {"all_users": True}):
        best, *_ = await hits(edge, "walnuts", **given)
        assert (best["content"], best["user_id"], best["words"]) == (ADAS, "ada", 1.0)


async def test_scores_do_not_depend_on_other_users(edge: Edge) -> None:
    for text in (ADAS, "Ada likes walnuts less than pears", "Ada rides a bike"):
        await remember(edge, text, "ada", who="Ada")

    async def scores() -> list[tuple[str, float]]:
        answer = await hits(edge, "did Rita say that Ada likes walnuts or pears?", user_id="ada")
        return [(each["content"], each["score"]) for each in answer]

    alone = await scores()
    others = [
        {"content": f"walnuts {'and more ' * n}", "user_id": f"u{n}", "who": "Rita"}
        for n in range(50)
    ]
    assert (await edge.post("/api/memory/remember/batch", {"memories": others})).is_success
    assert await scores() == alone


@pytest.mark.slow
async def test_duplicates_sources_and_keys_are_per_user(edge: Edge) -> None:
    turn = {"messages": [{"role": "user", "content": "Hi"}], "sequence": "chat", "position": 0}
    for given in (
        {"content": "I like tea"},
        {"content": "From a file", "source_id": "a.md"},
        {"content": "Once", "idempotency_key": "k"},
        {"chunks": ["One", "Two"]},
        turn,
    ):
        ids = []
        for user in ("ada", "bob", None, "a\\da", "ada"):
            whose = {"user_id": user, "general": user is None}
            answer = (await edge.post("/api/memory/remember", given | whose)).json()
            ids.append(str(answer.get("id") or answer["ids"]))
        assert (len(set(ids)), ids[0]) == (4, ids[-1]), given
    longest = {name: "é" * 200 + name for name in ("who", "scope", "source_type", "source_id")}
    assert (await remember(edge, "Long", "ü" * 128, **longest))["user_id"] == "ü" * 128


async def test_a_user_cannot_change_general_memories(edge: Edge) -> None:
    general = await remember(edge, GENERAL)
    for verb, more in (("modify", {"pinned": True}), ("delete", {}), ("forget", {})):
        given = {"id": general["id"], "user_id": "ada", **more}
        assert (await edge.post(f"/api/memory/{verb}", given)).status_code == 404
    assert await found(edge, user_id="ada") == {GENERAL}


async def test_a_bad_id_is_refused(edge: Edge) -> None:
    cases: list[tuple[dict[str, Any], str]] = [
        ({"user_id": " "}, "user_id must not be empty"),
        ({"user_id": "é" * 129}, "user_id must have at most 256 bytes, not 258"),
        ({"user_id": "a\nb"}, "user_id must not contain control characters"),
        ({"user_id": "a\ud800"}, "user_id must"),
        ({"user_id": 7}, "user_id must be a string, not 7"),
        ({"user_id": "ada", "all_users": True}, "user_id and all_users cannot be combined"),
        ({"include_general": False}, "include_general can be false only with a user_id"),
    ]
    for given, error in cases:
        answer = await edge.post("/api/memory/recall", {"query": "tea", **given})
        assert (answer.status_code, answer.json()["error"][: len(error)]) == (400, error)


async def test_reading_across_users_needs_its_own_permission(edge: Edge) -> None:
    await remember(edge, ADAS, "ada")

    async def status(**claims: Any) -> int:
        made = await edge.post("/api/auth/token", {"scope": "all", **claims})
        if made.is_error:
            return made.status_code
        given = {"all_users": True, "agent_id": "default"}
        return (
            await edge.get("/api/memories", params=given, token=made.json()["token"])
        ).status_code

    assert await status(role="operator") == 403
    assert await status(role="readonly", all_users=True) == 200
    assert await status(role="admin") == 200
    assert await status(role="admin", user_id="ada") == 400


async def test_exports_keep_their_users_and_imports_can_give_one(edge: Edge) -> None:
    for text, user in ((GENERAL, None), (ADAS, "ada"), (BOBS, "bob")):
        await remember(edge, text, user)
    assert (await edge.post("/api/agents", {"name": "new"})).is_success

    async def exported(**given: Any) -> list[dict[str, Any]]:
        text = (await edge.get("/api/memory/export", params=given)).text
        return [json.loads(line) for line in text.splitlines()]

    async def stored(lines: list[dict[str, Any]], **more: Any) -> int:
        body = "\n".join(
            json.dumps(each | {"to_agent": "new", "adopt": True} | more) for each in lines
        )
        headers = {"Content-Type": "application/x-ndjson"}
        answer = await edge.request("POST", "/api/memory/import", content=body, headers=headers)
        return int(answer.json()["stored"])

    assert [each["content"] for each in await exported(all_users=False)] == [GENERAL]
    assert [each["content"] for each in await exported(user_id="ada")] == [ADAS]
    lines = await exported(all_users=True)
    assert await exported() == lines  # an admin's export is complete
    assert [await stored(lines), await stored(lines), await stored(lines, to_user="cy")] == [
        3,
        0,
        1,
    ]
    copies = await exported(agent_id="new", all_users=True)
    assert {(each["content"], each.get("user_id"), each["visibility"]) for each in copies} == {
        (GENERAL, None, "global"),
        (GENERAL, "cy", "private"),
        (ADAS, "ada", "private"),
        (BOBS, "bob", "private"),
    }


async def test_each_user_has_a_graph_beside_the_general_one(edge: Edge) -> None:
    for user, value in (
        (None, "Opens at nine"),
        ("ada", "Ada owes it ten"),
        ("bob", "Bob works there"),
    ):
        claim = {"entity": "Shop", "aspect": "notes", "claim_key": "note", "value": value}
        facts = {"claims": [claim | {"kind": "constraint"}], "apply": True}
        await remember(edge, f"About the Shop: {value}", user, facts=facts)

    async def rules(user: str | None) -> set[str]:
        answer = await edge.post("/api/memory/recall", {"query": "the Shop", "user_id": user})
        return {each["content"] for each in answer.json()["constraints"]}

    assert await rules(None) == {"Opens at nine"}
    assert await rules("ada") == {"Opens at nine", "Ada owes it ten"}
    await remember(
        edge, "Later", facts={"entities": [{"name": "Shop", "description": "d"}], "apply": True}
    )
    given = {"entity": "Shop", "aspect": "notes", "user_id": "ada"}
    shown = await edge.get("/api/knowledge/navigation/attributes", params=given)
    assert "Ada owes it ten" in shown.text


@pytest.mark.slow
async def test_a_map_is_of_one_user(edge: Edge) -> None:
    for text, user in ((GENERAL, None), (ADAS, "ada"), (BOBS, "bob")):
        await remember(edge, text, user)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(edge.services.workers.maps.run)
        for given, count in (({"user_id": "ada"}, 2), ({}, 1)):
            made = await drawn(edge, params=given)
            assert (made["count"], made["total"], BOBS in str(made)) == (count, count, False)
        nursery.cancel_scope.cancel()


async def test_a_client_for_a_user(port: Port) -> None:
    async with port.client() as client:
        ada, bob = client.for_user("ada"), client.for_user("bob", include_general=False)
        with without_user():  # a client for a user keeps her
            async with trio.open_nursery() as nursery:  # the users share one commit
                for each, text in ((client, GENERAL), (ada, ADAS), (bob, BOBS)):
                    nursery.start_soon(each.remember, text)
        vector = np.ones(client.node.dimension if client.node else 0, np.float32)
        for options in ({}, {"fast": True}, {"explain": True}):
            answer = await ada.recall("allergic or shop", **options)
            assert {(x.content, x.user_id) for x in answer.hits} == {(GENERAL, None), (ADAS, "ada")}
        assert [x.user_id for x in (await bob.recall("allergic")).hits] == ["bob"]
        assert BOBS not in repr(await ada.recall(vector=vector, fast=True))
        assert len((await client.list(all_users=True)).memories) == 3
        (own,) = (await client.list(user_id="bob", include_general=False)).memories
        assert (own.user_id, own.visibility) == ("bob", "private")
        await ada.put_item("prefs", "theme", {"dark": True})
        assert [await each.get_item("prefs", "theme") for each in (client, bob)] == [None, None]
        (outcome,) = await ada.remember_batch([MemoryDraft("For Bob", user_id="bob")])
        assert outcome.fault is not None
        with pytest.raises(Refused, match="cannot be called for a user"):
            await ada.api.list_projects()
        with pytest.raises(Refused, match="at most 256 bytes"):
            await client.remember("Lost", user_id="u" * 300)
        for bad in ("", None, 7):
            with pytest.raises(InvalidArgument, match="user_id"):
                client.for_user(bad)  # type: ignore[arg-type]
        with pytest.raises(InvalidArgument, match="bound to one user"):
            await ada.recall("allergic", user_id="bob")

    def blocking() -> list[str]:
        with BlockingClient(f"unix:{port.path}") as whole:
            with whole.for_user("ada", include_general=False) as own:
                listed = own.api.list(type=["fact"]).memories
            assert whole.ping() > 0
            return [each.content for each in listed]

    assert await trio.to_thread.run_sync(blocking) == [ADAS]


async def test_a_watch_gets_what_is_shared_for_its_user(port: Port) -> None:
    edge = port.edge
    assert (await edge.post("/api/projects", {"name": "red"})).is_success
    for name in ("writer", "watcher"):
        agent = {"name": name, "project": "red", "read_policy": "shared", "description": ADAS}
        assert (await edge.post("/api/agents", agent)).is_success
    await edge.services.update_recipients()
    for text, user, visibility in (
        (f"{ADAS}, privately", "ada", None),
        (f"{ADAS}, says Bob", "bob", "global"),
        (ADAS, "ada", "global"),
        (f"{ADAS}, they say", None, None),
    ):
        await remember(edge, text, user, agent_id="writer", visibility=visibility)
    async with port.client("watcher") as client:
        for each, first in ((client.for_user("ada"), ADAS), (client, f"{ADAS}, they say")):
            async with each.watch(after=0) as deliveries:
                assert (await anext(deliveries)).memory.content == first


async def test_an_a2a_task_is_read_again_for_its_user(edge: Edge) -> None:
    made = await task(edge, "remember", {"content": ADAS, "user_id": "äda"})
    body = {"jsonrpc": "2.0", "id": 1, "method": "GetTask", "params": {"id": made["id"]}}
    for user, is_found in (("%C3%A4da", True), ("bob", False), ("", False)):
        headers = {"A2A-Version": "1.0", "Mnemesh-User-Id": user}
        assert (ADAS in (await edge.post("/a2a/jsonrpc", body, headers=headers)).text) == is_found
