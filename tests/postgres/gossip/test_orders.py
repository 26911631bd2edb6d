"""Holds and restrictions reach every member by themselves, under default settings."""

from __future__ import annotations

from datetime import timedelta

import pytest
import trio

from erasure import legal_holds
from node.privacy import restriction
from storage.errors import Conflict, MnemeshError
from storage.identity import order_records
from storage.model import Scope, ScopeKind, id_text, parse_id
from storage.rows.privacy import orders
from storage.rows.privacy.holds import HoldFacts
from storage.user_scope import UserScope
from tests.support.ageing import AgeingMesh, Member
from tests.support.mesh import until
from tests.support.officer_calls import allow, call

pytestmark = pytest.mark.slow

CARA = {"user_id": "cara"}
CHECKED = {"identity_checked": True}
EVERYWHERE = {**CARA, "all_agents": True}


async def note(member: Member, text: str, agent: str | None = None, **fields) -> str:
    fields = CARA | {"agent_id": agent or member.agent.name} | fields
    return (await call(member.node, "remember", content=text, **fields))["id"]


async def readable(member: Member, user_id: str = "cara") -> set[str]:
    found = await call(member.node, "list", agent_id=member.agent.name, user_id=user_id)
    return {each["content"] for each in found["memories"]}


async def is_held(member: Member, memory_id: str, agent: str | None = None) -> bool:
    owner = CARA | {"agent_id": agent or member.agent.name}
    return (await call(member.node, "forget", id=memory_id, **owner)).get("held") == [memory_id]


async def orders_of(member: Member, user_id: str = "cara") -> list[dict]:
    found = await call(member.node, "user_orders", user_id=user_id)
    return found["holds"] + found["restrictions"]


async def confirmed(member: Member, count: int, user_id: str = "cara") -> None:
    async def are_complete() -> bool:
        found = await orders_of(member, user_id)
        return len(found) == count and all(x["complete"] and not x["released_at"] for x in found)

    await until(are_complete, f"{count} confirmed orders at {member}", 30)


def states(answer: dict) -> list[str]:
    return [each["state"] for each in answer["nodes"]]


async def two(aged: AgeingMesh) -> tuple[Member, Member]:
    first, second = await aged.join("first"), await aged.join("second")
    await first.node.linked(second.node)
    return first, second


async def test_steps_reach_a_node_that_was_down(aged):
    first, second = await two(aged)
    held = await note(second, "of Cara")
    await note(second, "of Dan", user_id="dan")
    freed = await call(first.node, "hold_user", user_id="eve", project="team", ground="law")
    assert (freed["complete"], freed["user_id"], freed["name"]) == (True, "eve", "team")
    await aged.stop(second)

    answers = [
        await call(first.node, "hold_user", **EVERYWHERE, ground="law"),
        await call(first.node, "restrict_user", user_id="dan", project="team"),
        await call(first.node, "release_hold", id=freed["hold"]),
    ]
    assert [(each["complete"], states(each)) for each in answers] == [(False, ["waiting"])] * 3
    listed = (await call(first.node, "list_holds"))["holds"]
    assert [(x["user_id"], x["complete"]) for x in listed] == [("cara", False), ("eve", False)]
    await first.reports("order_unconfirmed")

    await aged.start(second)
    for user_id, count in (("cara", 1), ("dan", 1), ("eve", 0)):
        await confirmed(first, count, user_id)
    assert await is_held(second, held)
    assert await readable(second, "dan") == set()
    (hold,) = (await call(second.node, "list_holds"))["holds"]
    assert (hold["user_id"], hold["placed_on"] is None) == ("cara", False)
    assert "order_unconfirmed" not in await first.problems()
    assert await first.node.value("SELECT count(user_digest) FROM officer_orders") == 2


async def test_a_long_lift_keeps_the_link_open(aged, monkeypatch):
    first, second = await two(aged)
    await note(second, "of Cara")
    await call(first.node, "restrict_user", **CARA)
    link = first.node.mesh.members.channel(second.node.id)
    lift = restriction.lift

    async def slow_lift(context, ids, *, actor):
        if ids:
            await trio.sleep(5)
        return await lift(context, ids, actor=actor)

    monkeypatch.setattr(restriction, "lift", slow_lift)
    await call(first.node, "unrestrict_user", **CARA)
    await confirmed(first, 0)
    assert await readable(second) == {"of Cara"}
    assert not link.closed


