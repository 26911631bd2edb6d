"""A user's erasure is `complete` only if no member is left with their data, and else says where."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

import pytest
import trio

from erasure import driver, requests
from erasure.offline.glossary import DATA_MAY_BE_LEFT
from erasure.offline.schema import REVOKED_EARLIER
from gossip.cores import limits
from mnemesh import Refused, open_client
from mnemesh.client.address import SOCKET
from node.agentport import listener
from node.agentport.settings import PortSettings
from storage.user_scope import UserScope
from tests.support.erasure_nodes import project, request
from tests.support.mesh import FAST, MeshNode, Town, until

pytestmark = pytest.mark.slow

ANN = "ann@example.org"


async def serve(node: MeshNode) -> None:
    await node.tasks.start(driver.run, node.services.erasure)
    await node.tasks.start(listener.serve, node.services, PortSettings())


async def node_named(town: Town, name: str, **options) -> MeshNode:
    node = await town.node(name, settings=replace(FAST, name=name), **options)
    await serve(node)
    return node


async def pair(town: Town, **of_office) -> tuple[MeshNode, MeshNode]:
    """The two members of the project `team`; the lab holds its key."""
    lab = await node_named(town, "lab")
    office = await node_named(town, "office", **of_office)
    await town.join("team", lab, office)

    async def know_each_other() -> bool:
        names = [
            one.mesh.links.roster.name_of(two.id) for one, two in ((lab, office), (office, lab))
        ]
        return names == ["office", "lab"]

    await until(know_each_other, "the names of the members")
    return lab, office


async def client_of(node: MeshNode, **options):
    """A client that lasts as long as its node runs."""

    async def keep_open(task_status):
        address = f"unix:{node.services.workspace.daemon / SOCKET}"
        async with open_client(address, **options) as client:
            task_status.started(client)
            await trio.sleep_forever()

    return await node.tasks.start(keep_open)


async def team_on(node: MeshNode, **options):
    return await (await client_of(node, **options)).project("team")


async def agent_on(node: MeshNode, name: str):
    return await (await team_on(node)).agent(name)


async def answered_erasure(team, user_id: str):
    """An erasure that every member has answered. Soon after a join, a link may be dialled anew."""
    with trio.fail_after(120):
        while True:
            erasure = await team.erase_user(user_id)
            causes = {each.cause for each in erasure.leftovers}
            if causes.isdisjoint({"unconfirmed", "unanswered", "running"}):
                return erasure
            await trio.sleep(0.2)


async def loner_on(node: MeshNode, name: str):
    """An agent without a project."""
    await node.services.registry.put(name)
    return await client_of(node, agent=name)


def places(erasure) -> list[tuple[str, str | None, str | None]]:
    return [(each.cause, each.node, each.agent) for each in erasure.leftovers]


async def rows_of_ann(node: MeshNode) -> int:
    return await node.value(f"SELECT count(*) FROM memories WHERE user_id = '{ANN}'")


async def test_an_erasure_names_the_agents_that_it_leaves_and_the_project_erases_all(
    town: Town, caplog
) -> None:
    lab, office = await pair(town)
    loner = await loner_on(lab, "loner")
    for node, name in ((lab, "planner"), (office, "buyer")):
        agent = await agent_on(node, name)
        await agent.remember(f"Ann wrote to the {name}", user_id=ANN)
        await agent.remember("Ben likes tea", user_id="ben")

    narrow = await loner.erase_user(ANN)
    assert (narrow.confirmed, narrow.complete) == (True, False)
    assert places(narrow) == [("stored", "lab", "planner"), ("stored", "office", "buyer")]
    assert all("--project team" in each.remedy for each in narrow.leftovers)
    assert "Nothing was found" not in narrow.notice
    (warning,) = [each.getMessage() for each in caplog.records if "not erased" in each.getMessage()]
    assert "buyer" in warning
    assert ANN not in warning

    caplog.clear()
    team = await team_on(lab)
    planned = await team.erase_user(ANN, dry_run=True)
    assert (planned.complete, places(planned)) == (None, [])
    whole = await team.erase_user(ANN)
    assert (whole.complete, places(whole)) == (True, [])
    assert "not erased" not in caplog.text
    assert [await rows_of_ann(each) for each in (lab, office)] == [0, 0]
    assert len((await agent.list(user_id="ben")).memories) == 1
    assert (await loner.api.get_erasure(narrow.erasure_id)).complete is True


async def test_a_receipt_does_not_hide_what_the_agents_of_that_member_have(town: Town) -> None:
    lab, office = await pair(town)
    await (await agent_on(lab, "planner")).remember("Likes tea", user_id=ANN, visibility="global")
    buyer = await agent_on(office, "buyer")
    await buyer.start_session("monday", user_id=ANN)  # no memory, but data all the same
    admin = await client_of(lab, agent="planner")
    done = await admin.erase_user(ANN)
    assert (done.confirmed, done.complete) == (True, False)
    assert places(done) == [("stored", "office", "buyer")]
    assert places(await admin.api.review_erasure(done.erasure_id)) == places(done)


async def test_a_node_with_only_a_copy_and_without_the_key_says_where_to_erase(town: Town) -> None:
    lab, office = await pair(town)
    await (await agent_on(lab, "planner")).remember("Likes tea", user_id=ANN, visibility="global")
    await loner_on(office, "default")
    await agent_on(office, "buyer")
    async with (await agent_on(office, "buyer")).for_user(ANN).watch(everything=True):
        await until(partial(rows_of_ann, office), "the copy")
    done = await (await client_of(office)).erase_user(ANN, all_agents=True)
    assert sorted(places(done)) == [("stored", "lab", "planner"), ("stored", "office", "planner")]
    assert all(each.remedy.startswith("On lab, call") for each in done.leftovers)
    with pytest.raises(Refused, match=r"nothing was erased\. Make this call on lab"):
        await (await team_on(office)).erase_user(ANN)


async def test_a_member_that_is_away_never_counts_as_empty(town: Town) -> None:
    lab, office = await pair(town)
    await (await agent_on(office, "buyer")).remember("Likes tea", user_id=ANN)
    loner = await loner_on(lab, "loner")
    await office.stop()
    not_a_recipient = await loner.erase_user(ANN)
    assert (not_a_recipient.confirmed, not_a_recipient.complete) == (True, False)
    assert places(not_a_recipient) == [("unanswered", "office", None)]
    done = await (await team_on(lab)).erase_user(ANN, wait=False)
    assert (done.complete, places(done)) == (False, [("unconfirmed", "office", None)])

    await office.start()
    await serve(office)

    async def is_complete() -> bool:
        return (await loner.api.get_erasure(done.erasure_id)).complete

    await until(is_complete, "the erasure at the office")
    assert await rows_of_ann(office) == 0


async def test_a_member_tells_nothing_of_a_user_outside_the_shared_projects(town: Town) -> None:
    lab, office = await pair(town)
    await (await loner_on(office, "diary")).remember("Likes tea", user_id=ANN)
    team = await team_on(lab)
    known, unknown = [await answered_erasure(team, each) for each in (ANN, "nobody")]
    assert known.leftovers == unknown.leftovers
    assert (known.complete, places(known)) == (False, [("unseen", "office", None)])

    context = office.services.erasure
    context.settings = replace(context.settings, officer_nodes=frozenset({lab.id}))
    assert (await answered_erasure(team, "nobody")).complete
    (left,) = (await answered_erasure(team, ANN)).leftovers
    assert (left.cause, left.node, left.project) == ("stored", "office", None)


@pytest.mark.parametrize("node_of_other", ["lab", "office"])
@pytest.mark.parametrize(
    ("role", "scope"),
    [("agent", {"agent": "planner"}), ("officer", {"agent": "planner"}), ("agent", "all")],
)
async def test_a_token_learns_nothing_about_agents_that_it_may_not_see(
    town: Town, caplog, role, scope, node_of_other
) -> None:
    lab, office = await pair(town)
    await (await agent_on(lab, "planner")).remember("Likes tea", user_id="cy")
    token = (await (await client_of(lab)).api.issue_token(role=role, scope=scope)).token
    planner = await client_of(lab, token=token, agent="planner")
    assert (await planner.erase_user("cy")).complete

    other = await agent_on(lab if node_of_other == "lab" else office, "secretive")
    await other.remember("Likes tea", user_id=ANN)
    known, unknown = [await planner.erase_user(each) for each in (ANN, "nobody")]
    assert (known.leftovers, known.notice) == (unknown.leftovers, unknown.notice)
    assert (known.complete, places(known)) == (False, [("unseen", None, None)])
    assert "not erased" not in caplog.text


async def test_the_token_of_a_project_sees_all_of_its_agents(town: Town) -> None:
    lab, office = await pair(town)
    await agent_on(lab, "planner")
    buyer = await agent_on(office, "buyer")
    await buyer.remember("Likes tea", user_id="ben")
    await buyer.remember("Owes us money", user_id=ANN)
    await buyer.api.hold_user(user_id=ANN, ground="gdpr-17-3-e")
    issued = await (await client_of(lab)).api.issue_token(role="officer", scope={"project": "team"})
    team = await team_on(lab, token=issued.token)
    assert places(await team.erase_user(ANN, dry_run=True)) == [("held", "office", "buyer")]
    assert (await team.erase_user("ben")).complete


async def test_a_legal_hold_a_token_and_data_from_before_the_project_are_left(town: Town) -> None:
    lab, office = await pair(town)
    buyer = await agent_on(office, "buyer")
    kept = await buyer.remember("Owes us money", user_id=ANN)
    await buyer.api.place_hold(memories=[kept.id], ground="gdpr-17-3-e")
    await (await loner_on(lab, "planner")).remember("Likes tea", user_id=ANN)
    planner = await agent_on(lab, "planner")
    await loner_on(lab, "kiosk")
    await planner.api.issue_token(role="agent", scope={"agent": "kiosk"}, user_id=ANN)
    done = await (await team_on(lab)).erase_user(ANN)
    assert sorted(places(done)) == [
        ("held", "office", "buyer"),
        ("stored", "lab", "kiosk"),
        ("stored", "lab", "planner"),
    ]
    remedies = {each.agent: each.remedy for each in done.leftovers}
    assert "mnemesh hold list" in remedies["buyer"]
    assert "--agent planner" in remedies["planner"]


async def test_a_busy_member_is_asked_again(town: Town, monkeypatch) -> None:
    monkeypatch.setattr(limits, "QUESTIONS_AT_ONCE", 1)
    lab, _ = await pair(town)
    team = await team_on(lab)
    results = []

    async def plan(user_id: str) -> None:
        results.append(places(await team.erase_user(user_id, dry_run=True)))

    async with trio.open_nursery() as nursery:
        for number in range(6):
            nursery.start_soon(plan, f"user {number}")
    assert results == [[]] * 6


async def test_the_letter_does_not_say_that_data_is_deleted_while_it_is_stored(town: Town) -> None:
    lab, office = await pair(town)
    await (await agent_on(office, "buyer")).remember("Likes tea", user_id=ANN)
    api = (await agent_on(lab, "planner")).api
    await api.add_request(reference="ticket 7", basis="gdpr-17-1-b", identity_checked=True)
    await api.erase_user(ANN, subject_request=1)
    await api.change_request(1, decision="granted")
    assert "Data is still stored" in await api.request_letter(1)
    await api.erase_user(ANN, project="team")
    assert "Data is still stored" not in await api.request_letter(1)


async def test_reports_name_a_member_that_got_its_copy_from_another(town: Town) -> None:
    keeps_all = replace(FAST, keep_all=100, keep_users=True)
    server, home, third = [await town.node(each, settings=keeps_all) for each in "abc"]
    await town.join("team", server, home)
    await serve(home)
    await (await agent_on(home, "desk")).remember("Likes tea", user_id=ANN, visibility="global")
    await until(partial(rows_of_ann, server), "the first copy")
    await home.stop()
    await town.admit("team", server, third)
    await until(partial(rows_of_ann, third), "the second copy")
    await home.start()
    await serve(home)
    await home.linked(third)
    # A comparison may have recorded the copy by now, but does not always.
    await home.rows(f"DELETE FROM holders WHERE peer_id = '\\x{third.id.hex()}'")
    api = (await client_of(home, agent="desk")).api

    def at_third(report):
        (copies,) = [each for each in report.copies if each.node_id == third.id.hex()]
        return copies.stored, copies.possible

    assert at_third(await api.report_user(ANN)) == (1, 0)
    assert at_third(await api.report_agent("desk")) == (0, 1)
    assert at_third(await api.report_subject(words=["tea"])) == (0, 1)
    await third.stop()
    assert at_third(await api.report_user(ANN)) == (0, 1)


# --- revoked nodes --------------------------------------------------------------------------------


async def revoked_with_ann(town: Town) -> tuple[MeshNode, MeshNode]:
    """The lab, and the office that it has revoked, which has a private memory of Ann's."""
    lab, office = await pair(town)
    await (await agent_on(office, "buyer")).remember("Ann wrote to the buyer", user_id=ANN)
    await office.stop()
    await lab.projects.revoke("team", office.id.hex())
    return lab, office


