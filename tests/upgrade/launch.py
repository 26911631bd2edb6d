"""What the project `launch` of the nodes `a` and `b` holds, from 0.7 on.

`record_launch.py` stores it and `test_launch.py` reads it. The project is apart from `team`, so
that the data of earlier releases stays as their tests expect it.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

from mnemesh import BlockingClient
from tests.upgrade.replay import Caller

PROJECT = "launch"
AGENTS = {"a": ("researcher", "buyer", "monitor"), "b": ("planner", "writer")}
"""The active agents of each node."""
RETIRED = "scout"
"""An agent of `a`."""
HOME = {agent: node for node, agents in AGENTS.items() for agent in agents} | {RETIRED: "a"}
USER = "uma"
COPIES = {"keep_all": 20_000, "min_copies": 2, "keep_users": True}
"""The settings of `gossip` with which a new workspace gets every shared memory."""

# Retention

LONG_AGO = "2001-02-03T04:05:06Z"
POLICY = {
    "conversation_ttl": "20y",
    "rules": [{"agent": "monitor", "tags": "routine", "ttl": "20y"}],
}
"""What is dated `LONG_AGO` was due when it was recorded, and nothing else is due for 20 years."""
MISTAKEN_RULE = {"project": PROJECT, "tags": "audit", "ttl": "7d"}
"""It has run once, and was then taken out of the configuration."""
AUDITS = ("The audit of the brakes found no fault", "The audit of the frames found a crack")
"""Shared memories of the monitor that the mistaken rule has deleted."""
DISCARDED_AUDIT = "The audit of the bells was called off"
"""The monitor had deleted this one itself."""
OLD_ROUTINE = "The compressor was drained"
"""The rule of the policy has deleted it."""
KEPT_ROUTINES = {"recent": "The kiln was swept", "pinned": "The fire doors were checked"}
OLD_CHAT = {"agent_id": "monitor", "user_id": "otto", "session": "long ago"}
"""A session that `conversation_ttl` has deleted, with its summary."""
OLD_TURNS = ("Is the workshop open on Sundays?", "Only until noon.")
OLD_SUMMARY = "A question about opening hours"

# Subscriptions


class Watch(NamedTuple):
    """A subscription, and the texts that `author` has shared for it, with `tags`."""

    agent: str
    wish: dict[str, Any]
    author: str
    texts: tuple[str, ...]
    tags: tuple[str, ...] = ()
    user: str | None = None


WATCHES = {
    "subject": Watch(
        "buyer",
        {"about": "battery cells and battery packs"},
        "planner",
        ("Two battery packs caught fire", "The new battery cells hold more charge"),
    ),
    "filter": Watch(
        "writer",
        {"filters": {"tags": "urgent"}},
        "researcher",
        ("The printer needs the leaflet today", "The hall must be booked by Friday"),
        tags=("urgent",),
    ),
    "user": Watch(
        "researcher",
        {"filters": {"tags": "order"}},
        "writer",
        ("A green bicycle was ordered", "A wicker basket was ordered"),
        tags=("order",),
        user=USER,
    ),
}

# Shared items

PLAN = ["launch", "plan"]
ITEM_WRITES = (
    ("researcher", None, "motto", "Ride on"),
    ("researcher", None, "toll", "12 euros"),
    ("planner", None, "toll", "14 euros"),
    ("writer", None, "venue", "the old depot"),
    ("buyer", None, "venue", "the town hall"),
    ("researcher", None, "draft", "first thoughts"),
    ("planner", None, "draft", None),
    ("writer", USER, "saddle", "leather"),
)
"""The agent, user, key and text of each put in `PLAN`, in order. Without a text, it is a delete."""
CONTESTED = ["launch", "contested"]
CONTESTED_KEY = "date"
CONTESTED_WRITES = {"planner": "in May", "researcher": "in June"}
"""The second was put when `b` had stopped, so the first is still live on both nodes."""

# The retired agent

OUTDATED_FINDING = "Lumo delivers the motors in two weeks"
"""The researcher has stored it, and the first of the findings corrects it."""
FINDINGS = ("Lumo needs five weeks for the motors", "Kessa has tyres in stock")
PRIVATE_DOUBT = "Kessa may be bluffing"
"""The retirement has forgotten it."""

# A team's run

RUN = "run-1"
"""The key of the session under which all agents append, with and without the user."""
RUN_TURNS = {
    None: (
        ("planner", "user", "Which gearbox should the cargo model get?"),
        ("researcher", "assistant", "The hub gearbox needs the least care."),
        (RETIRED, "assistant", "Two dealers confirm that."),
        ("writer", "assistant", "The brochure could stress that point."),
        ("buyer", "assistant", "It costs forty euros more."),
        ("researcher", "assistant", "The saved repairs make up for it."),
        ("planner", "assistant", "We take the hub gearbox."),
    ),
    USER: (
        ("buyer", "user", "When will my bicycle arrive?"),
        ("planner", "assistant", "The frame is painted on Monday."),
        ("researcher", "assistant", "The courier then takes three days."),
        ("writer", "assistant", "It should reach you on Thursday."),
        ("buyer", "user", "Thursday suits me."),
    ),
}
"""The agent, role and text of each shared turn, by user and in the order of time."""


class PrivateData(NamedTuple):
    """What one agent keeps to itself about the user."""

    note: str
    aside: str
    """A turn under the key `RUN`, after the shared ones."""
    chat: str
    """The turn of the session `PRIVATE_CHAT`."""


PRIVATE_CHAT = "in private"
PRIVATE_DATA = {
    "buyer": PrivateData("Pays in instalments", "Could I pay later?", "What is my balance?"),
    "planner": PrivateData("Is away in August", "Ring twice at the gate.", "Is the slot fixed?"),
}


def for_user(user: str | None) -> dict[str, str]:
    """The field that names a user in a request, if there is one."""
    return {} if user is None else {"user_id": user}


def texts_of(http: Caller, reader: str, user: str | None = None, **filters: Any) -> set[str]:
    """The current texts that an agent reads; with a user, only those of that user."""
    own = {} if user is None else {"user_id": user, "include_general": False}
    listed = http.get("/api/memories", agent_id=reader, limit=200, **own, **filters)
    return {each["content"] for each in listed["memories"]}


def shared_items(
    http: Caller, agent: str, namespace: list[str], user: str | None = None
) -> dict[str, str]:
    """The texts of the shared items that an agent reads, by key."""
    asked = {"agent_id": agent, "namespace": namespace, "shared": True} | for_user(user)
    found = http.post("/api/items/search", **asked)["items"]
    return {each["key"]: each["value"]["text"] for each in found}


def write_item(
    http: Caller,
    agent: str,
    namespace: list[str],
    key: str,
    text: str | None,
    user: str | None,
    **fields: Any,
) -> None:
    """Put a shared item, or delete it if there is no text."""
    writer = {"agent_id": agent, "shared": True} | for_user(user)
    place = {"namespace": namespace, "key": key}
    if text is None:
        http.post("/api/items/delete", keys=[place], **writer)
    else:
        http.post("/api/items/put", items=[place | {"value": {"text": text}}], **writer, **fields)


def append_turn(
    http: Caller, agent: str, user: str | None, role: str, text: str, **fields: Any
) -> str:
    """Append a new turn, by default a shared one under the key `RUN`; returns its id."""
    given = {"agent_id": agent, "session": RUN, "visibility": "global"} | for_user(user) | fields
    messages = [{"role": role, "content": text}]
    return http.post("/api/sessions/append", messages=messages, only_new=True, **given)["ids"][0]


def resume(workspace: Path, watch: Watch, after: int) -> list[list[Any]]:
    """The position and the text of each later delivery to a subscription."""
    with BlockingClient(workspace, agent=watch.agent) as client:
        subscriber = client if watch.user is None else client.for_user(watch.user)
        with subscriber.watch(after=after, idle_s=2, **watch.wish) as deliveries:
            found = [[each.seq, each.memory.content] for each in deliveries]
            assert deliveries.missed == 0
    return found
