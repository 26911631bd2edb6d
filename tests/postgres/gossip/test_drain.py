"""A stopping node first hands its last changes to the members that it can reach."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from gossip.drain import drain
from gossip.drivers.copies.copy_exchange import CopyExchange
from storage.model import ReadPolicy
from tests.support.mesh import FAST, until
from tests.support.mesh_copies import SOUP, holds
from tests.support.mesh_questions import SHIPS

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("walks_only")]

DAY_MS = 86_400_000
WARNING = "members have not confirmed all changes"


@pytest.fixture(autouse=True)
def long_limit(monkeypatch):
    """A busy machine must not end the wait early."""
    monkeypatch.setattr("gossip.drain.DRAIN_S", 25.0)


async def server_and_job(town, interest=SHIPS, min_copies=0):
    server = await town.node("server")
    job = await town.node("job", settings=replace(FAST, min_copies=min_copies, listen=None))
    team = await town.join("p", server, job)
    writer = await job.agent("docker", SHIPS, team, ReadPolicy.SHARED)
    await server.agent("reader", interest, team, ReadPolicy.SHARED)
    await job.linked(server)
    return server, job, writer


async def stop_gracefully(node):
    await drain(node.mesh)
    await node.stop()


@pytest.mark.parametrize("down_ms", [0, DAY_MS], ids=["at once", "after a day"])
async def test_a_short_run_hands_over_its_writes_and_forgets(town, caplog, down_ms):
    server, job, writer = await server_and_job(town)
    old = await job.remember(writer, f"{SHIPS} on Mondays")
    await holds(server, old.id)
    await job.stop()

    await job.start(down_ms=down_ms)
    await job.forget(writer, old.id)
    texts = [f"{SHIPS} {number}" for number in range(20)] + [f"{SHIPS} " * 1_000]
    new = await job.remember_many(writer, texts)
    await stop_gracefully(job)

    assert await server.live() == set(new)
    assert WARNING not in caplog.text


@pytest.mark.parametrize("interest", [SHIPS, SOUP], ids=["wanted", "unwanted"])
async def test_the_next_run_hands_over_what_was_written_offline(town, caplog, interest):
    server, job, writer = await server_and_job(town, interest, min_copies=1)
    await server.stop()
    fact = await job.remember(writer, f"{SHIPS} on Mondays")
    await until(lambda: job.value("SELECT count(*) FROM seen"), "the walk has started")
    await stop_gracefully(job)

    await server.start()
    await job.start()
    await stop_gracefully(job)

    assert await server.live() == {fact.id}
    assert WARNING not in caplog.text


async def test_a_run_does_not_wait_for_a_member_that_is_off(town, caplog):
    server, job, writer = await server_and_job(town, min_copies=1)
    await job.stop()
    await server.stop()

    await job.start(down_ms=DAY_MS)
    await job.remember(writer, f"{SHIPS} on Mondays")
    await stop_gracefully(job)

    assert WARNING not in caplog.text


async def test_a_member_that_does_not_answer_cannot_prevent_the_stop(town, caplog, monkeypatch):
    _, job, writer = await server_and_job(town)
    monkeypatch.setattr("gossip.drain.DRAIN_S", 0.3)
    monkeypatch.setattr(CopyExchange, "take", AsyncMock())

    await job.remember(writer, f"{SHIPS} on Mondays")
    await stop_gracefully(job)

    assert WARNING in caplog.text
