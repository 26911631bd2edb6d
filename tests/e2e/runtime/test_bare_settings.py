"""Nodes whose `agent.yaml` has only the version and an HTTP port behave like new workspaces."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import pytest

from mnemesh import BlockingClient
from ops.mesh.mesh_run import wait_until
from tests.e2e.programs import programs, say

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

BARE = "version: 1\nnetwork: {port: 0}\n"
SECRET = "Zyxwvu Quist takes lithium"
FINDING = "Lumo delivers the cells in two weeks"


def has_secret(folder: Path) -> bool:
    for file in folder.rglob("*"):
        with suppress(FileNotFoundError):  # the server removes files meanwhile
            if file.is_file() and SECRET.encode() in file.read_bytes():
                return True
    return False


def test_a_finding_reaches_a_colleague_and_erased_bytes_leave_the_files() -> None:
    with programs("a", "b") as (a, b):
        for node in (a, b):
            node.write_raw(BARE)
            node.start()
        say(a, "project", "create", "team", "--share")
        ticket = say(a, "invite", "team", "--listen", a.address)
        say(b, "join", ticket.strip(), "--name", "b", "--share")
        say(a, "remember", FINDING)
        wait_until(lambda: FINDING in say(b, "list"), 60, "the copy of the finding")

        database = a.workspace / "memory" / "pg"
        with BlockingClient(a.workspace) as client:
            client.for_user("ann").remember(SECRET)
            assert has_secret(database)
            assert client.erase_user("ann").complete
        wait_until(lambda: not has_secret(database), 180, "the rewrite of the files")
