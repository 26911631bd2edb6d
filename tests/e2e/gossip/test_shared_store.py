"""One LangGraph store for agents on two real nodes."""

import pytest

import mnemesh
from mnemesh.adapters.langgraph import MnemeshStore
from ops.mesh.mesh_run import wait_until
from tests.e2e.programs import programs

pytestmark = pytest.mark.e2e

ARRIVAL_S = 60.0
FINDINGS = ("team", "findings")


@pytest.fixture
def clients():
    """The clients of ann and bob, each on a node of their own."""
    with (
        programs("1", "2") as (one, two),
        mnemesh.open(one.workspace) as here,
        mnemesh.open(two.workspace) as there,
    ):
        here.api.create_project("team")
        there.api.redeem_ticket(here.api.issue_ticket("team").ticket)

        def has_joined():
            return bool(there.api.list_projects().projects)

        wait_until(has_joined, ARRIVAL_S, "the join")
        for node, name in ((here, "ann"), (there, "bob")):
            node.api.put_agent(name, project="team", read_policy="shared")
        with (
            mnemesh.BlockingClient(one.workspace, agent="ann") as ann,
            mnemesh.BlockingClient(two.workspace, agent="bob") as bob,
        ):
            yield ann, bob


def all_have(stores, value):
    def agree():
        found = [store.get(FINDINGS, "toll") for store in stores]
        return [item and item.value for item in found] == [value] * len(stores)

    wait_until(agree, ARRIVAL_S, f"the value {value}")
    for store in stores:
        assert [item.value for item in store.search(("team",))] == ([value] if value else [])
        assert store.list_namespaces() == ([FINDINGS] if value else [])


def test_colleagues_on_two_nodes_use_one_store(clients):
    stores = ann, bob = [MnemeshStore(client, shared=True) for client in clients]
    old, new = {"text": "The bridge toll", "euros": 12}, {"text": "A ferry", "euros": 14}
    ann.put(FINDINGS, "toll", old)
    all_have(stores, old)
    bob.put(FINDINGS, "toll", new)
    all_have(stores, new)
    assert ann.get(FINDINGS, "toll").updated_at.timestamp() == pytest.approx(
        bob.get(FINDINGS, "toll").updated_at.timestamp(), abs=0.001
    )
    for store in stores:
        assert [item.value for item in store.search(("team",), query="bridge toll")] == [new]
        assert store.search(("team",), filter={"euros": 12}) == []

    ann.put(FINDINGS, "toll", old, index=False)
    all_have(stores, old)
    assert bob.search(("team",), query="bridge toll") == []
    bob.delete(FINDINGS, "toll")
    all_have(stores, None)
    for client in clients:
        wait_until(lambda client=client: not client.recall("ferry toll").hits, ARRIVAL_S, "no hit")
    ann.put(FINDINGS, "toll", old)
    all_have(stores, old)
    bob.put(FINDINGS, "toll", new, ttl=0.05)
    all_have(stores, None)

    of_ada = [MnemeshStore(client, shared=True, user_id="ada") for client in clients]
    of_ada[0].put(FINDINGS, "toll", old)
    all_have(of_ada, old)
    all_have(stores, None)
    clients[0].api.erase_user("ada", project="team")
    all_have(of_ada, None)

    with mnemesh.without_user():
        bob.put(FINDINGS, "toll", old)
        all_have(stores, old)
        ann.put(FINDINGS, "toll", new)
    all_have(stores, new)
    wait_until(lambda: clients[1].get_item(FINDINGS, "toll") is None, ARRIVAL_S, "the deletion")
    clients[0].api.erase({"kind": "agent", "id": "ann"})
    all_have([bob], None)
