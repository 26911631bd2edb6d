"""Shared items between nodes: each node ends with the same value, whatever arrived first."""

from __future__ import annotations

import json
from datetime import timedelta

import pytest

from node.memory.items import outdated, store
from node.memory.items.store import NewItem
from tests.support.mesh import FAST, town, until
from tests.support.team import pair

__all__ = ["town"]

pytestmark = [pytest.mark.postgres, pytest.mark.slow]

TOLL = (("team",), "toll")


async def put(member, value, **options):
    item = NewItem(TOLL, json.dumps(value), **options)
    await store.put(member.node.context, member.agent, [item], shared=True)


async def value_at(member):
    found = await store.get(member.node.context, member.agent, [TOLL], refresh=True, shared=True)
    return json.loads(found[TOLL].memory.content) if found else None


async def all_have(members, value, rows=1):
    """Waits until the older items are deleted, too."""

    async def agree():
        counting = "SELECT count(*) FROM live_rows WHERE source_type = 'store-item'"
        found = [(await value_at(each), await each.node.value(counting)) for each in members]
        return found == [(value, rows)] * len(members)

    await until(agree, f"all have {value}")


async def test_writes_while_apart_end_with_the_later_one(town):
    team = ann, bob = await pair(town)
    await bob.node.stop()
    await put(ann, {"by": "ann"})
    await ann.node.stop()
    await bob.node.start()
    await put(bob, {"by": "bob"})
    await ann.node.start()
    await all_have(team, {"by": "bob"})


async def test_an_expired_value_also_ends_the_older_one_of_a_node_that_was_away(town):
    team = ann, bob = await pair(town)
    await put(ann, {"by": "ann"})
    await all_have(team, {"by": "ann"})
    await ann.node.stop()
    await put(bob, {"by": "bob"}, ttl_s=60)
    ann.node.skew = bob.node.skew = timedelta(seconds=61)
    await bob.node.services.workers.retention.tick()
    assert await value_at(bob) is None
    await outdated.review(bob.node.context)
    await ann.node.start()
    await all_have(team, None)


async def test_a_node_that_keeps_only_its_interests_gets_every_shared_item(town):
    team = ann, bob = await pair(town, FAST)
    await put(ann, {"text": "the bridge toll"})
    await all_have(team, {"text": "the bridge toll"})
    await ann.node.stop()
    await put(bob, {"text": "a ferry"}, index=())
    await ann.node.start()
    await all_have(team, {"text": "a ferry"})
    assert await store.delete_shared(ann.node.context, ann.agent, [TOLL]) == 1
    await all_have(team, None)
