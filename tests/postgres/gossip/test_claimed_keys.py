"""A member can neither take the keys of another nor take back its own."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from gossip.drivers.members import card_exchange
from gossip.wire.messages import Cards
from storage.identity import records
from storage.identity.records import InvalidRecord, NodeCard
from storage.signers import peer_keys
from storage.signers.peer_keys import KeyProof
from tests.support.mesh import Town, until

pytestmark = pytest.mark.slow


async def test_a_member_cannot_claim_the_keys_of_a_third(town: Town) -> None:
    """Not even before the third has shown them."""
    a, liar, third = [await town.node(name) for name in ("a", "liar", "third")]
    await town.join("p", a, liar)
    await a.linked(liar)

    async def has_keys() -> bool:
        return bool(await a.mesh.replica.db.read(peer_keys.known))

    await until(has_keys, "the keys of the liar")
    before = await a.mesh.replica.db.read(peer_keys.known)
    own, theirs = (peer_keys.prove(each.id, each.mesh.replica.node.keys) for each in (liar, third))
    card = records.decode(
        records.parse_signed(card_exchange.node_card(liar.mesh.replica)).b, NodeCard
    )
    lies: tuple[NodeCard | KeyProof, ...] = (
        replace(card, ledger=theirs.ledger),
        replace(own, ledger=theirs.ledger, by_ledger=theirs.by_ledger),
        theirs,
    )
    channel = a.mesh.links.live(liar.id)[0]
    for lie in lies:
        wire = records.sign_record(
            liar.mesh.replica.node.identity.private_key, records.DOMAIN_CARD, lie
        )
        await a.mesh.cards.take(channel, Cards((wire,)))
        assert await a.mesh.replica.db.read(peer_keys.known) == before
    lent = peer_keys.prove(third.id, liar.mesh.replica.node.keys)
    with pytest.raises(InvalidRecord, match="another node"):
        await a.mesh.replica.db.transact(peer_keys.accept, third.id, lent)
    await a.mesh.replica.db.transact(peer_keys.accept, third.id, theirs)