@pytest.mark.parametrize("has_data", [False, True], ids=["nothing here", "data here"])
async def test_a_revoked_node_is_named_until_it_is_declared_wiped(town: Town, has_data) -> None:
    lab, office = await revoked_with_ann(town)
    team = await team_on(lab)
    planner = await team.agent("planner")
    if has_data:
        await planner.remember("Ann wrote to the planner", user_id=ANN)
    named = [("revoked", "office", None)]

    assert places(await team.erase_user(ANN, dry_run=True)) == named
    erasure = await team.erase_user(ANN)
    assert (erasure.complete, places(erasure)) == (False, named)
    assert erasure.leftovers[0].node_id == office.id.hex()
    assert f"mnemesh project wiped team {office.id.hex()}" in erasure.leftovers[0].remedy
    assert erasure.notice == (
        None if has_data else f"This erasure has matched no record. {DATA_MAY_BE_LEFT}"
    )
    assert places(await planner.erase_user(ANN)) == named
    api = planner.api
    certificate = (await api.review_erasure(erasure.erasure_id)).erasures[0].certificate
    assert certificate.headline == DATA_MAY_BE_LEFT
    assert "No other node had to be asked." not in certificate.done
    assert f"node {office.id.hex()}, {REVOKED_EARLIER}" in certificate.not_covered

    assert (await api.declare_wiped("team", node_id="office")).wiped
    review = await api.review_erasure(erasure.erasure_id)
    assert (review.complete, review.leftovers) == (True, [])
    assert "spelling" not in review.erasures[0].certificate.headline
    later = await team.erase_user("ben")
    assert later.complete
    assert "spelling" in later.notice

    await api.declare_wiped("team", node_id=office.id.hex(), undo=True)
    assert places(await api.get_erasure(erasure.erasure_id)) == named


