"""A step without a scope covers the user wherever she is, and claims only what it has read."""

from __future__ import annotations

import io
import zipfile
from dataclasses import replace
from typing import Any

import pytest

from erasure import driver
from erasure.erasure_context import HoldInForce
from gossip.drivers.deletions.officer_exchange import NotAnswered
from node.api.user_owners import AmbiguousUser
from node.privacy import asks
from node.privacy.members import Officer
from node.privacy.operations import collection
from storage.errors import Conflict, MnemeshError
from tests.support.mesh import FAST, MeshNode, Town, until
from tests.support.officer_calls import allow, call, note

pytestmark = pytest.mark.slow

CARA = {"user_id": "cara"}


async def two_nodes(town: Town) -> tuple[MeshNode, MeshNode]:
    """`clerk` and `docker` are in the project `team`, whose key the first has; `default` is not."""
    nodes = [await town.node(x, settings=replace(FAST, name=x)) for x in ("first", "second")]
    first, second = nodes
    project = await town.join("team", first, second)
    for node, agent in zip(nodes, ("clerk", "docker"), strict=True):
        await node.tasks.start(driver.run, node.services.erasure)
        await node.agent(agent, "ships", project)
    await first.agent("default", "ships", None)
    await until_read(first)
    return first, second


async def until_read(first: MeshNode) -> None:
    async def answers() -> bool:
        is_named = "second" in map(first.mesh.links.roster.name_of, first.mesh.members.peers)
        return is_named and not (await call(first, "locate_user", **CARA))["unread"]

    await until(answers, "an answer of the second node")


async def restart(second: MeshNode, first: MeshNode) -> None:
    await second.start()
    await second.tasks.start(driver.run, second.services.erasure)
    allow(second, first)
    await until_read(first)


async def rows(*nodes: MeshNode) -> list[int]:
    return [await x.value("SELECT count(*) FROM memories WHERE user_id = 'cara'") for x in nodes]


async def register(node: MeshNode, basis: str) -> dict[str, Any]:
    added = await call(node, "add_request", reference="4711", basis=basis, identity_checked=True)
    return {"subject_request": added["request"]}


async def state(node: MeshNode) -> tuple[str, list[tuple[str, list[str]]]]:
    """The next and the open steps of the first request."""
    shown = await call(node, "get_request", id=1)
    return shown["next_step"], [(each["step"], each["nodes"]) for each in shown["open_steps"]]


async def letter(node: MeshNode) -> str:
    return " ".join((await call(node, "request_letter", id=1)).decode().split())


async def test_the_project_that_has_the_id_on_a_member_is_the_default(town: Town) -> None:
    first, second = await two_nodes(town)
    allow(second, first)
    await note(second, "docker", "Takes lithium")
    assert (await call(first, "report_user", **CARA))["other_nodes"] == ["second"]
    assert b"lithium" in await call(first, "collect_user", **CARA)
    await call(first, "restrict_user", **CARA)
    with pytest.raises(MnemeshError, match="restricted"):
        await note(second, "docker", "more")
    done = await call(first, "erase_user", **CARA)
    assert (done["covers"], done["complete"]) == (["the project team"], True)
    assert await rows(second) == [0]


async def test_unrelated_owners_need_a_choice_and_all_agents_cover_every_node(town: Town) -> None:
    first, second = await two_nodes(town)
    await note(first, "default", "Likes tea")
    await note(second, "docker", "Takes lithium")
    for name in ("erase_user", "collect_user", "restrict_user", "report_user"):
        with pytest.raises(AmbiguousUser) as refused:
            await call(first, name, **CARA)
        choices = [(each.kind, each.key, each.nodes) for each in refused.value.choices]
        assert choices == [("agent", "default", ["first"]), ("project", "team", ["second"])]
    assert await rows(first, second) == [1, 1]
    done = await call(first, "erase_user", all_agents=True, **CARA)
    assert (done["covers"], done["complete"]) == (["the project team", "the agent default"], True)
    assert await rows(first, second) == [0, 0]


async def test_a_member_that_is_down_erases_its_part_by_default_when_it_returns(town: Town) -> None:
    first, second = await two_nodes(town)
    await note(second, "docker", "Takes lithium")
    await second.stop()
    assert (await call(first, "locate_user", **CARA))["default"]["name"] == "team"
    assert (await call(first, "report_user", **CARA))["unread"] == ["second"]
    await call(first, "erase_user", **CARA, **await register(first, "gdpr-17-1-b"))
    assert await state(first) == ("await_erasure", [("await_erasure", ["second"])])
    await call(first, "change_request", id=1, decision="granted")
    assert "found nothing" not in await letter(first)
    await restart(second, first)

    async def is_done() -> bool:
        return await state(first) == ("send", [])

    await until(is_done, "the receipt")
    assert await rows(second) == [0]


async def test_a_node_without_the_key_erases_the_user_of_its_own_agent(town: Town) -> None:
    _, second = await two_nodes(town)
    await note(second, "docker", "Takes lithium")
    assert (await call(second, "erase_user", **CARA))["covers"] == ["the agent docker"]


async def test_an_agent_of_another_node_outside_the_project_has_its_name(town: Town) -> None:
    first, second = await two_nodes(town)
    allow(second, first)
    await second.agent("diary", "ships", None)
    await note(second, "diary", "Takes lithium")
    assert b"lithium" in await call(first, "collect_user", **CARA)
    with pytest.raises(MnemeshError, match=r"of the agent diary, .* Make this call on second"):
        await call(first, "erase_user", **CARA)
    (left,) = (await call(first, "erase_user", project="team", **CARA))["leftovers"]
    assert left["agent"] == "diary"


