"""What a node without the key reaches at members that allow it: only the projects they share."""

from __future__ import annotations

import io
import json
import zipfile
from typing import Any

import pytest

from gossip.drivers.deletions.officer_exchange import NotAnswered
from node.privacy import asks
from node.privacy.members import Officer
from node.privacy.operations import collection, desk
from storage.errors import MnemeshError
from storage.model import Scope, ScopeKind
from storage.rows.privacy import data_subjects
from storage.rows.privacy.personal_texts import TextFilter
from storage.users import is_user_record
from tests.support.mesh import MeshNode, Town, until
from tests.support.officer_calls import allow, call, note

pytestmark = pytest.mark.slow

SHIPS = "ships harbour crane"


def missed(answer: dict[str, Any]) -> list[str]:
    return [each["node_id"] for each in answer["nodes"] if not each["reached"]]


async def three_nodes(town: Town) -> list[MeshNode]:
    """The port allows the office. It also has a project with the ferry alone, which does not."""
    nodes = office, port, ferry = [await town.node(name) for name in ("office", "port", "ferry")]
    allow(port, office)
    project = await town.join("p", port, office, ferry)
    await office.linked(port, ferry)
    for node, name in zip(nodes, ("clerk", "docker", "sailor"), strict=True):
        await node.agent(name, SHIPS, project)
    await port.agent("singer", SHIPS, await town.join("choir", port, ferry))
    return nodes


