"""A memory's home decides how long it is kept, and its peers follow."""

from __future__ import annotations

from datetime import timedelta

import pytest

from storage.rows.local import node_state
from tests.support.mesh import until
from tests.support.retention import configure, recover_all, sweep
from tests.support.tables import tables_with
from tests.support.team import all_find, pair

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("is_offline", [False, True])
async def test_peers_drop_their_copies_and_get_recovered_ones_again(town, is_offline):
    ann, bob = await pair(town)
    long_ago = ann.node.wall() - timedelta(days=10)
    anns, bobs = "The staging port is quartz", "Bob has moved the staging port twice"
    await ann.says(anns, created_at=long_ago)
    await bob.says(bobs, created_at=long_ago)
    await all_find([ann, bob], anns, bobs)
    if is_offline:
        await bob.node.stop()
    configure(ann.node, rules=[{"project": "team", "ttl": "7d"}])
    assert await sweep(ann.node) == 1
    if is_offline:
        await bob.node.start()
    await all_find([ann, bob], bobs)
    assert await tables_with(bob.node, "quartz") == []

    configure(ann.node)
    assert await recover_all(ann.node) == (1, 0, 0)
    await all_find([ann, bob], anns, bobs)


async def test_a_peer_confirms_the_clock_of_a_node_that_was_off(town):
    ann, bob = await pair(town)
    await ann.node.stop()
    long_ago = bob.node.wall() - timedelta(days=60)
    await bob.node.db.transact(node_state.set_last_run, node_state.CLOCK_CHECK, long_ago)
    guard = bob.node.services.workers.retention.clock
    assert not await guard.is_trusted()
    await ann.node.start()
    await until(guard.is_trusted, "bob trusts his clock")
