"""Users, holds, restrictions, dated claims and imported folders of a release are whole, and work.

`clinic.py` describes the data. Tests with the fixture `alone` change nothing, and run on a node
without peers, so that no peer can make up for what the upgrade has lost. The others share one mesh,
and each of them changes only data that the others do not read.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

import pytest

from ops.mesh import evidence
from ops.mesh.nodes import Node
from tests.upgrade import clinic
from tests.upgrade.archives import (
    caller,
    import_again,
    recorded_answers,
    running_alone,
    running_mesh,
    unpack,
)
from tests.upgrade.clinic import CASES, DESKS, LIBRARIAN, NURSE, PROJECT, Note
from tests.upgrade.exceptions import assert_deliberate
from tests.upgrade.launch import texts_of
from tests.upgrade.replay import HOME, NINTH, Caller, replay, since, until

pytestmark = pytest.mark.slow
CLAIMS_OWNER = {"agent_id": NURSE, "user_id": clinic.CLAIMANT}


@dataclass
class Member:
    """A running node on a recorded workspace."""

    commit: str
    node: Node
    http: Caller
    files: Path
    recorded: dict[str, Any]

    @property
    def name(self) -> str:
        return self.node.name

    def texts(self, patient: str) -> set[str]:
        """What the node's desk lists."""
        return texts_of(self.http, DESKS[self.name], patient)

    def recall(self, patient: str) -> set[str]:
        """The notes of any patient that the node's desk finds in a call for this one."""
        asked = {"agent_id": DESKS[self.name], "user_id": patient, "limit": 50}
        found = self.http.post("/api/memory/recall", query="a note about a patient", **asked)
        return {each["content"] for each in found["results"] if " note of " in each["content"]}

    def stored_texts(self, patient: str) -> set[str]:
        """The texts of a patient in the database, hidden ones included."""
        query = f"SELECT content FROM memories WHERE user_id = '{patient}'"
        return {row[0] for row in evidence.query(self.node, query)}

    def id_of(self, text: str) -> str:
        return self.recorded["ids"][text]

    def forget(self, note: Note) -> dict[str, Any]:
        return self.http.post("/api/memory/forget", id=self.id_of(note.text), **note.owner)


def member(commit: str, node: Node, files: Path) -> Member:
    return Member(commit, node, caller(node), files, recorded_answers(commit)["clinic"])


@pytest.fixture(
    scope="module",
    params=[(commit, name) for commit in since(NINTH) for name in DESKS],
    ids="-".join,
)
def alone(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Member]:
    commit, name = request.param
    files = unpack(commit, tmp_path_factory.mktemp(commit))
    with running_alone(files, name) as node:
        started = member(commit, node, files)
        with closing(started.http.http):
            yield started


@pytest.fixture(scope="module", params=since(NINTH))
def mesh(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[Member, Member]]:
    """The members `a` and `b`."""
    commit = request.param
    files = unpack(commit, tmp_path_factory.mktemp(commit))
    with running_mesh(files) as nodes:
        a, b = (member(commit, each, files) for each in nodes)
        with closing(a.http.http), closing(b.http.http):
            yield a, b


def test_every_stored_value_is_unchanged(alone: Member) -> None:
    recorded = alone.recorded[alone.name]
    assert recorded["values"]
    assert_deliberate(alone.commit, replay(alone.http, recorded, "values"))


# Users


@pytest.mark.parametrize("patient", [clinic.FREE, clinic.HELD, clinic.HELD_BY_LIST])
def test_a_desk_finds_its_own_and_the_shared_notes_of_one_patient(
    alone: Member, patient: str
) -> None:
    assert alone.recall(patient) == clinic.readable_texts(patient, alone.name)


def erase(a: Member, patient: str) -> CompletedProcess[str]:
    options = ("--project", PROJECT, "--yes", "--json", "--wait", "closed")
    return a.node.command("erase", "user", patient, *options)


def test_a_patient_is_erased_on_both_nodes(mesh: tuple[Member, Member]) -> None:
    for each in mesh:
        assert each.stored_texts(clinic.FREE) == clinic.readable_texts(clinic.FREE, each.name)
    assert json.loads(erase(mesh[0], clinic.FREE).stdout)["state"] == "closed"
    assert [each.stored_texts(clinic.FREE) for each in mesh] == [set(), set()]


# Holds


def release_hold(mesh: tuple[Member, Member], patient: str) -> None:
    """Release a hold on `a`, which must end it on `b` too."""

    def holds_of(one: Member) -> list[int]:
        holds = one.http.get("/api/holds")["holds"]
        return [each["hold"] for each in holds if each["placed_by"] == CASES[patient]]

    a, b = mesh
    (number,) = holds_of(a)
    assert len(holds_of(b)) == 1
    a.http.call("DELETE", f"/api/holds/{number}")
    assert holds_of(a) == []
    until(lambda: holds_of(b) == [])  # until `a` has confirmed the end of the part of `b`