@pytest.mark.parametrize("scope", [{"project": "team"}, {"all_agents": True}])
async def test_a_user_who_is_held_on_one_node_is_erased_on_none(town: Town, scope) -> None:
    first, second = await two_nodes(town)
    for node, agent in ((first, "clerk"), (first, "default"), (second, "docker")):
        await note(node, agent, f"Wrote to {agent}")
    await call(second, "hold_user", agent_id="docker", ground="law", **CARA)
    planned = await call(first, "erase_user", dry_run=True, **scope, **CARA)
    assert "a legal hold covers this user on second" in planned["plan"]["refusal"]
    with pytest.raises(HoldInForce):
        await call(first, "erase_user", **scope, **CARA)
    assert (await call(first, "list_erasures"))["erasures"] == []


async def test_no_data_is_not_the_answer_while_a_node_is_unread(town: Town) -> None:
    first, second = await two_nodes(town)
    await note(second, "docker", "Takes lithium")
    await second.stop()
    request = await register(first, "gdpr-15")
    no_data = {"id": 1, "decision": "refused", "refusal_ground": "no-data"}
    for recorded in ({}, request):
        await call(first, "collect_user", user_id="nobody", **recorded)
        with pytest.raises(Conflict, match="there may be some on second"):
            await call(first, "change_request", **no_data)
    await restart(second, first)
    await call(first, "collect_user", user_id="nobody", **request)
    await call(first, "change_request", **no_data)
    assert "we hold no data about you" in await letter(first)


async def test_a_complete_export_clears_the_gap_of_a_mistyped_id(town: Town) -> None:
    first, second = await two_nodes(town)
    await note(second, "docker", "Takes lithium")
    await second.stop()
    request = await register(first, "gdpr-15")
    assert await state(first) == ("export", [])
    await call(first, "collect_user", user_id="carra", all_agents=True, **request)
    await call(first, "change_request", id=1, decision="granted")
    assert await state(first) == ("export_again", [("export_again", ["second"])])
    (listed,) = (await call(first, "list_requests", answered=True))["requests"]
    assert listed["next_step"] == "export_again"
    assert "The copy is incomplete" in await letter(first)
    await restart(second, first)
    await call(first, "collect_user", **CARA, **request)
    assert await state(first) == ("send", [])
    assert "incomplete" not in await letter(first)


async def test_an_export_of_one_id_does_not_clear_the_gap_of_another(town: Town) -> None:
    first, second = await two_nodes(town)
    for user_id in ("cara", "c.lund"):
        await note(first, "clerk", "Likes tea", user_id=user_id)
    await second.stop()
    request = await register(first, "gdpr-15")
    await call(first, "collect_user", user_id="c.lund", **request)
    await restart(second, first)
    await call(first, "collect_user", **CARA, **request)
    assert (await state(first))[0] == "export_again"


async def test_a_member_that_allows_no_export_is_unread_only_if_it_has_the_id(town: Town) -> None:
    first, second = await two_nodes(town)
    await note(first, "clerk", "Likes tea")
    request = await register(first, "gdpr-15")
    await call(first, "collect_user", **CARA, **request)
    assert await state(first) == ("answer", [])
    await note(second, "docker", "Takes lithium")
    await call(first, "collect_user", **CARA, **request)
    assert (await state(first))[0] == "export_again"


async def test_a_copy_counts_only_the_texts_that_it_has(town: Town, monkeypatch) -> None:
    first, second = await two_nodes(town)
    allow(second, first)
    for number in range(4):
        await note(second, "docker", f"Parcel {number}")
    monkeypatch.setattr(collection, "MAX_FETCHED", 2)
    request = Officer.request
    reads = []

    async def fail_midway(self: Officer, member: bytes, ask: asks.Ask, kind: Any) -> Any:
        if isinstance(ask, asks.ReadTexts):
            reads.append(ask)
        if len(reads) > 1:
            raise NotAnswered("it cannot be reached")
        return await request(self, member, ask, kind)

    monkeypatch.setattr(Officer, "request", fail_midway)
    with zipfile.ZipFile(io.BytesIO(await call(first, "copy_user", **CARA))) as file:
        assert file.read("your-data.html").decode().count(">Parcel ") == 2
        assert file.comment.decode().startswith("2 texts\nThe node second was not read")


@pytest.mark.parametrize("is_allowed", [True, False])
@pytest.mark.parametrize("home", ["first", "second"])
async def test_a_claim_goes_with_its_source_on_every_node(town: Town, home, is_allowed) -> None:
    nodes = first, second = await two_nodes(town)
    if is_allowed:
        allow(second, first)
    node, agent = (first, "clerk") if home == "first" else (second, "docker")
    claim = {"entity": "Turku", "aspect": "people", "claim_key": "guest", "value": "Marta's ships"}
    said = {"content": "Marta sells ships", "facts": {"claims": [claim], "apply": True}}
    source = (await call(node, "remember", agent_id=agent, visibility="global", **said))["id"]
    await until(lambda: first.has(bytes.fromhex(source.replace("-", ""))), "the copy")
    matches = (await call(node, "search_subject", words=["Marta"]))["memories"]
    assert [each["goes_with"] for each in matches if each["id"] != source] == [[source]]
    begun = await call(first, "erase_selection", memories=[source])

    async def is_confirmed() -> bool:
        return bool((await call(first, "get_erasure", id=begun["erasure_id"]))["confirmed"])

    await until(is_confirmed, "the receipt")

    async def is_gone() -> bool:
        count = "SELECT count(*) FROM memories WHERE content LIKE '%Marta%'"
        return [await each.value(count) for each in nodes] == [0, 0]

    await until(is_gone, "the deletion of the claim and its copy")