async def test_a_revoked_node_keeps_its_name_across_restarts(town: Town) -> None:
    lab, _ = await revoked_with_ann(town)
    for _ in range(2):
        await lab.stop()
        await lab.start()
    await serve(lab)
    assert places(await (await team_on(lab)).erase_user(ANN)) == [("revoked", "office", None)]


async def test_a_node_that_is_revoked_during_an_erasure_can_be_declared_wiped(town: Town) -> None:
    lab, office = await pair(town)
    api = (await client_of(lab)).api
    with pytest.raises(Refused, match="not revoked"):
        await api.declare_wiped("team", node_id="office")
    await office.stop()
    ann = UserScope.of(project(lab.projects.resolve("team").project_id), ANN)
    begun = await requests.erase(lab.services.erasure, request(ann))
    await lab.projects.revoke("team", office.id.hex())
    await lab.mesh.membership.release_retired()

    assert places(await api.get_erasure(begun.erasure_id)) == [("revoked", "office", None)]
    await api.declare_wiped("team", node_id="office")
    erasure = await api.get_erasure(begun.erasure_id)
    assert (erasure.confirmed, erasure.complete, places(erasure)) == (False, True, [])


async def test_a_node_that_was_revoked_from_another_project_is_not_named(town: Town) -> None:
    lab, _ = await revoked_with_ann(town)
    other = await (await client_of(lab)).project("other")
    assert (await other.erase_user(ANN)).complete
