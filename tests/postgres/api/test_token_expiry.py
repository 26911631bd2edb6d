"""`status` warns before a token that is in use expires, and about no other token."""

from __future__ import annotations

import re
from datetime import timedelta

import pytest

from node.access import tokens
from node.monitoring.token_expiry import MAX_NAMED_TOKENS
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.slow


async def issue(edge: Edge, days: float = 7, **fields) -> dict[str, str]:
    body = {"role": "agent", "scope": "all", "label": "desk", "ttlSeconds": int(days * 86_400)}
    answer = await edge.post("/api/auth/token", body | fields)
    return answer.raise_for_status().json()


async def use(edge: Edge, issued: dict[str, str], *, stores: bool = True) -> None:
    (await edge.get("/api/auth/whoami", token=issued["token"])).raise_for_status()
    if stores:
        await edge.authority.uses.store(edge.services.db)


def pass_days(edge: Edge, days: float) -> None:
    edge.world.now[0] += timedelta(days=days)


async def warnings(edge: Edge, token: str | None = None) -> list[dict[str, str]]:
    status = (await edge.get("/api/status", token=token)).json()
    return [each for each in status["warnings"] if each["code"] == "token_expiring"]


async def named(edge: Edge) -> list[str]:
    return re.findall(r"tok_\w+", " ".join(each["text"] for each in await warnings(edge)))


@pytest.mark.parametrize(("life", "notice"), [(2, 1), (7, 3), (90, 9), (365, 36.5)])
async def test_the_warning_begins_in_time_and_ends_with_the_token(edge: Edge, life, notice) -> None:
    issued = await issue(edge, life)
    pass_days(edge, life - notice - 0.1)
    await use(edge, issued)
    assert await named(edge) == []
    pass_days(edge, 0.2)
    assert await named(edge) == [issued["id"]]
    pass_days(edge, notice)
    assert await named(edge) == []


async def test_the_warning_has_the_remedy_and_shows_only_admins_the_label(edge: Edge) -> None:
    issued = await issue(edge)
    pass_days(edge, 6)
    await use(edge, issued, stores=False)
    (warning,) = await warnings(edge)
    assert "(desk) is in use, and expires on 2026-08-08 at 12:00 UTC" in warning["text"]
    assert f"`mnemesh token revoke {issued['id']}`" in warning["todo"]
    (for_operator,) = await warnings(edge, edge.token("operator"))
    assert for_operator["text"] == warning["text"].replace(" (desk)", "")


async def test_unused_abandoned_revoked_and_short_lived_tokens_are_left_out(edge: Edge) -> None:
    await use(edge, await issue(edge, 40, label="abandoned"))
    pass_days(edge, 33)
    await issue(edge, label="unused")
    revoked = await issue(edge, label="revoked")
    wanted = await issue(edge)
    pass_days(edge, 6)
    short_lived = await issue(edge, 1, label="short-lived")
    for each in (revoked, wanted, short_lived):
        await use(edge, each)
    await edge.request("DELETE", f"/api/auth/tokens/{revoked['id']}")
    pass_days(edge, 0.9)
    assert await named(edge) == [wanted["id"]]


@pytest.mark.parametrize("stores", [True, False])
async def test_a_new_secret_ends_the_warning(edge: Edge, monkeypatch, stores: bool) -> None:
    monkeypatch.setattr(tokens, "CHECK_INTERVAL_S", 0)
    issued = await issue(edge)
    pass_days(edge, 6)
    await use(edge, issued, stores=stores)
    assert await named(edge) == [issued["id"]]
    edge.services.workspace.auth_secret.unlink()
    assert await named(edge) == []


async def test_erasing_its_agent_ends_the_warning(edge: Edge) -> None:
    await edge.world.agent("bob")
    issued = await issue(edge, scope={"agent": "bob"})
    await use(edge, issued)
    pass_days(edge, 6)
    assert await named(edge) == [issued["id"]]
    erased = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": "bob"}})
    erased.raise_for_status()
    assert await named(edge) == []


async def test_a_replaced_token_is_named_only_if_a_client_still_sends_it(edge: Edge) -> None:
    old = await issue(edge)
    pass_days(edge, 6)
    await use(edge, old)
    new = await issue(edge)
    assert await named(edge) == []
    for sent, is_named in [(old, True), (new, False), (old, True), (new, True)]:
        pass_days(edge, 0.1)
        await use(edge, sent)
        assert await named(edge) == ([old["id"]] if is_named else [])


async def test_tokens_for_other_clients_or_for_a_moment_replace_nothing(edge: Edge) -> None:
    await edge.world.agent("bob")
    old = await issue(edge)
    await use(edge, old)
    pass_days(edge, 0.1)
    await issue(edge)  # it expires almost as soon
    pass_days(edge, 6.5)
    await issue(edge, label="laptop")
    await issue(edge, role="readonly")
    await issue(edge, scope={"agent": "bob"})
    await issue(edge, user_id="ann")
    await issue(edge, 1)
    assert await named(edge) == [old["id"]]


async def test_calls_on_an_old_connection_count_as_use(port: Port) -> None:
    edge = port.edge
    await edge.world.agent("bob")
    issued = await issue(edge, 90, scope={"agent": "bob"})
    async with port.client(token=issued["token"]) as client:
        await client.recall("kettle")
        pass_days(edge, 89)
        await client.recall("kettle")
    assert await named(edge) == [issued["id"]]


async def test_of_many_tokens_the_earliest_are_named(edge: Edge) -> None:
    ids = []
    for _ in range(MAX_NAMED_TOKENS + 2):
        issued = await issue(edge)
        await use(edge, issued)
        ids.append(issued["id"])
        pass_days(edge, 0.01)
    pass_days(edge, 6)
    assert await named(edge) == ids[:MAX_NAMED_TOKENS]
    assert f"{len(ids)} tokens" in (await warnings(edge))[-1]["text"]
