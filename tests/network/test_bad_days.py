"""Nodes that were off, joined late, or ran another model."""

from __future__ import annotations

from ops.network.hosts import Host, Network, await_links, on_each, start_project, until
from tests.network.team import COOKING, RECIPES, add_agent, recall, remember, rows, texts

THREE_DAYS_LATER = """
WITH old AS (DELETE FROM diffs RETURNING *)
INSERT INTO diffs SELECT (jsonb_populate_record(NULL::diffs, to_jsonb(old) || jsonb_build_object(
    'expires_at', expires_at - interval '3 days', 'drop_after', drop_after - interval '3 days'
))).* FROM old"""


def test_copies_are_marked_until_a_laptop_has_caught_up(network: Network) -> None:
    hub, ann = network.server("hub"), network.laptop("ann")
    start_project("team", hub, ann)
    on_each((hub, ann), lambda host: add_agent(host, COOKING))
    many = [f"{recipe}, for {number} guests" for recipe in RECIPES for number in range(10)]
    ids = remember(hub, many)
    until(lambda: texts(ann) == set(many), "the copies")
    ann.down()
    hub.api.forget("hub", ids)
    assert hub.api.get("/api/members")["members"][0]["backlog"] == len(ids)

    ann.block()
    ann.up()
    found = recall(ann, "roast chicken")
    assert found["meta"]["degraded"][:2] == ["copies: catching up", "copies: not in step"]
    assert {hit["unconfirmed"] for hit in found["results"]} == {True}
    said = ann.run("recall", "roast chicken", "--agent", "ann")
    assert "unconfirmed" in said.stdout
    assert "has not caught up" in said.stderr

    ann.unblock()
    until(lambda: not recall(ann, "roast chicken")["meta"]["degraded"], "the deletions")
    assert recall(ann, "roast chicken")["results"] == []
    until(lambda: hub.member(ann)["backlog"] == 0, "the acknowledgements")


def test_a_laptop_gets_old_memories_from_a_holder_while_their_author_is_off(
    network: Network,
) -> None:
    hub, ann, bob = network.server("hub"), network.laptop("ann"), network.laptop("bob")
    start_project("team", hub, ann, bob)
    on_each((hub, ann, bob), lambda host: add_agent(host, COOKING))
    bob.down()
    remember(ann, RECIPES)
    until(lambda: texts(hub) == set(RECIPES), "copies on the server")
    ann.down()
    rows(hub, THREE_DAYS_LATER)
    hub.run("retention", "run")
    assert rows(hub, "SELECT FROM diffs WHERE drop_after < now()") == []

    bob.up()
    until(lambda: texts(bob) == set(RECIPES), "the old memories")


def test_what_was_written_with_another_model_travels_after_re_embedding(network: Network) -> None:
    hub, ann = network.server("hub"), network.laptop("ann")
    start_project("team", hub, ann)
    on_each((hub, ann), lambda host: add_agent(host, COOKING))

    def switch_model(host: Host, **embedding: str) -> None:
        host.down()
        host.configure(embedding=embedding)
        host.run("reembed", "--model", "bundled")
        host.up()

    switch_model(ann, document_prefix="passage: ")
    await_links(hub, ann)
    remember(ann, RECIPES)
    assert "model_mismatch" in hub.run("status", "--json", check=False).stdout
    switch_model(ann)
    until(lambda: texts(hub) == set(RECIPES), "the memories")
