"""The failure detector and the choice of links together, on a simulated network."""

import pytest

from gossip.cores.liveness import PeerState
from gossip.settings import GossipSettings, MembershipSettings
from ops.bench.gossip.overlay_mesh import OverlayMesh


@pytest.mark.slow
def test_a_sparse_mesh_survives_loss_and_follows_nodes_that_freeze_and_return():
    mesh = OverlayMesh(24, 1, GossipSettings(membership=MembershipSettings(links=8)))

    def all_agree():
        running = {node.id for node in mesh.running()}
        return all(node.liveness.live() == running - {node.id} for node in mesh.running())

    mesh.run(20)
    assert max(len(node.links) for node in mesh.running()) <= 8
    mesh.loss = 0.1
    mesh.run(40)
    assert PeerState.DEAD not in {state for *_, state in mesh.verdicts}

    mesh.loss, frozen = 0, mesh.running()[:8]
    for node in frozen:
        node.is_running = False
    mesh.run(30)
    assert all_agree()

    for node in frozen:
        node.is_running = True
    mesh.run(60)
    assert all_agree()
