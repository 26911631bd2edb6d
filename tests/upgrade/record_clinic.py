"""Stores what `clinic.py` describes, and records what each node shows of it."""

from __future__ import annotations

from typing import Any

from tests.upgrade import clinic
from tests.upgrade.clinic import CASES, DESKS, LIBRARIAN, NURSE, PROJECT, Note
from tests.upgrade.launch import for_user, texts_of
from tests.upgrade.record_launch import Nodes
from tests.upgrade.released import Released
from tests.upgrade.replay import until


def store_clinic(nodes: Nodes) -> dict[str, str]:
    """Store everything; returns the ids of the patients' notes and of the claims, by text."""
    form_project(nodes)
    ids = store_notes(nodes)
    place_holds(nodes, ids)
    place_restrictions(nodes, ids)
    ids |= store_claims(nodes)
    import_folders(nodes["b"])
    return ids


def form_project(nodes: Nodes) -> None:
    a, b = nodes["a"], nodes["b"]
    a.post("/api/projects", name=PROJECT)
    ticket = a.post(f"/api/projects/{PROJECT}/tickets", ttl_seconds=86_400, uses=1)["ticket"]
    b.cli("join", ticket)
    b.reload(erasure={"officer_nodes": [a.get("/api/node")["node_id"]]})
    for name, desk in DESKS.items():
        nodes[name].post("/api/agents", name=desk, project=PROJECT, read_policy="shared")
    for agent in (NURSE, LIBRARIAN):
        b.post("/api/agents", name=agent, project=PROJECT, read_policy="isolated")


def store_notes(nodes: Nodes) -> dict[str, str]:
    ids = {}
    for patient in clinic.PATIENTS:
        for note in (*clinic.notes(patient, "private"), *clinic.notes(patient, "global")):
            fields = {"user_id": patient, "visibility": note.visibility}
            ids[note.text] = nodes[note.node].remember(DESKS[note.node], note.text, **fields)
        for name, node in nodes.items():
            wait_for_texts(node, patient, clinic.readable_texts(patient, name))
    return ids


def wait_for_texts(node: Released, patient: str, expected: set[str]) -> None:
    until(lambda: texts_of(node, DESKS[node.workspace.name], patient) == expected)


def reaches_b(a: Released, route: str, **body: Any) -> bool:
    """Take an officer's step on `a`; returns whether `b` has done its part."""
    return any(each["name"] == "b" and each["reached"] for each in a.post(route, **body)["nodes"])


def as_list(nodes: Nodes, notes: list[Note], ids: dict[str, str]) -> dict[str, Any]:
    """The fields by which the officer of `a` names one note of each node."""
    here, there = (ids[each.text] for each in notes)
    elsewhere = {"node_id": nodes["b"].get("/api/node")["node_id"], "memories": [there]}
    return {"memories": [here], "elsewhere": [elsewhere]}


def place_holds(nodes: Nodes, ids: dict[str, str]) -> None:
    a = nodes["a"]
    user = {"project": PROJECT, "user_id": clinic.HELD}
    assert reaches_b(a, "/api/users/hold", ground="law", by=CASES[clinic.HELD], **user)
    for patient, visibility in ((clinic.HELD_BY_LIST, "global"), (clinic.ERASED, "private")):
        listed = as_list(nodes, clinic.notes(patient, visibility), ids)
        assert reaches_b(a, "/api/holds", ground="gdpr-17-3-e", by=CASES[patient], **listed)
    a.erase("user", clinic.ERASED, "--project", PROJECT)


def place_restrictions(nodes: Nodes, ids: dict[str, str]) -> None:
    a, patient = nodes["a"], clinic.RESTRICTED_BY_LIST
    # In 0.9, `b` fails if the withdrawal of a copy arrives while it restricts the user.
    until(lambda: reaches_b(a, "/api/users/restrict", project=PROJECT, user_id=clinic.RESTRICTED))
    assert reaches_b(a, "/api/restrictions", **as_list(nodes, clinic.notes(patient, "global"), ids))
    for name, node in nodes.items():
        wait_for_texts(node, clinic.RESTRICTED, set())
        wait_for_texts(node, patient, {Note(patient, name, "private").text})


def store_claims(nodes: Nodes) -> dict[str, str]:
    a, b = nodes["a"], nodes["b"]
    ids = {each.value: clinic.set_claim(b, each, clinic.CLAIMANT) for each in clinic.CLAIMS}
    shared = clinic.set_claim(b, clinic.CLOSURE, None)
    until(lambda: a.has(DESKS["a"], shared))
    return ids | {clinic.CLOSURE.value: shared}


def import_folders(b: Released) -> None:
    for folder in clinic.FOLDERS:
        for path, text in folder.files.items():
            b.write_at_home(f"{folder.name}/{path}", text)
        b.import_from_home(*folder.arguments)
    stored = b.texts_by_id(LIBRARIAN)

    def change(verb: str, heading: str, **fields: str) -> None:
        (memory,) = (key for key, text in stored.items() if clinic.SECTIONS[heading] in text)
        b.post(f"/api/memory/{verb}", agent_id=LIBRARIAN, id=memory, **fields)

    change("forget", clinic.FORGOTTEN_SECTION)
    change("modify", clinic.PRIVATE_SECTION, visibility="private")
    change("modify", clinic.EDITED_SECTION, content=clinic.EDITED_TEXT)


def record_clinic(node: Released) -> dict[str, Any]:
    """The `values` that the node must answer again."""
    name, values = node.workspace.name, []

    def ask(route: str, **query: Any) -> None:
        request = {"route": route, "body": None, "query": query}
        values.append(request | node.answer(request))

    def ask_memories(agent: str, user: str | None) -> None:
        ask("/api/memories", agent_id=agent, **clinic.only_of(user))

    ask("/api/holds")
    ask("/api/restrictions")
    for user in (None, *clinic.PATIENTS):
        ask_memories(DESKS[name], user)
    if name == "b":
        for folder in clinic.FOLDERS:
            ask_memories(folder.agent, folder.user)
        ask("/api/memory/export", agent_id=NURSE, user_id=clinic.CLAIMANT)  # with `corrects`
        for entity, user in (("The user", clinic.CLAIMANT), ("Clinic", None)):
            claims = {"entity": entity, "aspect": "health", "status": "all"}
            ask("/api/knowledge/navigation/attributes", agent_id=NURSE, **claims, **for_user(user))
    assert {each["status"] for each in values} == {200}, values
    return {"values": values}
