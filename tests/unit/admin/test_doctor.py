"""The checks of `mnemesh doctor` on a workspace without a node."""

from __future__ import annotations

import json
import socket
from collections.abc import Callable
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import httpx
import psutil
import pytest
from click.testing import CliRunner

from node.cli.main import cli
from node.config.ports import owner
from node.config.secret_store import SecretStore
from node.process.workspace import Workspace
from storage.hot.snapshot import FORMAT, MAGIC, NAME
from storage.identity import records


def run(workspace: Workspace) -> tuple[int, dict[str, dict[str, str]]]:
    """Exit code and results by check; of several results of a check the last."""
    result = CliRunner().invoke(cli, ["doctor", "--path", str(workspace.root), "--json"])
    assert result.stdout, result.output
    return result.exit_code, {one["check"]: one for one in json.loads(result.stdout)["checks"]}


@pytest.fixture
def workspace(tmp_path: Path) -> Workspace:
    """A fresh workspace."""
    place = tmp_path / "ws"
    CliRunner().invoke(cli, ["init", "--path", str(place), "--port", "0"])
    return Workspace(place)


def test_a_fresh_workspace_has_no_faults(workspace: Workspace) -> None:
    code, found = run(workspace)
    assert "1,000,000 memories" in found.pop("ram")["text"]  # its verdict depends on the machine
    assert (code, {one["verdict"] for one in found.values()}) == (0, {"ok"}), found
    assert {"workspace", "configuration", "process", "disk", "model", "database"} <= set(found)


def test_a_missing_workspace_is_a_fault(tmp_path: Path) -> None:
    code, found = run(Workspace(tmp_path / "none"))
    assert (code, found["workspace"]["todo"]) == (3, "run `mnemesh init`")


def others_can_enter(workspace: Workspace) -> None:
    workspace.keys.chmod(0o755)


def key_is_open(workspace: Workspace) -> None:
    (workspace.keys / "node.key").chmod(0o644)


def certificate_is_lost(workspace: Workspace) -> None:
    (workspace.keys / "node.crt").unlink()


def misspelt(workspace: Workspace) -> None:
    (workspace.root / "agent.yaml").write_text("version: 1\nnetwrok: {port: 1}\n")


def killed(workspace: Workspace) -> None:
    workspace.lock_file.write_text("1\n")
    workspace.pid_file.write_text("1\n")


def damaged(workspace: Workspace) -> None:
    (workspace.hot / "graph.snapshot").write_bytes(b"MNEMEHOT" + bytes(40))


def no_server(workspace: Workspace) -> None:
    dsn = "postgresql://mnemesh@127.0.0.1:9/mnemesh"
    (workspace.root / "agent.yaml").write_text(
        f"network: {{port: 0}}\ndatabase: {{dsn: '{dsn}'}}\n"
    )


def no_model(workspace: Workspace) -> None:
    text = "network: {port: 0}\nembedding: {provider: onnx, model: /none}\n"
    (workspace.root / "agent.yaml").write_text(text)


def no_reranker(workspace: Workspace) -> None:
    (workspace.root / "agent.yaml").write_text("network: {port: 0}\nreranker: {model: none}\n")


@pytest.mark.parametrize(
    ("cause", "check", "verdict", "words"),
    [
        (others_can_enter, "workspace", "fault", "run chmod 700"),
        (key_is_open, "keys", "fault", "chmod 0600"),
        (certificate_is_lost, "keys", "fault", "`mnemesh up` restores it"),
        (misspelt, "configuration", "fault", "netwrok: unknown key (line 2)"),
        (killed, "process", "warning", "was killed"),
        (damaged, "snapshot", "warning", "corrupt"),
        (no_server, "database", "fault", ""),
        (no_model, "model", "fault", "/none"),
        (no_reranker, "reranker", "fault", "ws/none/model.onnx is missing"),
    ],
)
@pytest.mark.slow
def test_each_cause_is_found(
    workspace: Workspace,
    cause: Callable[[Workspace], None],
    check: str,
    verdict: str,
    words: str,
) -> None:
    cause(workspace)
    code, found = run(workspace)
    assert (found[check]["verdict"], code) == (verdict, 3 if verdict == "fault" else 0)
    assert words in found[check]["text"]
    assert found[check]["todo"]


def test_the_snapshot_of_another_release_is_no_problem(workspace: Workspace) -> None:
    header = records.pack({"format": FORMAT - 1})
    (workspace.hot / NAME).write_bytes(MAGIC + len(header).to_bytes(4, "little") + header)
    found = run(workspace)[1]["snapshot"]
    assert (found["verdict"], "another release" in found["text"]) == ("ok", True)


def test_a_busy_port_is_found_with_the_program_that_has_it(workspace: Workspace) -> None:
    with socket.create_server(("127.0.0.1", 0)) as busy:
        port = busy.getsockname()[1]
        (workspace.root / "agent.yaml").write_text(f"gossip: {{listen: '127.0.0.1:{port}'}}\n")
        code, found = run(workspace)
    assert code == 3
    assert f"cannot listen on 127.0.0.1:{port}: Address already in use" in found["port"]["text"]


@pytest.mark.parametrize("error", [psutil.NoSuchProcess, psutil.AccessDenied])
def test_the_owner_of_a_port_without_a_readable_name_is_its_pid(
    monkeypatch: pytest.MonkeyPatch, error: type[Exception]
) -> None:
    listener = Mock(status=psutil.CONN_LISTEN, laddr=Mock(port=80), pid=0)
    monkeypatch.setattr(psutil, "net_connections", lambda kind: [listener])
    monkeypatch.setattr(psutil, "Process", Mock(side_effect=error(0)))
    assert owner(80) == "pid 0"


def test_the_model_is_checked_with_a_stored_key(
    workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    remote = "provider: remote, model: m, dimensions: 2, base_url: 'http://h', api_key_env: A_KEY"
    (workspace.root / "agent.yaml").write_text(f"network: {{port: 0}}\nembedding: {{{remote}}}\n")
    SecretStore(workspace.secrets, {}).put("A_KEY", b"stored")
    server = AsyncMock(return_value=httpx.Response(401))
    monkeypatch.setattr(httpx.AsyncHTTPTransport, "handle_async_request", server)
    run(workspace)
    assert [each.args[0].headers["authorization"] for each in server.mock_calls] == [
        "Bearer stored"
    ]