async def test_a_hold_for_all_agents_covers_later_agents_and_members(aged):
    first = await aged.join("first")
    await call(first.node, "hold_user", **EVERYWHERE, ground="law")
    await first.node.agent("loner", "tea", None)
    assert await is_held(first, await note(first, "alone", "loner"), "loner")
    second = await aged.join("second")
    await until(lambda: orders_of(second), "the hold at the new member", 30)
    assert await is_held(second, await note(second, "later"))


async def test_what_a_key_holder_cannot_cover_is_named(aged):
    first, second = await two(aged)
    await second.node.agent("loner", "tea", None)
    alone = await note(second, "alone", "loner")
    hold = await call(first.node, "hold_user", **EVERYWHERE, ground="law")
    assert (hold["complete"], states(hold)) == (False, ["partial"])
    assert await is_held(second, await note(second, "in the team"))
    assert not await is_held(second, alone, "loner")


async def test_a_step_without_a_scope_names_a_node_that_has_users_out_of_sight(aged):
    first, second = await two(aged)
    await second.node.agent("loner", "tea", None)
    await note(second, "alone", "loner")
    await note(first, "of Cara")
    located = await call(first.node, "locate_user", **CARA)
    assert [each["node_id"] for each in located["unread"]] == [second.node.id.hex()]
    assert len((await call(first.node, "report_user", **CARA))["unread"]) == 1
    assert b"was only partly read" in await call(first.node, "collect_user", **CARA)
    assert b"partly read" not in await call(first.node, "collect_user", **CARA, project="team")
    made = await call(first.node, "add_request", reference="7", basis="gdpr-15")
    refusal = {"decision": "refused", "refusal_ground": "no-data"}
    with pytest.raises(Conflict, match="there may be some"):
        await call(first.node, "change_request", id=made["request"], **refusal)

    for step in (
        await call(first.node, "hold_user", **CARA, ground="law"),
        await call(first.node, "restrict_user", **CARA, subject_request=made["request"]),
    ):
        assert (step["complete"], states(step)) == (False, ["partial"])
    (open_step,) = (await call(first.node, "get_request", id=made["request"]))["open_steps"]
    assert open_step["step"] == "allow_restriction"
    warnings = (await call(first.node, "status"))["warnings"]
    (warning,) = [each for each in warnings if each["code"] == "order_unconfirmed"]
    assert "2 steps" in warning["text"]
    assert first.node.id.hex() in warning["todo"]
    assert len((await call(first.node, "report_user", **CARA, agent_id="first"))["holds"]) == 1

    allow(second.node, first.node)
    await confirmed(first, 2)
    assert (await call(first.node, "locate_user", **CARA))["unread"] == []


async def test_a_step_without_a_scope_covers_an_outside_agent_of_a_node_that_is_down(aged):
    first, second = await two(aged)
    await second.node.agent("loner", "tea", None)
    alone = await note(second, "alone", "loner")
    await note(second, "alone", "loner", user_id="dan")
    await aged.stop(second)
    await call(first.node, "hold_user", **CARA, ground="law")
    await call(first.node, "restrict_user", user_id="dan")
    await aged.start(second)
    allow(second.node, first.node)
    for user_id in ("cara", "dan"):
        await confirmed(first, 1, user_id)
    assert await is_held(second, alone, "loner")
    with pytest.raises(Conflict):
        await note(second, "more", "loner", user_id="dan")


async def test_the_list_of_requests_keeps_what_the_check_of_an_erasure_has_found(aged):
    first, second = await two(aged)
    await second.node.agent("loner", "tea", None)
    await note(second, "alone", "loner", user_id="dan")
    await note(first, "of Cara")
    made = await call(first.node, "add_request", reference="7", basis="gdpr-17-1-a", **CHECKED)
    await call(first.node, "erase_user", **CARA, subject_request=made["request"])

    async def listed() -> str:
        (request,) = (await call(first.node, "list_requests", answered=True))["requests"]
        return request["next_step"]

    assert await listed() == "check"
    await call(first.node, "change_request", id=made["request"], decision="granted")
    assert await listed() == "ask_operator"
    allow(second.node, first.node)
    assert (await call(first.node, "get_request", id=made["request"]))["next_step"] == "send"
    assert await listed() == "send"


