"""What was removed after a backup stays out of imports and out of the graph when it is restored."""

from __future__ import annotations

from contextlib import AsyncExitStack
from datetime import timedelta
from typing import Any

import pytest

from storage.errors import Tombstoned
from tests.support.agent_calls import Caller
from tests.support.rollback_histories import RollbackHistory
from tests.support.rollbacks import Site, servers, site

__all__ = ["servers", "site"]

pytestmark = pytest.mark.slow

UMA = "uma@example.org"
SICK = "The quagga is on sick leave."
NOTE = {
    "content": SICK,
    "source_type": "file",
    "source_id": "notes.md#away",
    "previous_source_ids": ["notes.md#away"],
}


def uma(history: RollbackHistory, agent: str = "ann") -> Caller:
    return Caller(history.edge.services, agent, UMA)


async def begin(site: Site, stack: AsyncExitStack, way: str) -> RollbackHistory:
    site.config = {"erasure": {}}  # the default, which suppresses no texts
    if way == "backup":
        site.use_keyring()
    await (history := RollbackHistory(site, stack)).run("remember:1")
    return history


async def remove(history: RollbackHistory, removal: str, ids: list[str]) -> None:
    if removal == "forget":
        await uma(history)("forget", ids=ids)
    elif removal == "selection":
        await history._erase("/selection", memories=ids)
    elif removal == "user":
        await history._erase("/user", user_id=UMA, agent_id="ann")
    else:
        await history.take("erase_agent:0")


@pytest.mark.parametrize("is_in_backup", [True, False])
@pytest.mark.parametrize(
    ("way", "removal"),
    [*(("backup", x) for x in ("forget", "selection", "user", "agent")), ("copy", "forget")],
)
async def test_a_removed_import_stays_out(
    site: Site, way: str, removal: str, is_in_backup: bool
) -> None:
    async with AsyncExitStack() as stack:
        history = await begin(site, stack, way)
        await uma(history, "bob").note("The quagga has a cough.")
        lines = [NOTE, *await uma(history, "bob").export()]
        if not is_in_backup:
            await history.take(way)
        report = await uma(history).take(lines, to_user=UMA)
        assert report["stored"] == 2
        if is_in_backup:
            await history.take(way)
        await remove(history, removal, [each["id"] for each in report["results"]])
        await history.take("go_back")
        await history.call("POST /api/agents", name="ann", project="team")
        await history.edge.world.rows("DELETE FROM tombstones")  # they expire
        assert (await uma(history).take(lines, to_user=UMA))["refused"] == 2
        assert await uma(history).texts() == set()
        assert (await uma(history).take([NOTE], to_user=UMA, restore=True))["stored"] == 1


@pytest.mark.parametrize("way", ["backup", "copy"])
@pytest.mark.parametrize("is_lost", [True, False])
async def test_a_forget_by_filters_still_wins_over_a_waiting_write(
    site: Site, way: str, is_lost: bool
) -> None:
    async with AsyncExitStack() as stack:
        history = await begin(site, stack, way)
        if is_lost:
            await history.take(way)
        waiting = {"captured_at": str(history.edge.services.local.wall() - timedelta(seconds=5))}
        await uma(history)("forget", filters={"tags": ["health"]})
        if not is_lost:
            await history.take(way)
        await history.take("go_back")
        with pytest.raises(Tombstoned):
            await uma(history)("remember", content=SICK, tags=["health"], **waiting)
        await uma(history).of("vic@example.org")("remember", content=SICK, **waiting)
        await uma(history)("remember", content="Said afterwards", tags=["health"])
        if not is_lost:
            await uma(history)("remember", content="On another subject", **waiting)


async def fill_graph(caller: Caller) -> dict[str, Any]:
    """Returns the results of the operations."""
    changes: dict[str, dict[str, Any]] = {
        "create_entity": {"name": "Clinic", "description": SICK},
        "create_entity_alias": {"entity": "Clinic", "alias": "Ward 9"},
        "create_aspect": {"entity": "Clinic", "name": "visits"},
        "create_link": {"source_entity": "Uma", "target_entity": "Doctor", "link_type": "uses"},
    }
    return {name: await caller.change(name, **payload) for name, payload in changes.items()}


