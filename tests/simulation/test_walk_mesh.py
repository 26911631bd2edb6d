import pytest

from gossip.settings import GossipSettings
from ops.bench.gossip.walk import VIEWS, simulate
from ops.bench.gossip.walk_mesh import Faults, WalkMesh

CALM = Faults()
ROUGH = Faults(loss=0.05, repeat=0.05, delay_ms=(1, 200))


@pytest.mark.slow
@pytest.mark.parametrize("size, known_share", [(30, 1.0), (30, 0.5), (60, 0.5), (60, 1.0)])
@pytest.mark.parametrize("faults", [CALM, ROUGH], ids=["calm", "rough"])
def test_sends_stay_within_the_budget_and_wanting_nodes_are_reached(size, known_share, faults):
    mesh = WalkMesh(size, 11, known_share=known_share, faults=faults)
    for _ in range(30):
        mesh.publish()
        mesh.run(mesh.now + 500)
    mesh.run()
    mesh.finally_bounded()
    assert not any(node.walk.unacked for node in mesh.nodes.values())
    assert mesh.metrics["energy_violation_total", ""] == 0
    assert mesh.recall() >= 0.99


@pytest.mark.slow
@pytest.mark.parametrize("size, diffs", [(50, 60), (200, 15), (1_000, 2)])
@pytest.mark.parametrize("view", VIEWS)
def test_the_walk_meets_its_targets_at_a_fraction_of_the_baselines(size, diffs, view):
    found = simulate(size, diffs, view, "calm", 1)
    walk = found.pop(view)
    assert walk.recall >= 0.99
    assert walk.cost <= VIEWS[view][1]
    assert all(other.recall > 0.97 and other.cost > 30 for other in found.values())


@pytest.mark.parametrize("topics", [1, 3, 20])
def test_a_fully_known_mesh_sends_once_to_each_node_that_wants(topics):
    mesh = WalkMesh(120, 3, topics=topics)
    diffs = [mesh.publish() for _ in range(5)]
    mesh.run()
    for diff in diffs:
        receivers = [to for _, to, diff_id in mesh.sent_pairs if diff_id == diff.diff_id]
        assert sorted(receivers) == sorted(mesh.wanting(diff))


@pytest.mark.parametrize("known_share", [0.0, 0.05, 0.3])
@pytest.mark.parametrize("eps", [0.0, 0.03, 0.12, 0.5])
def test_exploration_keeps_to_its_share_and_nobody_gets_two_copies(known_share, eps):
    mesh = WalkMesh(80, 2, known_share=known_share, settings=GossipSettings(eps=eps))
    for _ in range(10):
        mesh.publish()
    mesh.run()
    mesh.finally_bounded()
    assert (mesh.explored.total() > 0) == (eps > 0)
    assert len({(to, diff_id) for _, to, diff_id in mesh.sent_pairs}) == len(mesh.sent_pairs)


@pytest.mark.parametrize("known_share", [1.0, 0.5])
def test_the_branches_of_nodes_that_are_down_go_to_others(known_share):
    mesh = WalkMesh(60, 8, topics=1, known_share=known_share)
    origin, *others = mesh.nodes.values()
    for node in others[::4]:
        node.up = False
    diff = mesh.publish(origin.id)
    mesh.run()
    mesh.finally_bounded()
    assert all(diff.diff_id in node.stored for node in others if node.up)


def test_energy_is_spent_passed_on_or_counted_as_residue():
    mesh = WalkMesh(40, 9, known_share=0.5)
    diff = mesh.publish()
    mesh.run()
    spent = mesh.metrics["energy_spent_total", ""]
    assert spent + mesh.metrics["energy_residual_total", ""] == diff.e0_milli
    assert spent >= 1_000 * mesh.sends[diff.diff_id]


@pytest.mark.slow
@pytest.mark.parametrize("condition", ["loss", "churn", "partition"])
def test_one_seed_is_one_run(condition):
    first, second = (simulate(50, 45, "sixth", condition, 21) for _ in range(2))
    assert first == second
    assert first["sixth"].recall > 0.6