async def test_the_key_holder_sees_and_ends_what_an_agents_home_has_placed(aged):
    first, second = await two(aged)
    await note(second, "of Cara")
    assert (await call(second.node, "restrict_user", **CARA, agent_id="second"))["complete"]
    (seen,) = await orders_of(first)
    assert (seen["name"], seen["ends_on"]) == ("second", None)
    assert (await call(first.node, "unrestrict_user", **CARA))["complete"]
    assert await readable(second) == {"of Cara"}
    assert (await call(first.node, "unrestrict_user", **CARA))["found_nothing"]


async def test_a_mistyped_or_lifted_restriction_does_not_fulfil_a_request(aged):
    first, _ = await two(aged)
    made = await call(
        first.node, "add_request", reference="7", basis="gdpr-18", identity_checked=True
    )
    number = made["request"]
    assert (await call(first.node, "restrict_user", **CARA, subject_request=number))[
        "found_nothing"
    ]
    assert (await call(first.node, "get_request", id=number))["next_step"] == "restrict"
    assert (await call(first.node, "hold_user", **CARA, ground="law"))["found_nothing"]

    await note(first, "of Dan", user_id="dan")
    await call(first.node, "restrict_user", user_id="dan", subject_request=number)
    assert (await call(first.node, "get_request", id=number))["next_step"] == "answer"
    await call(first.node, "unrestrict_user", user_id="dan")
    assert (await call(first.node, "get_request", id=number))["next_step"] == "restrict"


async def test_an_agent_outside_of_projects_is_reached_where_officers_are_allowed(aged):
    first, second = await two(aged)
    third = await aged.join("third")
    await first.node.linked(third.node)
    await second.node.agent("loner", "tea", None)
    alone = await note(second, "alone", "loner")
    allow(second.node, first.node)
    (loner,) = (await call(first.node, "locate_user", **CARA))["owners"]
    hold = await call(first.node, "hold_user", **CARA, agent_id=loner["key"], ground="law")
    assert (hold["complete"], states(hold)) == (True, ["confirmed"] * 2)
    assert await is_held(second, alone, "loner")
    assert await orders_of(third) == []


async def test_a_member_without_the_key_neither_places_nor_ends_one_elsewhere(aged):
    first, second = await two(aged)
    await note(first, "of Cara")
    refused = await call(second.node, "restrict_user", **CARA, project="team")
    assert (refused["complete"], states(refused)) == (False, ["not_allowed"])
    assert (await readable(first), await orders_of(first)) == ({"of Cara"}, [])

    await call(first.node, "hold_user", **CARA, project="team", ground="law")
    (hold,) = (await call(second.node, "list_holds"))["holds"]
    assert hold["ends_on"] == hold["placed_on"]
    with pytest.raises(Conflict, match="end it on"):
        await call(second.node, "release_hold", id=hold["hold"])
    (order,) = await second.node.services.db.read(orders.select, kind="hold")
    end = order_records.OrderRecord(
        header=order.header,
        signer=second.node.id,
        hlc=order.header.hlc,
        ended_at=order.header.placed_at,
    )
    wire = order_records.sign(end, second.node.local.identity.private_key, {})
    assert (await first.node.services.orders.take(wire, second.node.id)).verdict == "not_allowed"
    await confirmed(first, 1)


async def test_only_a_key_holder_ends_the_hold_of_a_revoked_node(aged):
    first, second = await two(aged)
    third = await aged.join("third")
    await first.node.linked(third.node)
    await second.node.linked(third.node)
    await call(first.node, "add_key_holder", name="team", node_id=second.node.id.hex())
    await call(first.node, "hold_user", **CARA, project="team", ground="law")
    await note(second, "of Dan", user_id="dan")
    await call(first.node, "restrict_user", user_id="dan", project="team")
    await confirmed(first, 1)
    await aged.stop(first)
    await call(second.node, "add_request", reference="7", basis="gdpr-18", **CHECKED)
    await call(second.node, "restrict_user", user_id="eve", project="team", subject_request=1)
    await second.node.projects.revoke("team", first.node.id.hex(), keep_memories=True)
    assert (await call(second.node, "get_request", id=1))["next_step"] == "ask_operator"

    async def has_heard() -> bool:
        return (await orders_of(third))[0]["ends_on"] == "a key holder"

    await until(has_heard, "the revocation", 30)
    with pytest.raises(Conflict, match="end it on a key holder"):
        await call(third.node, "release_hold", id=1)
    assert (await call(second.node, "release_hold", id=1))["complete"]
    assert await orders_of(third) == []
    await call(second.node, "erase_user", user_id="dan", project="team")
    await confirmed(third, 0, "dan")