def test_the_hold_of_a_user_protects_old_and_new_notes_on_both_nodes_until_its_release(
    mesh: tuple[Member, Member],
) -> None:
    patient, later = clinic.HELD, "A note from after the upgrade"
    for each in mesh:
        note = Note(patient, each.name, "private")
        new = each.http.post("/api/memory/remember", content=later, **note.owner)["id"]
        ids = [each.id_of(note.text), new]
        assert {*each.http.post("/api/memory/forget", ids=ids, **note.owner)["held"]} == {*ids}
        assert each.stored_texts(patient) == {later, *clinic.readable_texts(patient, each.name)}
    refused = erase(mesh[0], patient)
    assert (refused.stdout, "legal hold" in refused.stderr) == ("", True)

    release_hold(mesh, patient)
    assert json.loads(erase(mesh[0], patient).stdout)["state"] == "closed"
    assert [each.stored_texts(patient) for each in mesh] == [set(), set()]


def test_the_hold_of_a_list_protects_its_notes_and_their_copies_until_its_release(
    mesh: tuple[Member, Member],
) -> None:
    patient = clinic.HELD_BY_LIST
    for each in mesh:
        listed = Note(patient, each.name, "global")
        assert each.forget(listed)["held"] == [each.id_of(listed.text)]
    assert json.loads(erase(mesh[0], patient).stdout)["state"] == "closed"
    held = {note.text for note in clinic.notes(patient, "global")}
    assert [each.stored_texts(patient) for each in mesh] == [held, held]
    assert [each.texts(patient) for each in mesh] == [set(), set()]

    release_hold(mesh, patient)
    until(lambda: all(each.stored_texts(patient) == set() for each in mesh))


def test_what_a_hold_has_kept_from_an_erasure_is_hidden_and_goes_with_its_release(
    mesh: tuple[Member, Member],
) -> None:
    patient = clinic.ERASED
    for each in mesh:
        assert each.stored_texts(patient) == {Note(patient, each.name, "private").text}
        assert each.texts(patient) == each.recall(patient) == set()
    release_hold(mesh, patient)
    until(lambda: all(each.stored_texts(patient) == set() for each in mesh))


# Restrictions


def test_a_restricted_user_stays_hidden_and_can_store_nothing(alone: Member) -> None:
    patient = clinic.RESTRICTED
    own = [Note(patient, alone.name, visibility) for visibility in ("private", "global")]
    assert alone.stored_texts(patient) == {each.text for each in own}
    assert alone.texts(patient) == alone.recall(patient) == set()
    refused = alone.http.http.post("/api/memory/remember", json=own[0].owner | {"content": "More"})
    assert (refused.is_client_error, "restricted" in refused.text) == (True, True)


def test_a_restricted_list_stays_hidden_and_cannot_be_recovered(alone: Member) -> None:
    patient = clinic.RESTRICTED_BY_LIST
    listed, other = (Note(patient, alone.name, each) for each in ("global", "private"))
    asked = listed.owner | {"id": alone.id_of(listed.text)}
    assert alone.http.http.post("/api/memory/recover", json=asked).is_client_error
    assert alone.stored_texts(patient) == {listed.text, other.text}
    assert alone.texts(patient) == alone.recall(patient) == {other.text}


def is_readable_on_both(mesh: tuple[Member, Member], patient: str) -> bool:
    return all(each.texts(patient) == clinic.readable_texts(patient, each.name) for each in mesh)


def test_the_restriction_of_a_user_is_lifted_on_both_nodes(mesh: tuple[Member, Member]) -> None:
    patient = clinic.RESTRICTED
    assert [each.texts(patient) for each in mesh] == [set(), set()]
    mesh[0].http.post("/api/users/unrestrict", project=PROJECT, user_id=patient)
    until(lambda: is_readable_on_both(mesh, patient))
    for each in mesh:
        owner = {"agent_id": DESKS[each.name], "user_id": patient}
        each.http.post("/api/memory/remember", content="More", **owner)
        assert "More" in each.texts(patient)


def test_the_restriction_of_a_list_is_lifted_on_both_nodes(mesh: tuple[Member, Member]) -> None:
    a, b = mesh
    patient = clinic.RESTRICTED_BY_LIST
    for each in mesh:
        assert each.texts(patient) == {Note(patient, each.name, "private").text}
    here, there = (a.id_of(each.text) for each in clinic.notes(patient, "global"))
    elsewhere = {"node_id": b.http.get("/api/node")["node_id"], "memories": [there]}
    a.http.post("/api/restrictions/lift", memories=[here], elsewhere=[elsewhere])
    until(lambda: is_readable_on_both(mesh, patient))


