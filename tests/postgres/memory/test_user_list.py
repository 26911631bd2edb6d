"""The list of an agent's users, its totals, and the lists that the web page builds on."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.commands import run
from tests.support.services import Edge, edge, served
from tests.support.sessions import append
from tests.support.user_erasures import erase, node, ok, remember

__all__ = ["edge", "node", "served"]

pytestmark = pytest.mark.slow

ODD = "Zoë 100%_<b>"


async def read(edge: Edge, path: str, **query: Any) -> Any:
    answer = await edge.get(path, params={"agent_id": "support"} | query)
    assert answer.is_success, answer.text
    return answer.json()


async def listed(edge: Edge, **query: Any) -> list[tuple[str, int, int]]:
    users = (await read(edge, "/api/users", **query))["users"]
    return [(each["user_id"], each["memories"], each["sessions"]) for each in users]


async def populate(edge: Edge) -> None:
    await remember(edge, None, "The shop opens at nine")
    await remember(edge, "eve", "Eve asked for a quote", agent_id="sales")
    await remember(edge, "ann", "Ann likes green TEA", created_at="2020-03-01")
    await remember(edge, "ann", "Ann has a teapot", created_at="2020-01-01")
    for user in ("bob", ODD):  # at the same time, which a cursor must survive
        await remember(edge, user, "Größe 42", created_at="2020-02-01")
    await append(edge, "chat", "Hello", "Good morning", agent_id="support", user_id="cy")
    await ok(edge, "/api/sessions/start", {"session": "s", "agent_id": "support", "user_id": "di"})


async def test_users_are_listed_by_activity_with_their_counts(node: Edge) -> None:
    assert await read(node, "/api/users") == {"users": [], "total": 0, "limit": 50}
    await populate(node)
    found = await listed(node)
    assert sorted(found[:2]) == [("cy", 2, 1), ("di", 0, 1)]
    assert found[2] == ("ann", 2, 0)
    assert sorted(found[3:]) == [(ODD, 1, 0), ("bob", 1, 0)]
    assert await listed(node, agent_id="sales") == [("eve", 1, 0)]
    for part in ("ZOË", "%", "_"):
        assert await listed(node, contains=part) == [(ODD, 1, 0)]

    pages = [await read(node, "/api/users", limit=1)]
    while "nextCursor" in pages[-1]:
        pages.append(await read(node, "/api/users", limit=1, cursor=pages[-1]["nextCursor"]))
    assert [page["users"][0]["user_id"] for page in pages] == [each[0] for each in found]
    assert {page["total"] for page in pages} == {5}
    assert pages[2]["users"][0]["active_at"].startswith("2020-03-01")
    assert (await node.get("/api/users", params={"cursor": "ann"})).status_code == 400


async def test_users_without_readable_data_are_not_listed(node: Edge) -> None:
    await populate(node)
    gone = await remember(node, "fay", "Fay moved")
    await ok(node, "/api/memory/forget", {"id": gone, "agent_id": "support", "user_id": "fay"})
    await ok(node, "/api/users/restrict", {"agent_id": "support", "user_id": "cy"})
    await erase(node, user_id="ann")
    assert {each[0] for each in await listed(node)} == {"di", "bob", ODD}


async def test_a_token_lists_users_only_with_all_users_and_only_of_its_agent(node: Edge) -> None:
    async def status(agent: str, **more: Any) -> int:
        given = {"role": "agent", "scope": {"agent": "support"}} | more
        token = (await ok(node, "/api/auth/token", given))["token"]
        answer = await node.get("/api/users", params={"agent_id": agent}, token=token)
        return answer.status_code

    assert await status("support", all_users=True) == 200
    assert await status("sales", all_users=True) == 403
    assert await status("support") == await status("support", user_id="ann") == 403


async def test_totals_and_searches_agree_with_the_lists(node: Edge) -> None:
    await populate(node)
    for whose, counts in (
        ({}, (1, 0)),
        ({"all_users": True}, (7, 2)),
        ({"user_id": "cy"}, (3, 1)),
        ({"user_id": "nobody"}, (1, 0)),
    ):
        totals = await read(node, "/api/totals", **whose)
        memories = (await read(node, "/api/memories", **whose))["memories"]
        sessions = (await read(node, "/api/sessions", **whose))["sessions"]
        assert (totals["memories"], totals["sessions"]) == (len(memories), len(sessions)) == counts
    for text, count in (("tea", 2), (" tea  ANN likes", 1), ("GRÖßE", 2), ("%", 0), ("", 7)):
        found = await read(node, "/api/memories", all_users=True, contains=text)
        assert len(found["memories"]) == count, text


async def test_the_command_lists_users_page_by_page(node: Edge, served: Edge) -> None:
    await populate(node)
    command = ("user", "list", "--agent", "support")
    first = (await run(served, *command, "--limit", "4")).output
    assert "4 of 5 users" in first
    assert "1 of 5 users" in (await run(served, *command, "--cursor", first.split()[-1])).output
    found = (await run(served, *command, "ANN")).output
    assert found.strip().splitlines()[-1].split()[:3] == ["ann", "2", "0"]


async def test_an_emptied_session_is_neither_listed_nor_counted(node: Edge) -> None:
    whose = {"agent_id": "support", "user_id": "cy"}
    turns = await append(node, "chat", "Hello", "Welcome", **whose)
    await remember(node, "cy", "Cy likes tea")
    await ok(node, "/api/memory/forget", whose | {"ids": turns["ids"]})
    assert (await read(node, "/api/sessions", **whose))["sessions"] == []
    assert (await read(node, "/api/totals", **whose))["sessions"] == 0
    assert await listed(node) == [("cy", 1, 0)]


async def test_speakers_are_found_in_any_case_among_what_the_caller_reads(node: Edge) -> None:
    for user, who in (("ann", "McDonald"), ("ann", "Zoë"), ("ann", "Bo"), ("cy", "MCDONALD")):
        said = {"agent_id": "support", "user_id": user, "who": who, "content": f"{who} likes tea"}
        await ok(node, "/api/memory/remember", said)
    found = await read(node, "/api/speakers", user_id="ann", who="mcdonald, ZOË")
    assert found["speakers"] == ["McDonald", "Zoë"]
    found = await read(node, "/api/speakers", all_users=True, who="mcdonald")
    assert {*found["speakers"]} == {"McDonald", "MCDONALD"}