async def test_a_request_follows_searches_that_have_missed_a_node(aged):
    first, second = await two(aged)
    listed = {"memories": [await note(first, "of Cara")], "not_searched": [second.node.id.hex()]}
    await call(first.node, "add_request", reference="7", basis="gdpr-18", **CHECKED)
    await call(first.node, "restrict", **listed, subject_request=1)
    assert (await call(first.node, "get_request", id=1))["next_step"] == "restrict_again"
    await call(first.node, "restrict", memories=listed["memories"], subject_request=1)
    assert (await call(first.node, "get_request", id=1))["next_step"] == "answer"

    await call(first.node, "add_request", reference="8", basis="gdpr-17-1-a", **CHECKED)
    await call(first.node, "erase_selection", **listed, subject_request=2)

    async def asks_for_search() -> bool:
        found = await call(first.node, "get_request", id=2)
        return (found["next_step"], found["open_steps"]) == ("search_again", [])

    await until(asks_for_search, "the end of the erasure", 30)
    assert (await call(first.node, "change_request", id=2, searched=True))["next_step"] == "answer"


async def test_no_data_is_no_answer_after_an_export_that_has_found_some(aged):
    first = await aged.join("first")
    await note(first, "of Cara")
    await call(first.node, "add_request", reference="7", basis="gdpr-15", **CHECKED)
    await call(first.node, "collect_user", **CARA, subject_request=1)
    with pytest.raises(Conflict, match="has found some"):
        await call(first.node, "change_request", id=1, decision="refused", refusal_ground="no-data")


async def test_a_memory_is_hidden_while_any_restriction_covers_it(aged):
    first, second = await two(aged)
    a, b, c = [await note(second, text) for text in "abc"]

    def listing(*ids: str) -> dict:
        return {"elsewhere": [{"node_id": second.node.id.hex(), "memories": [*ids]}]}

    one = await call(first.node, "restrict", **listing(a, b))
    assert (await call(first.node, "restrict", **listing(b, a)))["restriction"] == 1
    await call(first.node, "restrict", **listing(b))
    await call(first.node, "restrict_user", **CARA, project="team")
    assert await readable(second) == set()
    await call(first.node, "unrestrict_user", **CARA, project="team")
    assert await readable(second) == {"c"}
    await call(first.node, "end_restriction", id=one["restriction"])
    assert await readable(second) == {"a", "c"}

    await call(first.node, "restrict", **listing(a, b, c))
    await call(first.node, "lift_restriction", **listing(b))
    assert await readable(second) == set()
    await call(first.node, "lift_restriction", **listing(a, b))
    assert await readable(second) == {"a", "b"}


async def test_copies_are_hidden_while_their_home_is_down(aged):
    first, second = await two(aged)
    shared = await second.write("roses of Cara")
    await first.holds("roses of Cara")
    await aged.stop(second)

    async def recalled() -> int:
        return len((await call(first.node, "recall", query="roses", agent_id="first"))["results"])

    placed = await call(first.node, "restrict", memories=[id_text(shared)])
    assert (placed["complete"], await recalled()) == (False, 0)
    await call(first.node, "end_restriction", id=placed["restriction"])
    assert await recalled() == 1

    placed = await call(first.node, "restrict", memories=[id_text(shared)])
    await aged.start(second)

    async def is_gone() -> bool:
        return not await first.node.has(shared)

    await until(is_gone, "the withdrawal of the copy", 30)
    await call(first.node, "end_restriction", id=placed["restriction"])
    await until(recalled, "the new copy", 30)


async def test_a_request_learns_of_a_late_confirmation(aged):
    first, second = await two(aged)
    made = await call(first.node, "add_request", reference="7", basis="gdpr-18")
    await aged.stop(second)
    mistyped = {"user_id": "carra", "subject_request": made["request"]}
    await call(first.node, "restrict_user", **mistyped)
    await call(first.node, "unrestrict_user", user_id="carra")
    await call(first.node, "restrict_user", **EVERYWHERE, subject_request=made["request"])
    assert len((await call(first.node, "get_request", id=made["request"]))["missing_nodes"]) == 1
    await aged.start(second)
    await confirmed(first, 1)
    await confirmed(first, 0, "carra")
    assert not (await call(first.node, "get_request", id=made["request"])).get("missing_nodes")


