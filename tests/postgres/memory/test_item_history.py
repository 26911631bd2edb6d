"""The history has no value of an item, however the item was written."""

from __future__ import annotations

import pytest

from mnemesh.client import item_draft
from storage.postgres.migrate import MIGRATIONS
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

PROFILE = ("profile",)
TEXTS = "SELECT string_agg(concat(old_content, new_content), '' ORDER BY id) FROM memory_history"


@pytest.mark.parametrize("options", [{}, {"visibility": "global"}, {"shared": True}])
async def test_no_write_of_an_item_leaves_a_value_in_the_history(port: Port, options) -> None:
    async with port.client() as client:
        await client.put_item(PROFILE, "health", {"note": "epilepsy"}, **options)
        batch = [item_draft(PROFILE, key, {"note": "asthma"}) for key in ("health", "other")]
        await client.put_items(batch, **options)
        item = await client.get_item(PROFILE, "health")
        await client.delete(item.id)
        await client.recover(item.id)
        assert (await client.get_item(PROFILE, "health")).value == {"note": "asthma"}
        await client.delete_items([(PROFILE, "other")], shared="shared" in options)
        events = [each.event for each in await client.history(item.id)]
        await client.remember("A plain memory")
    assert events == ["created", "updated", "deleted", "recovered"]
    assert await port.edge.world.value(TEXTS) == "A plain memory"


async def test_an_upgrade_removes_recorded_values_and_hides_those_under_a_hold(port: Port) -> None:
    world = port.edge.world
    async with port.client() as client:
        await client.put_item(PROFILE, "free", {"note": "epilepsy"})
        await client.put_item(PROFILE, "held", {"note": "asthma"})
        await client.remember("A plain memory")
        held = await client.get_item(PROFILE, "held")
        await client.api.place_hold(memories=[held.id], ground="law")
        await world.change(
            "UPDATE memory_history h SET new_content = m.content FROM memories m "
            "WHERE m.id = h.memory_id"
        )
        await world.change((MIGRATIONS / "0090_pre_item_history.sql").read_text())
        assert [each.new_content for each in await client.history(held.id)] == [None]
    assert await world.value(TEXTS) == "asthmaA plain memory"