async def test_an_export_has_each_text_once_and_nothing_of_other_people_or_projects(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(desk, "MAX_ENTRIES", 2)
    monkeypatch.setattr(collection, "MAX_FETCHED", 2)
    monkeypatch.setattr(asks, "ANSWER_BYTES", 100)
    office, port, ferry = await three_nodes(town)
    await note(office, "clerk", "first")
    shared = await note(port, "docker", f"second {SHIPS}", visibility="global")
    edited = await note(port, "docker", "third <script>")
    await call(port, "modify", id=edited, agent_id="docker", user_id="cara", content="fourth")
    await call(
        port, "delete", id=await note(port, "docker", "fifth"), agent_id="docker", user_id="cara"
    )
    await note(port, "docker", "of Ben", user_id="ben")
    await note(port, "singer", "of the choir")
    await note(ferry, "sailor", "of the ferry")
    await until(lambda: office.has(bytes.fromhex(shared.replace("-", ""))), "the copy")
    request = await call(office, "add_request", reference="4711", basis="gdpr-15")
    whose = {"user_id": "cara", "subject_request": request["request"]}

    with zipfile.ZipFile(
        io.BytesIO(await call(office, "copy_user", all_agents=True, **whose))
    ) as file:
        page, lines = (file.read(f"your-data.{kind}").decode() for kind in ("html", "jsonl"))
        count, *reasons = file.comment.decode().splitlines()
    said = ["first", "second", "fourth", "third &lt;script&gt;", "fifth"]
    assert [page.count(f">{each}") for each in said] == [1] * 5
    assert sorted(said, key=lambda each: page.index(f">{each}")) == said
    assert (count, len(reasons)) == ("4 texts", 2)
    assert "only partly read, because it also has users" in "".join(reasons)
    assert [
        each for each in ("of Ben", "of the choir", "of the ferry") if each in page + lines
    ] == []
    parsed = [*map(json.loads, lines.splitlines())]
    assert [each["content"][:6] for each in parsed if "content" in each] == [
        "first",
        "second",
        "fourth",
    ]
    own = [
        json.loads(each)
        for each in (
            await call(port, "export_user_records", user_id="cara", project="p")
        ).splitlines()
    ]
    records = [each for each in parsed if is_user_record(each)]  # which an import passes over
    assert len(records) == len(parsed) - 3
    assert [each["fields"].get("stored_on") for each in records].count(port.id.hex()) == len(own)

    async def missing() -> int:
        return len((await call(office, "get_request", id=1)).get("missing_nodes", ()))

    assert await missing() == 2
    allow(ferry, office)  # the link stays as it is
    of_project = await call(office, "collect_user", project="p", **whose)
    assert (b"of the ferry" in of_project, b'"record":"node"' in of_project) == (True, False)
    assert await missing() == 2  # one project does not make up for all agents
    await call(office, "collect_user", all_agents=True, **whose)
    assert await missing() == 1  # the port's choir has users


async def page_of(node: MeshNode, name: str, **fields: Any) -> tuple[str, str]:
    """The page and the lines of a copy."""
    with zipfile.ZipFile(io.BytesIO(await call(node, name, **fields))) as file:
        return file.read("your-data.html").decode(), file.read("your-data.jsonl").decode()


async def test_conversations_with_the_same_key_stay_apart_and_items_have_their_key(
    town: Town,
) -> None:
    office = await town.node("office")
    for agent in ("clerk", "porter"):
        await office.agent(agent, SHIPS, None)
    for number, agent in enumerate(("clerk", "porter", "clerk")):
        said = [{"role": "user", "content": f"turn {number}"}]
        await call(
            office, "append_turns", agent_id=agent, user_id="cara", session="1", messages=said
        )
    item = {"namespace": ["seats"], "key": "usual", "value": {"side": "window", "row": 3}}
    await call(office, "put_items", agent_id="clerk", user_id="cara", items=[item])
    page, _ = await page_of(office, "copy_user", user_id="cara", all_agents=True)
    assert page.count("<h3>Conversation of") == 2
    assert sorted("012", key=lambda each: page.index(f"turn {each}")) == ["0", "2", "1"]
    assert ("<bdi>usual</bdi>" in page, "side: window" in page) == (True, True)


async def test_a_copy_of_matches_has_unreviewed_details_only_if_they_name_the_person(
    town: Town,
) -> None:
    office = await town.node("office")
    await office.agent("clerk", SHIPS, None)
    details = {"caller": "CARA LUND", "card": "Ben's 4111", "phone": "030/12345678"}
    whose = {"agent_id": "clerk", "user_id": "ben"}
    edited = await note(
        office, "clerk", "Ben is ill", user_id="ben", metadata=details, tags=["vip"]
    )
    for text in ("Cara Lund is late", "The ferry is late"):
        await call(office, "modify", id=edited, content=text, **whose)
    words = ["Cara Lund", "+49 30 1234 5678"]
    for copy in await page_of(office, "copy_matches", memories=[edited], words=words):
        shown = ("The ferry is late", "Cara Lund is late", "CARA LUND", "030/12345678")
        assert [each for each in shown if each not in copy] == []
        assert [each for each in ("Ben", "vip") if each in copy] == []


async def test_a_restriction_for_all_agents_covers_all_that_the_nodes_share(town: Town) -> None:
    office, port, _ = await three_nodes(town)
    await office.agent("porter", SHIPS, None)
    await port.agent("pilot", SHIPS, None)
    agents = [(office, "clerk"), (office, "porter"), (port, "docker"), (port, "pilot")]
    for node, agent in [*agents, (port, "singer")]:
        await note(node, agent, f"of the {agent}")
    whose = {"user_id": "cara", "all_agents": True}

    done = await call(office, "restrict_user", **whose)
    (of_port,) = (each for each in done["nodes"] if each["node_id"] == port.id.hex())
    assert (done["changed"], of_port["changed"], of_port["reached"]) == (2, 2, False)
    for node, agent in agents:
        with pytest.raises(MnemeshError, match="restricted"):
            await note(node, agent, "more")
    await note(port, "singer", "more")

    await call(office, "unrestrict_user", **whose)
    for node, agent in agents:
        await note(node, agent, "more")
        assert (await call(node, "list_restricted"))["memories"] == []


async def test_a_list_with_a_copy_can_be_restricted_again_and_held(town: Town) -> None:
    office, port, _ = await three_nodes(town)
    shared = await note(port, "docker", f"a claim about {SHIPS}", visibility="global")
    memory_id = bytes.fromhex(shared.replace("-", ""))
    await until(lambda: office.has(memory_id), "the copy")

    async def is_gone() -> bool:
        return not await office.services.db.read(data_subjects.homes, [memory_id])

    for _ in range(2):
        done = await call(office, "restrict", memories=[shared])
        assert (done["restriction"], [each["changed"] for each in done["nodes"]]) == (1, [1])
        await until(is_gone, "the deletion of the copy")
    await call(office, "place_hold", memories=[shared], ground="law")
    assert len((await call(port, "list_holds"))["holds"]) == 1


async def test_a_member_refuses_what_is_not_one_persons_or_not_shared(town: Town) -> None:
    office, port, _ = await three_nodes(town)
    secret = await note(port, "singer", "of the choir")
    choir = Scope(ScopeKind.PROJECT, port.services.access.current.find("choir").project_id)
    officer = Officer(office.mesh, bytes(32), None)
    by_id = TextFilter(ids=[bytes.fromhex(secret.replace("-", ""))])
    assert (await officer.request(port.id, asks.ReadTexts(by_id), asks.Texts)).texts == []
    records = asks.ExportRecords(TextFilter("cara", choir), 0)
    assert (await officer.request(port.id, records, asks.Lines)).data == b""
    with pytest.raises(NotAnswered):
        await officer.request(port.id, asks.ListTexts(TextFilter(), b""), asks.Entries)
    elsewhere = [{"node_id": port.id.hex(), "memories": [secret]}]
    done = await call(office, "restrict", elsewhere=elsewhere)
    assert [(each["state"], each["changed"]) for each in done["nodes"]] == [("partial", 0)]
    assert (await call(port, "list_restricted"))["memories"] == []


async def test_a_hold_of_others_memories_is_repeated_and_released_from_here(town: Town) -> None:
    office, port, ferry = nodes = await three_nodes(town)
    claim, fee = await note(port, "docker", "a claim"), await note(ferry, "sailor", "a fee")
    elsewhere = [
        {"node_id": port.id.hex(), "memories": [claim]},
        {"node_id": ferry.id.hex(), "memories": [fee]},
    ]
    own = await call(port, "place_hold", memories=[claim], ground="other")

    async def holds() -> list[int]:
        listed = [(await call(node, "list_holds"))["holds"] for node in nodes]
        return [sum(each["ground"] == "law" for each in of_node) for of_node in listed]

    placed = await call(office, "place_hold", elsewhere=elsewhere, ground="law")
    assert (missed(placed), await holds()) == ([ferry.id.hex()], [1, 1, 0])
    allow(ferry, office)
    again = await call(
        office, "place_hold", elsewhere=elsewhere, ground="law", repeats=placed["hold"]
    )
    assert (missed(again), await holds()) == ([], [1, 1, 1])
    forgotten = await call(ferry, "forget", id=fee, agent_id="sailor", user_id="cara")
    assert forgotten["held"] == [fee]
    assert missed(await call(office, "release_hold", id=placed["hold"])) == []
    assert await holds() == [0, 0, 0]
    assert (await call(port, "list_holds"))["holds"][0]["hold"] == own["hold"]


async def test_a_restriction_has_one_time_on_all_nodes(town: Town) -> None:
    office, port, _ = await three_nodes(town)
    here, there = await note(office, "clerk", "a claim"), await note(port, "docker", "a fee")
    listed = {"memories": [here], "elsewhere": [{"node_id": port.id.hex(), "memories": [there]}]}
    assert [each["changed"] for each in (await call(office, "restrict", **listed))["nodes"]] == [1]
    pages = [
        await call(office, "list_restricted", node_id=each.id.hex()) for each in (office, port)
    ]
    first, second = (memory for page in pages for memory in page["memories"])
    assert (first["id"], second["id"], second["agent"]) == (here, there, "docker")
    assert first["restricted_at"] == second["restricted_at"]
    await call(office, "lift_restriction", **listed)
    assert (await call(port, "recall", query="a fee", agent_id="docker", user_id="cara"))["results"]