async def graph_rows(history: RollbackHistory) -> set[bytes]:
    """The ids of the graphs' rows that are in force."""
    tables = ("entities", "entity_aspects", "entity_dependencies")
    queries = [f"SELECT id FROM {each} WHERE archived_at IS NULL" for each in tables]
    query = " UNION ALL ".join([*queries, "SELECT id FROM entity_aliases"])
    return {row[0] for row in await history.edge.world.rows(query)}


@pytest.mark.parametrize("way", ["backup", "copy"])
async def test_a_users_forgotten_graph_stays_empty(site: Site, way: str) -> None:
    async with AsyncExitStack() as stack:
        history = await begin(site, stack, way)
        await fill_graph(uma(history).of("vic@example.org"))
        others = await graph_rows(history)
        await fill_graph(uma(history))
        await history.take(way)
        await uma(history)("forget_user_graph")
        await history.take("go_back")
        assert await graph_rows(history) == others
        assert (await uma(history)("list_proposals"))["items"] == []


@pytest.mark.parametrize("is_undone", [False, True])
async def test_what_was_archived_is_not_imported_again(site: Site, is_undone: bool) -> None:
    async with AsyncExitStack() as stack:
        history = await begin(site, stack, "backup")
        caller = uma(history)
        await fill_graph(uma(history, "bob"))
        await uma(history, "bob").change("create_entity", name="Pharmacy")
        lines = await uma(history, "bob").export()
        await history.take("backup")
        await caller.take(lines, to_user=UMA)
        before = await graph_rows(history)
        (link,) = (await caller("list_links", entity="Doctor"))["items"]
        await caller.change("archive_aspect", entity="Clinic", aspect="visits")
        await caller.change("archive_link", link=link["id"])
        await caller.change("archive_entity", entity="Pharmacy")
        if is_undone:
            await caller.change("create_aspect", entity="Clinic", name="visits")
            await caller.change(
                "create_link", source_entity="Uma", target_entity="Doctor", link_type="uses"
            )
        kept = await graph_rows(history)
        assert len(before - kept) == (1 if is_undone else 3)
        await history.take("go_back")
        await uma(history).take(lines, to_user=UMA)
        assert await graph_rows(history) == kept


@pytest.mark.parametrize("is_undone", [False, True])
async def test_what_was_archived_in_a_graph_stays_archived(site: Site, is_undone: bool) -> None:
    async with AsyncExitStack() as stack:
        history = await begin(site, stack, "backup")
        caller = uma(history)
        await fill_graph(caller)
        await caller.change("create_entity", name="Pharmacy")
        before = await graph_rows(history)
        await history.take("backup")
        ((alias, link),) = await history.edge.world.rows(
            "SELECT a.id, d.id FROM entity_aliases a, entity_dependencies d"
        )
        await caller.change("archive_entity_alias", entity="Clinic", alias_id=alias.hex())
        await caller.change("archive_aspect", entity="Clinic", aspect="visits")
        await caller.change("archive_link", link=link.hex())
        await caller.change("archive_entity", entity="Pharmacy")
        if is_undone:
            await fill_graph(caller)
        kept = before & await graph_rows(history)
        assert len(before - kept) == (2 if is_undone else 4)
        await history.take("go_back")
        assert await graph_rows(history) == kept


async def test_an_archived_claim_does_not_get_its_former_value(site: Site) -> None:
    async with AsyncExitStack() as stack:
        history = await begin(site, stack, "backup")
        claim = {"entity": "Kim", "aspect": "home", "claim_key": "city"}
        for city in ("Oslo", "Rome"):
            await uma(history).change("set_claim_value", **claim, value=f"Kim lives in {city}")
        await history.take("backup")
        await uma(history).change("archive_entity", entity="Kim")
        await history.take("go_back")
        assert (await uma(history)("recall", query="Where does Kim live?"))["results"] == []


async def test_a_copy_that_was_deleted_after_the_backup_stays_out(site: Site) -> None:
    async with AsyncExitStack() as stack:
        history = await begin(site, stack, "backup")
        for text in (SICK, "The quagga likes hay."):
            await uma(history, "bob").note(text)
        lines = await uma(history, "bob").export()
        await history.take("backup")
        sick, _ = (await uma(history).take(lines, to_user=UMA))["results"]
        await uma(history)("delete", ids=[sick["id"]])
        await history.take("go_back")
        assert (await uma(history).take(lines, to_user=UMA))["refused"] == 1
        assert await uma(history).texts() == {"The quagga likes hay."}