@pytest.mark.parametrize("restored", [0, 1])
async def test_a_restored_node_has_the_later_orders_before_it_deletes_or_serves(aged, restored):
    first, second = both = await two(aged)
    member = both[restored]
    general = {"agent_id": "second", "general": True}
    shared = (await call(second.node, "remember", content="roses", **general))["id"]
    await until(lambda: first.node.has(parse_id(shared, "id")), "the copy")
    await note(member, "of Dan", user_id="dan")
    earlier = await call(first.node, "restrict_user", user_id="eve", project="team")
    image = await aged.image(member)
    await aged.start(member)
    await first.node.linked(second.node)
    await call(first.node, "place_hold", memories=[shared], ground="law")
    await call(first.node, "restrict_user", user_id="dan", project="team")
    await call(first.node, "end_restriction", id=earlier["restriction"])
    for user_id, count in (("dan", 1), ("eve", 0)):
        await confirmed(first, count, user_id)
    assert (await call(second.node, "forget", id=shared, agent_id="second"))["held"] == [shared]
    await until(lambda: first.node.tombstoned(parse_id(shared, "id")), "the tombstone")

    await aged.roll_back(member, image)
    await aged.finish_restore(member)
    await aged.start(member)

    async def serves() -> bool:
        return member.node.services.lifecycle.not_ready is None and await member.node.tombstoned(
            parse_id(shared, "id")
        )

    await until(serves, "the end of the restore", 30)
    assert await readable(member, "dan") == set()
    assert (await orders_of(member, "dan"))[0]["restriction"] > 1_000, "no number is used again"
    assert await member.node.has(parse_id(shared, "id"))
    await note(member, "of Eve", user_id="eve")


async def test_an_erasure_ends_a_restriction_on_all_nodes(aged):
    first, second = await two(aged)
    await note(second, "of Cara")
    await call(first.node, "restrict_user", **CARA, project="team")
    await call(first.node, "erase_user", **CARA, project="team")
    for member in (first, second):
        await confirmed(member, 0)
        assert await member.node.value("SELECT count(user_digest) FROM officer_orders") == 0
    await note(second, "She is back")
    assert await readable(second) == {"She is back"}


async def test_what_was_in_force_without_an_order_stays_and_ends_everywhere(aged):
    first, second = await two(aged)
    team = Scope(ScopeKind.PROJECT, aged.project)
    at = first.node.wall() - timedelta(days=9)
    facts = HoldFacts(ground="law", placed_by="case 7", review_at=None)
    listed = []
    for member in (first, second):
        node = member.node
        await note(member, "of Dan", user_id="dan")
        listed.append(await note(member, "listed", user_id="eve"))
        await legal_holds.place(node.services.erasure, UserScope.of(team, "cara"), facts, at=at)
        dan = UserScope.of(team, "dan")
        await restriction.restrict_user(node.context, dan, actor="a", at=at + timedelta(days=1))
        await restriction.restrict(node.context, [parse_id(listed[-1], "id")], actor="a", at=at)
    await aged.stop(first, second)
    await aged.start(first, second)
    allow(second.node, first.node)  # only so did a part get there without an order

    async def has_all() -> bool:
        return await first.node.value("SELECT count(*) FROM officer_orders") == 6

    await until(has_all, "the orders of both nodes", 30)
    assert await is_held(second, await note(second, "of Cara"))
    with pytest.raises(MnemeshError, match="restricted"):
        await note(second, "more", user_id="dan")

    assert (await call(first.node, "release_hold", id=1))["placed_by"] == "case 7"
    await call(first.node, "unrestrict_user", user_id="dan", project="team")
    elsewhere = [{"node_id": second.node.id.hex(), "memories": listed[1:]}]
    await call(first.node, "lift_restriction", memories=listed[:1], elsewhere=elsewhere)
    for member in (first, second):
        assert (await call(member.node, "list_holds"))["holds"] == []
        assert await readable(member, "dan") == {"of Dan"}
        assert await readable(member, "eve") == {"listed"}
