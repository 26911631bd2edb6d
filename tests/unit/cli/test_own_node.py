"""Which node the command line calls, and what it tells whom."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from mnemesh import hook
from node.cli import node_api
from node.cli.command_group import Failure
from node.cli.main import cli
from node.cli.transport import Address, Request, Response
from node.process.workspace import Workspace
from tests.support.scripted_node import response_of

PUBLISHED = "http://127.0.0.1:3999"


def publish(workspace: Workspace, credential: str, url: str = PUBLISHED) -> None:
    workspace.credential.write_text(f"{credential}\n")
    workspace.url_file.write_text(f"{url}\n")


def accept_only(monkeypatch: pytest.MonkeyPatch, credential: str) -> list[str | None]:
    """Answer requests as a node with this credential does; returns the tokens that were sent."""
    sent: list[str | None] = []

    def handle(_: Address, request: Request) -> Response:
        sent.append(request.headers.get("Authorization", "").removeprefix("Bearer ") or None)
        if sent[-1] == credential:
            return response_of(200, b"{}")
        return response_of(401, b'{"error": "malformed token"}')

    monkeypatch.setattr(Address, "send", handle)
    return sent


@pytest.fixture
def killed(tmp_path: Path) -> Workspace:
    """The workspace of a node that ended without removing its files."""
    workspace = Workspace(tmp_path / "ws")
    workspace.prepare()
    publish(workspace, "secret")
    return workspace


@pytest.fixture
def workspace(killed: Workspace) -> Iterator[Workspace]:
    """The workspace of a running node."""
    with killed.lock():
        publish(killed, "secret")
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


def test_a_node_that_starts_after_a_crash_is_awaited_until_it_has_its_new_credential(
    killed: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_api.time, "sleep", lambda _: publish(killed, "new"))
    with killed.lock():
        assert hook.ask_workspace(str(killed.root), {}, 0.0) == {"error": "the node is starting"}
        assert node_api.open_node(str(killed.root), None, None).token == "new"


def test_a_command_that_outlasts_a_restart_reads_the_new_credential(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = accept_only(monkeypatch, "new")
    node = node_api.open_node(str(workspace.root), None, None)
    publish(workspace, "new")
    assert node.post("/api/memory/recall", {"query": "ships"}) == {}
    with node.stream_request("GET", "/api/memory/watch") as lines:
        assert [*lines] == ["{}"]
    assert sent == ["secret", "new", "new"]


def test_a_command_with_the_url_of_a_starting_node_finds_its_credential_later(
    killed: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = accept_only(monkeypatch, "new")
    with killed.lock():
        node = node_api.open_node(str(killed.root), PUBLISHED, None)
        publish(killed, "new")
        assert node.get("/api/status") == {}
    assert sent == [None, "new"]


@pytest.mark.parametrize(("token", "url"), [("mine", PUBLISHED), (None, "http://127.0.0.1:3998")])
def test_a_new_credential_replaces_no_given_token_and_goes_to_no_former_address(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch, token: str | None, url: str
) -> None:
    sent = accept_only(monkeypatch, "new")
    node = node_api.open_node(str(workspace.root), None, token)
    publish(workspace, "new", url)
    with pytest.raises(Failure, match="malformed token"):
        node.get("/api/status")
    assert sent == [token or "secret"]


@pytest.mark.parametrize(
    ("token", "expected"),
    [(None, "no workspace at .* as that node's user with --path"), ("mine", "malformed token")],
)
def test_a_refusal_at_the_default_port_names_the_missing_workspace(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, token: str | None, expected: str
) -> None:
    """This is what root gets beside a node that runs as a service."""
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("MNEMESH_WORKSPACE", "MNEMESH_URL", "MNEMESH_TOKEN"):
        monkeypatch.delenv(name, raising=False)
    accept_only(monkeypatch, "secret")
    with pytest.raises(Failure, match=expected):
        node_api.open_node(None, None, token).get("/api/status")


def test_doctor_does_not_call_a_node_broken_that_only_wants_a_token(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A node with `auth.mode: team` refuses its local credential."""
    accept_only(monkeypatch, "a token")
    result = CliRunner().invoke(cli, ["doctor", "--path", str(workspace.root)])
    assert "warning  status" in result.stdout
    assert "does not list its problems: malformed token" in result.stdout
    assert "not_ready" not in result.stdout
