"""To whom a node passes on the tombstone of a copy."""

from __future__ import annotations

from storage.rows.mesh import outbox
from storage.rows.mesh.outbox import OutboxTopic
from tests.support.memory import World, lit
from tests.support.tombstones import PEER, apply, shared, signed_by, tombstone

RELAY = bytes([9]) * 16


async def test_a_tombstone_goes_back_to_the_peers_that_sent_the_copy(world: World) -> None:
    """Such a peer may have a copy of which no other node knows."""
    agent, _, memory = await shared(world)
    await world.change(
        "INSERT INTO seen (diff_id, first_hlc, drop_after, energy_in, energy_out, fanout, outcome,"
        f" senders) SELECT diff_id, hlc, drop_after, 0, 0, 0, 'stored', ARRAY[{lit(RELAY)},"
        f" {lit(PEER)}]::bytea[] FROM diffs"
        " ON CONFLICT (diff_id) DO UPDATE SET senders = excluded.senders"
    )
    await apply(world, signed_by(world, agent, tombstone(world, memory)), peer=PEER)
    waiting = await world.db.read(outbox.progress, OutboxTopic.TOMBSTONE, memory.id)
    assert waiting == {RELAY: "ready"}
