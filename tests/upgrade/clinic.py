"""What the project `clinic` of the nodes `a` and `b` holds, from 0.9 on.

It has patients on both nodes, holds and restrictions that the officer of `a` placed on both, dated
claims and imported folders. `record_clinic.py` stores it and `test_clinic.py` reads it.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from tests.upgrade.launch import for_user
from tests.upgrade.replay import Caller

PROJECT = "clinic"
DESKS = {"a": "reception", "b": "pharmacy"}
"""The agent of each node that serves the patients. Both read what the project shares."""
NURSE, LIBRARIAN = "nurse", "librarian"
"""Agents of `b` that read only their own memories. The librarian has no users."""


def only_of(user: str | None) -> dict[str, Any]:
    """The fields that ask for nothing but a user's memories, or else for the general ones."""
    return {} if user is None else {"user_id": user, "include_general": False}


# Users, holds and restrictions

FREE = "paula"
"""A patient without a hold or a restriction."""
HELD, RESTRICTED = "henrik", "rosa"
"""These are held or restricted as users of the project."""
HELD_BY_LIST, RESTRICTED_BY_LIST = "hanne", "rolf"
"""The shared notes of these are held or restricted by their ids, and the private ones are not."""
ERASED = "erik"
"""He was erased in the project while a hold protected his private notes."""
PATIENTS = (FREE, HELD, RESTRICTED, HELD_BY_LIST, RESTRICTED_BY_LIST, ERASED)
CASES = {HELD: "case 21", HELD_BY_LIST: "case 22", ERASED: "case 23"}
"""The `placed_by` of each hold."""


class Note(NamedTuple):
    """Each desk has a `private` and a `global` note of each patient."""

    patient: str
    node: str
    visibility: str

    @property
    def text(self) -> str:
        return f"A {self.visibility} note of the {DESKS[self.node]} about {self.patient}"

    @property
    def owner(self) -> dict[str, str]:
        return {"agent_id": DESKS[self.node], "user_id": self.patient}


def notes(patient: str, visibility: str) -> list[Note]:
    return [Note(patient, node, visibility) for node in DESKS]


def readable_texts(patient: str, node: str) -> set[str]:
    """What the desk of a node reads of a patient of whom nothing is hidden."""
    readable = [Note(patient, node, "private"), *notes(patient, "global")]
    return {each.text for each in readable}


# Dated claims

CLAIMANT = "doris"
"""A user of the nurse."""


class Claim(NamedTuple):
    """A value of the aspect `health`."""

    key: str
    value: str
    said_on: str
    holds_from: str | None = None
    holds_until: str | None = None


OVER = Claim("cast", "The user wears a plaster cast", "2024-03-02", "2024-03", "2024-04-15")
RUNNING = Claim("diet", "The user avoids gluten", "2024-05-06", "2024", "2090-06")
DOCTOR = Claim("doctor", "The user is treated by Doctor Amsel", "2024-07-08", "2024-07-01")
NEXT_DOCTOR = Claim("doctor", "The user is treated by Doctor Zeisig", "2024-09-10", "2090-02-03")
"""It is announced, and ends `DOCTOR` on its date."""
OLD_DRUG = Claim("drug", "The user takes ibuprofen", "2024-01-15", "2024-01")
DRUG = Claim("drug", "The user takes naproxen", "2024-10-20", "2024-10-01")
"""It has replaced `OLD_DRUG`."""
CLAIMS = (OVER, RUNNING, DOCTOR, NEXT_DOCTOR, OLD_DRUG, DRUG)
CLOSURE = Claim("ward", "The east ward is closed for repairs", "2024-11-12", "2024-12", "2090")
"""A general claim of the nurse about the entity `Clinic`. The node `a` has a copy."""


def set_claim(http: Caller, claim: Claim, user: str | None) -> str:
    """Set the value of the nurse's slot; returns the id of its memory."""
    payload = {
        "entity": "Clinic" if user is None else "The user",
        "aspect": "health",
        "claim_key": claim.key,
        "value": claim.value,
        "created_at": f"{claim.said_on}T12:00:00Z",
        "holds_from": claim.holds_from,
        "holds_until": claim.holds_until,
    }
    change = {"operation": "set_claim_value", "payload": payload, "evidence": [{"quote": "told"}]}
    done = http.post("/api/ontology/operations/apply", agent_id=NURSE, **for_user(user), **change)
    return done["result"]["memoryId"]


# Imported folders


class Folder(NamedTuple):
    """A folder in the archive's `home`, with its files by path."""

    name: str
    agent: str
    user: str | None
    files: dict[str, str]

    @property
    def arguments(self) -> list[str]:
        """Those with which `mnemesh import` has read it."""
        user = [] if self.user is None else ["--user", self.user]
        return [self.name, "--agent", self.agent, *user]


SECTIONS = {
    "Gloves": "Gloves are stocked in the second cupboard.",
    "Keys": "The safe opens with the brass key.",
    "Lunch": "The canteen serves soup from noon.",
    "Parking": "Visitors park behind the chapel.",
}
"""The texts of `rules.md` by heading."""
FORGOTTEN_SECTION, PRIVATE_SECTION, EDITED_SECTION = "Keys", "Lunch", "Parking"
"""What became of their memories after the import."""
EDITED_TEXT = "Visitors park in front of the laundry."
HANDBOOK = Folder(
    "handbook",
    LIBRARIAN,
    None,
    {
        "rules.md": "".join(f"# {heading}\n\n{text}\n\n" for heading, text in SECTIONS.items()),
        "rooms.csv": "room,floor,use\n12,1,X-rays\n27,2,physiotherapy\n",
        "diary/2024-03-05.md": "The lift was inspected and passed.\n",
    },
)
LETTERS = Folder(
    "letters",
    NURSE,
    "lena",
    {
        "referral.txt": "Please examine the left knee, which swells after cycling.\n",
        "findings.html": "<h1>Findings</h1><p>The meniscus is intact.</p>",
    },
)
FOLDERS = (HANDBOOK, LETTERS)
