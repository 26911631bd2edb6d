"""Which node the command line calls, and what it tells whom."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from node.cli import node_api
from node.cli.command_group import Failure
from node.process.workspace import Workspace

PUBLISHED = "http://127.0.0.1:3999"


@pytest.fixture
def killed(tmp_path: Path) -> Workspace:
    """The workspace of a node that ended without removing its files."""
    workspace = Workspace(tmp_path / "ws")
    workspace.prepare()
    workspace.url_file.write_text(f"{PUBLISHED}\n")
    workspace.credential.write_text("secret\n")
    return workspace


@pytest.fixture
def workspace(killed: Workspace) -> Iterator[Workspace]:
    """The workspace of a running node."""
    with killed.lock():
        yield killed


def test_nothing_is_sent_to_the_port_of_a_killed_node(killed: Workspace) -> None:
    """Another user's program may listen there now."""
    with pytest.raises(Failure, match="is not running"):
        node_api.open_node(str(killed.root), None, "mine")


@pytest.mark.parametrize(
    ("url", "token", "sent"),
    [
        (None, None, "secret"),
        (f"{PUBLISHED}/", None, "secret"),
        ("http://localhost:3999", None, None),
        ("https://elsewhere.example", None, None),
        (None, "mine", "mine"),
    ],
)
def test_the_local_credential_goes_to_its_own_node_alone(
    workspace: Workspace,
    url: str | None,
    token: str | None,
    sent: str | None,
) -> None:
    """Another program may listen under any other address."""
    node = node_api.open_node(str(workspace.root), url, token)
    assert (node.url, node.token) == ((url or PUBLISHED).rstrip("/"), sent)