# Dated claims


def profile(b: Member) -> str:
    return b.http.get("/api/profile", **CLAIMS_OWNER)["text"]


def test_a_profile_has_the_dates_of_its_claims_and_none_that_is_over(
    mesh: tuple[Member, Member],
) -> None:
    text, running = profile(mesh[1]), clinic.RUNNING
    assert f"{running.value} [from {running.holds_from} until {running.holds_until}]" in text
    for claim in (clinic.DOCTOR, clinic.NEXT_DOCTOR):
        assert f"{claim.value} [from {claim.holds_from}]" in text
    assert clinic.OVER.value not in text


def test_a_claim_is_outdated_from_the_day_after_its_end(mesh: tuple[Member, Member]) -> None:
    def outdated_since(claim: clinic.Claim, **when: str) -> list[str]:
        found = mesh[1].http.post("/api/memory/recall", query=claim.value, **CLAIMS_OWNER, **when)
        (hit,) = (each for each in found["results"] if each["content"] == claim.value)
        return [each["since"] for each in hit.get("outdated", ())]

    assert outdated_since(clinic.OVER) == ["2024-04-16"]
    assert outdated_since(clinic.OVER, as_of="2024-04-15T12:00:00Z") == []
    assert outdated_since(clinic.RUNNING) == []
    assert outdated_since(clinic.RUNNING, as_of="2091-01-01T00:00:00Z") == ["2090-07-01"]


def test_a_replaced_claim_returns_when_its_successor_is_deleted(
    mesh: tuple[Member, Member],
) -> None:
    _, b = mesh

    def drugs() -> list[clinic.Claim]:
        return [each for each in (clinic.OLD_DRUG, clinic.DRUG) if each.value in profile(b)]

    assert drugs() == [clinic.DRUG]
    b.http.post("/api/memory/delete", id=b.id_of(clinic.DRUG.value), **CLAIMS_OWNER)
    assert drugs() == [clinic.OLD_DRUG]


def test_a_shared_claim_has_its_dates_on_both_nodes(alone: Member) -> None:
    claim = clinic.CLOSURE
    memory = alone.http.get(f"/api/memory/{alone.id_of(claim.value)}", agent_id=DESKS[alone.name])
    assert {f"from:{claim.holds_from}", f"until:{claim.holds_until}"} <= {*memory["tags"]}


# Imported folders


def changes_in(report: dict[str, Any]) -> dict[str, int]:
    kinds = ("stored", "updated", "deleted", "refused", "failed")
    return {kind: report[kind] for kind in kinds if report.get(kind)}


def imported(node: Node, folder: clinic.Folder) -> dict[str, tuple[str, str]]:
    """The text and visibility of each memory of a folder, by id."""
    owner = {"agent_id": folder.agent} | clinic.only_of(folder.user)
    listed = node.api.get("/api/memories", **owner)["memories"]
    return {each["id"]: (each["content"], each["visibility"]) for each in listed}


@pytest.mark.parametrize("commit", since(NINTH))
def test_a_second_import_of_a_folder_changes_nothing(commit: str, tmp_path: Path) -> None:
    """The forgotten section stays away, the private one private, and the edit stays."""
    with running_alone(unpack(commit, tmp_path), "b") as node:
        for folder in clinic.FOLDERS:
            before = imported(node, folder)
            report = import_again(node, tmp_path, *folder.arguments, "--sync", "--yes")
            assert report["deduped"] == len(before) >= len(folder.files)
            assert changes_in(report) == {}
            assert imported(node, folder) == before


def test_a_sync_follows_the_files_that_changed_since_the_upgrade(
    mesh: tuple[Member, Member],
) -> None:
    a, b = mesh
    handbook = clinic.HANDBOOK
    old, new = clinic.SECTIONS["Gloves"], "Gloves are stocked in the basement."
    before = imported(b.node, handbook)
    (gloves,) = (key for key, (text, _) in before.items() if old in text)
    (diary,) = (key for key, (text, _) in before.items() if "The lift" in text)
    folder = b.files / HOME / handbook.name
    (folder / "rules.md").write_text(handbook.files["rules.md"].replace(old, new))
    (folder / "diary" / "2024-03-05.md").unlink()
    (folder / "diary").rmdir()

    report = import_again(b.node, b.files, *handbook.arguments, "--sync", "--yes")
    assert changes_in(report) == {"updated": 1, "deleted": 1}
    expected = {key: each for key, each in before.items() if key != diary}
    expected[gloves] = (before[gloves][0].replace(old, new), "global")
    assert imported(b.node, handbook) == expected
    shared = {text for text, visibility in expected.values() if visibility == "global"}
    until(lambda: texts_of(a.http, DESKS["a"], agent=LIBRARIAN) == shared)
