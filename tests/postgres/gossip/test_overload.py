"""A busy database or a stalled process slows gossip down, and nothing is lost or overstated."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from gossip import views
from gossip.drivers.copies import copy_store, outcome_log, repair
from gossip.settings import AckSettings
from storage.postgres.database_errors import LOCK_TIMEOUT, DatabaseUnavailable
from tests.support.mesh import FAST, MeshNode, Town, until
from tests.support.mesh_copies import holds
from tests.support.mesh_questions import SHIPS

pytestmark = pytest.mark.slow

SETTINGS = replace(FAST, keep_all=1_000, ack=AckSettings(timeout_s=0.2, retries=0))


async def pair(town: Town) -> tuple[MeshNode, MeshNode, Any]:
    a, b = [await town.node(name, settings=SETTINGS) for name in "ab"]
    writer = await a.agent("docker", SHIPS, await town.join("p", a, b))
    await a.linked(b)
    return a, b, writer


async def test_a_lock_timeout_closes_no_link_and_what_is_given_up_stays_in_the_backlog(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b, writer = await pair(town)
    link = a.mesh.members.channel(b.id)

    def times_out_twice(module: Any, name: str) -> None:
        work, errors = getattr(module, name), [DatabaseUnavailable(sqlstate=LOCK_TIMEOUT)] * 2

        async def attempt(*args: Any) -> Any:
            if errors:
                raise errors.pop()
            return await work(*args)

        monkeypatch.setattr(module, name, attempt)

    times_out_twice(copy_store, "_insert")
    times_out_twice(outcome_log, "record_outcomes")
    ids = await a.remember_many(writer, [f"{SHIPS} {n}" for n in range(20)])
    await holds(b, *ids)

    async def is_confirmed() -> bool:
        status = views.status(a.mesh)
        return not (
            await views.only_here(a.mesh) or status["backlog"] or status["unanswered_copies"]
        )

    await until(is_confirmed, "the acks")
    assert a.mesh.members.channel(b.id) is link

    await b.stop()
    ids += await a.remember_many(writer, [f"{SHIPS} later {n}" for n in range(40)])

    async def is_given_up() -> bool:
        return a.count("send_failed_total", "no_link") >= 40 and not a.mesh.walks.backlog()

    await until(is_given_up, "the queue is dropped")
    assert views.status(a.mesh)["backlog"] == (await views.backlog(a.mesh))[b.id] == 40

    batches, store = [], repair.store_copies

    async def counted(*args: Any) -> Any:
        batches.append(len(args[-1]))
        return await store(*args)

    monkeypatch.setattr(repair, "store_copies", counted)
    await b.start()
    await holds(b, *ids)
    await until(is_confirmed, "the backlog is gone")
    assert max(batches) > 1


async def test_copies_are_unconfirmed_from_the_moment_that_a_stalled_process_wakes(
    town: Town,
) -> None:
    _, b, writer = await pair(town)
    quarantines, now = b.mesh.replica.quarantines, b.mesh.replica.now

    async def has_caught_up() -> bool:
        return not b.searching.is_catching_up(writer.project_id)

    await until(has_caught_up, "the first pull")
    watch = quarantines.is_stalled.__self__
    watch._beat = type(now())(now().wall_ms - 35_000, now().mono_ms - 35_000)
    assert b.searching.is_catching_up(writer.project_id)
    pulls = b.count("repair_sessions_total", "tombstones")
    await until(has_caught_up, "another pull")
    assert quarantines.stalls == 1
    assert b.count("repair_sessions_total", "tombstones") > pulls
