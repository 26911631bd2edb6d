"""The knowledge graph."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from ops.bench.breadth.call import Call, Job
from ops.bench.breadth.store import AGENT, Store, claim, new_name


def graph(store: Store) -> Iterator[Call]:
    get = partial(store.get, agent_id=AGENT)
    post = partial(store.post, agent_id=AGENT)
    apply = partial(post, "/api/ontology/operations/apply", general=True)

    def add_claim() -> object:
        return apply(**claim("Thing 5", "about", new_name(), store.text()))

    def add_entity() -> object:
        return apply(operation="create_entity", payload={"name": f"Place {new_name()}"})

    yield Call("graph, entities", partial(get, "/api/knowledge/entities", limit=50))
    yield Call("graph, tree", partial(get, "/api/knowledge/navigation/tree", entity="Thing 3"))
    yield Call(
        "graph, expand", partial(post, "/api/knowledge/expand", entity="The user", user_id="known")
    )
    yield Call("graph, add a claim", add_claim)
    yield Call("graph, add an entity", add_entity)
    yield Call("graph, constellation", partial(get, "/api/knowledge/constellation"))
    for name in ("contradictions", "proposals"):
        yield Call(f"graph, {name}", partial(get, f"/api/ontology/{name}"))
    whole_graph = {
        "find an entity": partial(get, "/api/knowledge/entities", q="ing 17", limit=10),
        "counts": partial(get, "/api/knowledge/stats"),
        "communities": partial(get, "/api/knowledge/communities"),
        "network": partial(get, "/api/knowledge/network", limit=10_000),
        "hygiene": partial(get, "/api/knowledge/hygiene"),
        "consolidate": partial(post, "/api/ontology/consolidate"),
        "duplicates": partial(post, "/api/ontology/proposals/repair/duplicates"),
    }
    for name, work in whole_graph.items():
        yield Call(f"graph, {name}", work, Job.EVERY_ROW)
