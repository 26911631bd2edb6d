"""Stores what 0.7 added, as `launch.py` describes it, and records what each node shows of it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, TypeAlias

from tests.upgrade import launch
from tests.upgrade.launch import HOME, LONG_AGO, PROJECT, RETIRED, USER
from tests.upgrade.released import Released
from tests.upgrade.replay import until

Nodes: TypeAlias = Mapping[str, Released]
"""The nodes `a` and `b`, by name."""


def store_launch(nodes: Nodes) -> None:
    """Store everything but the last put of the contested item."""
    form_project(nodes)
    store_watches(nodes)
    store_items(nodes)
    store_runs(nodes)
    store_private_data(nodes)
    retire_agent(nodes)
    enforce_rules(nodes)


def form_project(nodes: Nodes) -> None:
    a, b = nodes["a"], nodes["b"]
    for node in (a, b):
        node.reload(gossip=launch.COPIES)
    a.post("/api/projects", name=PROJECT)
    ticket = a.post(f"/api/projects/{PROJECT}/tickets", ttl_seconds=86_400, uses=1)["ticket"]
    b.cli("join", ticket)
    for agent, home in HOME.items():
        nodes[home].post("/api/agents", name=agent, project=PROJECT, read_policy="shared")


def wait_for_all(nodes: Nodes, memory: str, user: str | None = None, *, held: bool = True) -> None:
    """Wait until both nodes hold a memory, or until neither does."""
    for name, node in nodes.items():
        reader = launch.AGENTS[name][0]
        until(lambda node=node, reader=reader: node.has(reader, memory, user) is held)


def share(nodes: Nodes, agent: str, text: str, user: str | None = None, **fields: Any) -> str:
    """Store a shared memory, and wait until both nodes have it."""
    given = {"visibility": "global"} | launch.for_user(user) | fields
    memory = nodes[HOME[agent]].remember(agent, text, **given)
    wait_for_all(nodes, memory, user)
    return memory


def store_watches(nodes: Nodes) -> None:
    """Each subscription gets one memory from before its start, and the others as they arrive."""
    for watch in launch.WATCHES.values():
        first, *later = watch.texts
        share(nodes, watch.author, first, watch.user, tags=watch.tags)
        launch.resume(nodes[HOME[watch.agent]].workspace, watch, after=0)
        for text in later:
            share(nodes, watch.author, text, watch.user, tags=watch.tags)


def store_items(nodes: Nodes) -> None:
    def write(
        agent: str, namespace: list[str], key: str, text: str | None, user: str | None
    ) -> None:
        def read(name: str) -> str | None:
            reader = launch.AGENTS[name][0]
            return launch.shared_items(nodes[name], reader, namespace, user).get(key)

        launch.write_item(nodes[HOME[agent]], agent, namespace, key, text, user)
        until(lambda: all(read(name) == text for name in nodes))

    for agent, user, key, text in launch.ITEM_WRITES:
        write(agent, launch.PLAN, key, text, user)
    (agent, text), _ = launch.CONTESTED_WRITES.items()
    write(agent, launch.CONTESTED, launch.CONTESTED_KEY, text, None)


def contest_item(a: Released) -> None:
    """Replace an item of `b`, which has stopped and so cannot delete its own value."""
    _, (agent, text) = launch.CONTESTED_WRITES.items()
    launch.write_item(a, agent, launch.CONTESTED, launch.CONTESTED_KEY, text, None)


def store_runs(nodes: Nodes) -> None:
    for user, turns in launch.RUN_TURNS.items():
        for agent, role, text in turns:
            turn = launch.append_turn(nodes[HOME[agent]], agent, user, role, text)
            wait_for_all(nodes, turn, user)


def store_private_data(nodes: Nodes) -> None:
    for agent, data in launch.PRIVATE_DATA.items():
        node = nodes[HOME[agent]]
        node.remember(agent, data.note, user_id=USER)
        for session, text in ((launch.RUN, data.aside), (launch.PRIVATE_CHAT, data.chat)):
            launch.append_turn(
                node, agent, USER, "user", text, session=session, visibility="private"
            )


def retire_agent(nodes: Nodes) -> None:
    correction, finding = launch.FINDINGS
    outdated = share(nodes, "researcher", launch.OUTDATED_FINDING)
    share(nodes, RETIRED, correction, replaces=[outdated])
    share(nodes, RETIRED, finding)
    nodes["a"].remember(RETIRED, launch.PRIVATE_DOUBT, visibility="private")
    assert nodes["a"].post("/api/agents/retire", agent_id=RETIRED)["forgotten"] == 1


def enforce_rules(nodes: Nodes) -> None:
    """Run the policy together with the mistaken rule, and leave the policy alone in force."""
    a = nodes["a"]

    def share_old(text: str, tag: str, **fields: Any) -> str:
        return share(nodes, "monitor", text, tags=[tag], created_at=LONG_AGO, **fields)

    due = [share_old(text, "audit") for text in launch.AUDITS]
    due.append(share_old(launch.OLD_ROUTINE, "routine"))
    discarded = share_old(launch.DISCARDED_AUDIT, "audit")
    a.post("/api/memory/delete", agent_id="monitor", id=discarded)
    share_old(launch.KEPT_ROUTINES["pinned"], "routine", pinned=True)
    share(nodes, "monitor", launch.KEPT_ROUTINES["recent"], tags=["routine"])
    messages = [
        {"role": role, "content": text, "created_at": LONG_AGO}
        for role, text in zip(("user", "assistant"), launch.OLD_TURNS, strict=True)
    ]
    a.post("/api/sessions/append", messages=messages, only_new=True, **launch.OLD_CHAT)
    a.post("/api/sessions/end", summary=launch.OLD_SUMMARY, **launch.OLD_CHAT)

    a.reload(retention=launch.POLICY | {"rules": [*launch.POLICY["rules"], launch.MISTAKEN_RULE]})
    a.post("/api/repair/retention-sweep")
    for memory in (*due, discarded):
        wait_for_all(nodes, memory, held=False)
    a.reload(retention=launch.POLICY)
    nodes["b"].reload(retention={"conversation_ttl": launch.POLICY["conversation_ttl"]})
    for node in nodes.values():  # so that the rules do not wait for their minute at the next start
        node.post("/api/repair/retention-sweep")


def record_launch(node: Released) -> dict[str, Any]:
    """The `values` that the node must answer again, and the deliveries to its `watches`."""
    name = node.workspace.name
    watches = {key: each for key, each in launch.WATCHES.items() if HOME[each.agent] == name}
    return {
        "values": [request | node.answer(request) for request in requests(name)],
        "watches": {key: launch.resume(node.workspace, each, 0) for key, each in watches.items()},
    }


def requests(name: str) -> Iterator[dict[str, Any]]:
    """Reads of all that a node holds in the project, apart from the contested item."""

    def request(route: str, body: Any = None, **query: Any) -> dict[str, Any]:
        return {"route": route, "body": body, "query": query}

    for agent in launch.AGENTS[name]:
        yield request(f"/api/agents/{agent}")
        for user, turns in launch.RUN_TURNS.items():
            if any(speaker == agent for speaker, _, _ in turns):
                reader = {"agent_id": agent} | launch.for_user(user)
                yield request("/api/sessions/transcript", session=launch.RUN, **reader)
        if agent in launch.PRIVATE_DATA:
            reader = {"agent_id": agent, "user_id": USER}
            yield request("/api/sessions/transcript", session=launch.PRIVATE_CHAT, **reader)
            yield request("/api/sessions", **reader)
            yield request("/api/memories", include_general=False, limit=200, **reader)
    agent = launch.AGENTS[name][0]
    for kind in ("fact", "turn"):
        yield request("/api/memories", agent_id=agent, type=kind, limit=200)
    for user in (None, USER):
        asked = {"agent_id": agent, "namespace": launch.PLAN, "shared": True, "refresh_ttl": False}
        yield request("/api/items/search", asked | launch.for_user(user))
