"""An officer finds what other nodes have about a person, and erases it there."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from datetime import datetime
from typing import Any

import msgspec
import pytest
import trio

from erasure import bundle, driver, legal_holds, notices, requests, selection
from erasure.requests import ErasureStatus
from gossip.cores.limits import QUESTIONS_AT_ONCE
from gossip.drivers.deletions.officer_exchange import NotAnswered
from gossip.wire.messages import SubjectAsk
from node.access.authority import TRUSTED_LOCAL, Credential
from node.api.operation import Call, Operation
from node.memory.modify import Changes, modify
from node.privacy.finder import SubjectHoldings, SubjectPage
from node.privacy.operations.subjects import (
    EraseSelectionInput,
    MemoriesElsewhere,
    SubjectInput,
    SubjectMatches,
    SubjectSearchInput,
    erase_selection,
    report_subject,
    search_subject,
)
from storage.errors import InvalidInput, NotFound
from storage.model import Memory, ProjectId, Scope, ScopeKind, Visibility, id_text
from storage.rows.deletion.holdings import Inventory
from storage.rows.maintenance import logged_recalls
from storage.rows.maintenance.logged_recalls import LoggedRecall
from storage.rows.privacy.data_subjects import SubjectMatch
from storage.rows.privacy.holds import HoldFacts
from tests.support.erasure_nodes import counts, predicate
from tests.support.mesh import MeshNode, Town, until

pytestmark = pytest.mark.slow

SHIPS = "ships harbour crane"
ANN = "Ann Example"


async def run(
    node: MeshNode, operation: Operation[Any, Any], given: Any, by: Credential = TRUSTED_LOCAL
) -> Any:
    return await Call(node.services, node.services.authority, by, operation).run(given)


async def search(node: MeshNode, at: MeshNode) -> SubjectMatches:
    """What an officer of one node finds about Ann at another."""
    given = SubjectSearchInput(words=["ann example"], node_id=at.id.hex())
    found = await run(node, search_subject, given)
    assert isinstance(found, SubjectMatches)
    return found


async def erase(node: MeshNode, at: MeshNode, *memories: Memory, **fields: Any) -> ErasureStatus:
    elsewhere = [MemoriesElsewhere(node_id=at.id.hex(), memories=[each.id for each in memories])]
    given = EraseSelectionInput(elsewhere=elsewhere, **fields)
    done = await run(node, erase_selection, given)
    assert isinstance(done, ErasureStatus)
    return done


def allow(node: MeshNode, *officers: MeshNode) -> None:
    """Let officers of these nodes alone search a node."""
    context = node.mesh.replica.erasure
    context.settings = replace(
        context.settings, officer_nodes=frozenset(each.id for each in officers)
    )


async def test_an_officer_finds_and_erases_what_all_nodes_have(town: Town) -> None:
    """The third node lets nobody search, and has a copy."""
    office, port, ferry = [await town.node(name) for name in ("office", "port", "ferry")]
    allow(port, office)
    project = await town.join("p", port, office, ferry)
    await office.linked(port, ferry)
    await port.linked(ferry)
    docker = await port.agent("docker", SHIPS, project)
    singer = await port.agent("singer", SHIPS, await town.join("choir", port, ferry))
    await ferry.agent("sailor", SHIPS, project)
    shared = await port.remember(docker, f"{ANN} lifts ships with the crane of the harbour")
    private = await port.remember(docker, f"{ANN} is ill", visibility=Visibility.PRIVATE)
    apart = await port.remember(singer, f"{ANN} sings", visibility=Visibility.PRIVATE)
    await until(lambda: ferry.has(shared.id), "a copy on the third node")

    found = await search(office, port)
    assert {row.id for row in found.memories} == {id_text(shared.id), id_text(private.id)}
    assert ({row.agent for row in found.memories}, found.other_projects) == ({"docker"}, 1)
    report = await run(office, report_subject, SubjectInput(words=[ANN], node_id=port.id.hex()))
    assert sum(each.count for each in report.memories) == 2
    with pytest.raises(NotAnswered, match="does not allow searches"):
        await search(office, ferry)
    searches = await port.rows("SELECT payload FROM ledger WHERE kind = 'searched'")
    assert [office.id.hex() in each["payload"].decode() for each in searches] == [True, True]
    assert not any("nn" in each["payload"].decode() for each in searches)

    both = (shared, private)
    planned = await erase(office, port, *both, dry_run=True)
    assert planned.plan["elsewhere"] == {port.id.hex(): 2}
    for node in (office, port, ferry):
        await node.tasks.start(driver.run, node.mesh.replica.erasure)
    begun = await erase(office, port, *both, not_searched=[ferry.id.hex()])
    erasure_id = begun.erasure_id or ""

    async def is_closed() -> bool:
        return (await requests.status(office.mesh.replica.erasure, erasure_id)).state == "closed"

    await until(is_closed, "all nodes have answered")
    assert [await node.live() for node in (office, port, ferry)] == [set(), {apart.id}, set()]
    documents = await bundle.collect(office.mesh.replica.erasure, erasure_id)
    receipts = {
        node.name: counts(documents["receipts"][node.id.hex()])["pg.memories"]
        for node in (port, ferry)
    }
    assert receipts == {"port": 2, "ferry": 1}
    stated = predicate(documents["certificate"])["not_covered"]
    assert f"node {ferry.id.hex()}, which was not searched completely" in stated
    again = await erase(office, port, *both)
    assert (again.erasure_id, again.removed_now) == (erasure_id, 0)


async def test_a_search_waits_for_a_busy_member(town: Town) -> None:
    office, port = [await town.node(name) for name in ("office", "port")]
    allow(port, office)
    project = await town.join("p", port, office)
    await office.linked(port)
    docker = await port.agent("docker", SHIPS, project)
    await port.remember(docker, f"{ANN} is ill", visibility=Visibility.PRIVATE)
    found = []

    async def search_once() -> None:
        found.append(len((await search(office, port)).memories))

    async with trio.open_nursery() as nursery:
        for _ in range(2 * QUESTIONS_AT_ONCE):
            nursery.start_soon(search_once)
    assert found == [1] * (2 * QUESTIONS_AT_ONCE)


async def test_a_member_cannot_name_memories_of_others(town: Town) -> None:
    """Nor does it learn of whom an officer searches once it does not let them search."""
    office, port = [await town.node(name) for name in ("office", "port")]
    allow(port, office)
    project = await town.join("p", port, office)
    clerk = await office.agent("clerk", SHIPS, project)
    await office.linked(port)
    own = await office.remember(clerk, "a contract", visibility=Visibility.PRIVATE)
    asked: list[SubjectAsk] = []

    async def lie(question: SubjectAsk, _: Collection[ProjectId | None]) -> bytes:
        asked.append(question)
        match = SubjectMatch(own.id, clerk.id, project, office.id, own.created_at, ANN, ("who",))
        return msgspec.msgpack.encode(SubjectPage([match], None, {}))

    port.mesh.replica.hooks = replace(port.mesh.replica.hooks, find_subject=lie)
    with pytest.raises(NotAnswered, match="its response is invalid"):
        await search(office, port)
    with pytest.raises(InvalidInput, match="does not belong to node"):
        await erase(office, port, own)
    assert await office.has(own.id)

    allow(port)
    with pytest.raises(NotAnswered, match="does not allow searches"):
        await search(office, port)  # the link is from before the change
    assert len(asked) == 1


async def office_and_port(town: Town) -> tuple[MeshNode, MeshNode, ProjectId]:
    """Two linked members of a project; officers of the first may search the second."""
    office, port = [await town.node(name) for name in ("office", "port")]
    allow(port, office)
    project = await town.join("p", port, office)
    await office.linked(port)
    return office, port, project


async def test_a_member_cannot_name_a_logged_question_of_the_officers_node(town: Town) -> None:
    office, port, project = await office_and_port(town)
    clerk = await office.agent("clerk", SHIPS, project)
    asked = LoggedRecall(
        agent_id=clerk.id,
        project_id=project,
        query="who pays?",
        memory_ids=[],
        scores=[],
        duration_ms=1,
        created_at=office.services.local.wall(),
    )
    await office.services.db.transact(logged_recalls.insert, [asked])
    ids = [row["question_id"] for row in await office.rows("SELECT question_id FROM recall_log")]
    given = EraseSelectionInput(elsewhere=[MemoriesElsewhere(node_id=port.id.hex(), memories=ids)])
    with pytest.raises(InvalidInput, match="does not belong to node"):
        await run(office, erase_selection, given)


async def test_an_answer_that_cannot_be_shown_or_continued_is_none(town: Town) -> None:
    """Else one member would stop the search of all that are asked after it."""
    office, port, _ = await office_and_port(town)
    now, never = office.services.local.wall(), datetime.fromisoformat("0001-01-01T00:00:00")
    row = SubjectMatch(b"m" * 16, b"a" * 16, None, port.id, now, ANN, ("who",))
    lies: list[SubjectPage | SubjectHoldings] = [
        SubjectPage([], row.id, {}),
        SubjectPage([row], bytes(16), {}),
        SubjectPage([row, row], None, {}),
        SubjectPage([replace(row, created_at=never)], None, {}),
        SubjectHoldings(never, {}, Inventory(), (), []),
        SubjectHoldings(now, {}, Inventory(), (), [{}]),
    ]

    async def lie(_: SubjectAsk, __: Collection[ProjectId | None]) -> bytes:
        return msgspec.msgpack.encode(lies.pop())

    port.mesh.replica.hooks = replace(port.mesh.replica.hooks, find_subject=lie)
    while lies:
        operation = search_subject if isinstance(lies[-1], SubjectPage) else report_subject
        with pytest.raises(NotAnswered, match="its response is invalid"):
            await run(office, operation, SubjectSearchInput(words=[ANN], node_id=port.id.hex()))


async def test_an_officer_of_a_project_cannot_certify_a_list_that_reaches_further(
    town: Town,
) -> None:
    """Whoever erased the list later would get that certificate, and the rest would stay."""
    office, port, project = await office_and_port(town)
    docker = await port.agent("docker", SHIPS, project)
    singer = await port.agent("singer", SHIPS, await town.join("choir", port))
    inside = await port.remember(docker, f"{ANN} is ill", visibility=Visibility.PRIVATE)
    outside = await port.remember(singer, f"{ANN} sings", visibility=Visibility.PRIVATE)
    officer = replace(TRUSTED_LOCAL, scope=Scope(ScopeKind.PROJECT, project))
    theirs = MemoriesElsewhere(node_id=port.id.hex(), memories=[inside.id])
    for node in (port, office):
        more = MemoriesElsewhere(node_id=node.id.hex(), memories=[outside.id])
        with pytest.raises(NotFound):
            await run(
                office, erase_selection, EraseSelectionInput(elsewhere=[theirs, more]), officer
            )
    assert not await port.rows("SELECT 1 FROM selected_memories")

    begun = await erase(office, port, inside, outside)  # the office is no member of the choir
    await driver.drive(office.mesh.replica.erasure, begun.erasure_id or "")
    documents = await bundle.collect(office.mesh.replica.erasure, begun.erasure_id or "")
    stated = predicate(documents["certificate"])["not_covered"]
    assert f"1 of the listed memories, which node {port.id.hex()} did not find" in stated
    both = MemoriesElsewhere(node_id=port.id.hex(), memories=[inside.id, outside.id])
    with pytest.raises(NotFound):  # nor does the officer get the erasure of others
        await run(office, erase_selection, EraseSelectionInput(elsewhere=[both]), officer)
    await run(office, erase_selection, EraseSelectionInput(elsewhere=[theirs]), officer)


async def test_no_home_stays_agreed_to_an_erasure_that_another_refused(town: Town) -> None:
    office, port, ferry = [await town.node(name) for name in ("office", "port", "ferry")]
    allow(port, office)
    project = await town.join("p", port, office, ferry)
    await office.linked(port, ferry)
    docker = await port.agent("docker", SHIPS, project)
    private = await port.remember(docker, f"{ANN} is ill", visibility=Visibility.PRIVATE)
    elsewhere = [
        MemoriesElsewhere(node_id=port.id.hex(), memories=[private.id]),
        MemoriesElsewhere(node_id=ferry.id.hex(), memories=[b"m" * 16]),
    ]
    with pytest.raises(NotAnswered, match="nothing was erased"):
        await run(office, erase_selection, EraseSelectionInput(elsewhere=elsewhere))
    assert not await port.rows("SELECT 1 FROM selected_memories")


async def test_a_consent_ends_with_the_permission_and_the_refusing_node_stays_pending(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    office, port, project = await office_and_port(town)
    await port.tasks.start(driver.run, port.mesh.replica.erasure)
    docker = await port.agent("docker", SHIPS, project)
    private = await port.remember(docker, f"{ANN} is ill", visibility=Visibility.PRIVATE)
    insert_fence = selection.insert_fence

    async def too_late(*given: Any) -> None:
        allow(port)
        await insert_fence(*given)

    monkeypatch.setattr(selection, "insert_fence", too_late)
    erasure_id = (await erase(office, port, private)).erasure_id or ""
    await driver.drive(office.mesh.replica.erasure, erasure_id)

    async def is_refused() -> bool:
        refused = office.mesh.outbox.refused.get(port.id)
        return refused is not None and "consent_ended" in refused.reasons

    async def port_is(status: str) -> bool:
        now = await requests.status(office.mesh.replica.erasure, erasure_id)
        return (port.id, status) in now.recipients

    await until(is_refused, "the refusal")
    assert await port_is("pending")
    assert await port.has(private.id)
    allow(port, office)
    await until(lambda: port_is("acked"), "the receipt")
    assert not await port.has(private.id)


async def test_the_home_of_a_listed_copy_is_needed_only_when_the_copy_is_gone(town: Town) -> None:
    office, port, project = await office_and_port(town)
    docker, clerk = await port.agent("docker", SHIPS, project), await office.agent("c", "", project)
    gone = await port.remember(docker, f"{ANN} is ill", visibility=Visibility.PRIVATE)
    here = await office.remember(clerk, f"{ANN} sings", visibility=Visibility.PRIVATE)
    homes = [
        MemoriesElsewhere(node_id=port.id.hex(), memories=[gone.id, here.id]),
        MemoriesElsewhere(node_id="ee" * 16, memories=[here.id]),  # no member any more
    ]
    given = EraseSelectionInput(memories=[gone.id, here.id], elsewhere=homes, dry_run=True)
    assert {port.id.hex(): 1} == (await run(office, erase_selection, given)).plan["elsewhere"]


async def only_receipt(origin: MeshNode, erasure_id: str) -> Any:
    """Wait for the receipt of the one peer; its predicate."""

    async def is_answered() -> bool:
        return (await requests.status(origin.mesh.replica.erasure, erasure_id)).receipts_have == 1

    await until(is_answered, "the receipt")
    (receipt,) = (await bundle.collect(origin.mesh.replica.erasure, erasure_id))[
        "receipts"
    ].values()
    return predicate(receipt)


async def test_a_memory_that_is_shared_after_the_consent_is_erased_with_its_copies(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    office, port, project = await office_and_port(town)
    await office.agent("clerk", SHIPS, project)
    docker = await port.agent("docker", SHIPS, project)
    await office.linked(port)
    late = await port.remember(docker, f"{ANN} {SHIPS}", visibility=Visibility.PRIVATE)
    accept_fence = notices.accept_fence
    shared = trio.Event()

    async def delayed(*given: Any) -> str:
        await shared.wait()
        return await accept_fence(*given)

    monkeypatch.setattr(notices, "accept_fence", delayed)
    erasure_id = (await erase(office, port, late)).erasure_id or ""
    await driver.drive(office.mesh.replica.erasure, erasure_id)
    await modify(port.context, docker, late.id, Changes(visibility=Visibility.GLOBAL))
    await until(lambda: office.has(late.id), "a copy")
    shared.set()
    await port.tasks.start(driver.run, port.mesh.replica.erasure)
    await only_receipt(office, erasure_id)
    assert [await node.traces(late.id) for node in (office, port)] == [0, 0]


async def test_a_held_copy_of_a_memory_forgotten_since_the_search_is_in_the_receipt(
    town: Town,
) -> None:
    office, port, project = await office_and_port(town)
    await office.agent("clerk", SHIPS, project)
    docker = await port.agent("docker", SHIPS, project)
    await office.linked(port)
    gone = await port.remember(docker, f"{ANN} {SHIPS}")
    other = await port.remember(docker, f"{ANN} is ill", visibility=Visibility.PRIVATE)
    await until(lambda: office.has(gone.id), "a copy")
    facts = HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
    await legal_holds.place(office.mesh.replica.erasure, [gone.id], facts)
    await port.forget(docker, gone.id)
    await office.tasks.start(driver.run, office.mesh.replica.erasure)
    begun = await run(port, erase_selection, EraseSelectionInput(memories=[gone.id, other.id]))
    await driver.drive(port.mesh.replica.erasure, begun.erasure_id)
    receipt = await only_receipt(port, begun.erasure_id)
    assert facts.ground in [each["ground"] for each in receipt["retained"]]


async def test_a_home_erases_the_earlier_versions_that_only_it_has(town: Town) -> None:
    office, port = [await town.node(name) for name in ("office", "port")]
    allow(port, office)
    project = await town.join("p", port, office)
    await office.linked(port)
    docker = await port.agent("docker", SHIPS, project)
    ann = {"user_id": "ann", "visibility": Visibility.GLOBAL}
    old = await port.remember(docker, "I live at 9 Kiln Row", **ann)
    new = await port.remember(docker, f"{ANN} lives at the harbour", replaces=(old.id,), **ann)
    found = await search(office, port)
    assert {row.id for row in found.memories} == {id_text(old.id), id_text(new.id)}
    for node in (office, port):
        await node.tasks.start(driver.run, node.mesh.replica.erasure)
    erasure_id = (await erase(office, port, new)).erasure_id or ""

    async def is_closed() -> bool:
        return (await requests.status(office.mesh.replica.erasure, erasure_id)).state == "closed"

    await until(is_closed, "the home has answered")
    assert await port.rows("SELECT id FROM memories WHERE kind = 'cell'") == []
    documents = await bundle.collect(office.mesh.replica.erasure, erasure_id)
    assert counts(documents["receipts"][port.id.hex()])["pg.memories"] == 2
