"""Commands without a node: usage, exit codes, help texts, init, terminal output."""

from __future__ import annotations

import errno
import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

import click
import pytest
from click.testing import CliRunner, Result

from node.admin.backup import Manifest
from node.admin.restore import Restored
from node.cli.main import cli
from node.cli.terminal import age, safe
from node.process.workspace import Workspace
from ops.tooling.reference import commands

FIXTURES = Path(__file__).resolve().parents[1] / "erasure"
COMMANDS = commands(cli)


def run(*args: str, **options: str) -> Result:
    return CliRunner().invoke(cli, list(args), **options)  # type: ignore[arg-type]


@pytest.mark.parametrize("name", COMMANDS)
@pytest.mark.slow
def test_every_command_explains_itself(name: str) -> None:
    result = run(*name.split(), "--help")
    assert result.exit_code == 0
    assert result.output.count("\n") > 3


@pytest.mark.parametrize(
    "args", [("recall",), ("recall", "x", "--limit", "0"), ("nonsense",), ("recall", "x", "--no")]
)
def test_wrong_usage_ends_with_1(args: tuple[str, ...]) -> None:
    result = run(*args)
    assert result.exit_code == 1
    assert "Error" in result.stderr


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        (
            ("token", "create", "--role", "admin", "--all", "--ttl", "900d"),
            "'--ttl': '900d': expected a duration such as 30m, 12h or 7d, from 1s to 365d",
        ),
        (
            ("modify", "1" * 32, "text", "--if-version", "x"),
            "'--if-version': 'x' is not a version: expected 16 hex digits",
        ),
        (
            ("erase", "agent", "bob", "--request-date", "foo"),
            "'--request-date': 'foo' is not a date: expected a date such as 2026-11-30",
        ),
        (
            ("erase", "agent", "bob", "--request-date", "2999-01-01"),
            "'--request-date': '2999-01-01' is in the future",
        ),
    ],
)
def test_a_wrong_value_is_shown_with_its_option_and_what_is_allowed(
    args: tuple[str, ...], expected: str
) -> None:
    assert expected in " ".join(run(*args).stderr.split())


@pytest.mark.parametrize(
    "args",
    [
        ("erase", "agent"),
        ("erasure", "status"),
        ("verify", "x.json"),
        ("certificate", "er_1"),
        ("erase", "agent", "bob", "--basis", "because"),
        ("erase", "agent", "bob"),
    ],
)
def test_wrong_usage_of_an_erasure_command_ends_with_4(args: tuple[str, ...]) -> None:
    assert run(*args).exit_code == 4


def test_no_node_ends_with_2_and_says_what_to_do() -> None:
    result = run("recall", "x", "--url", "http://127.0.0.1:9")
    assert result.exit_code == 2
    assert "no node is responding at http://127.0.0.1:9" in result.stderr
    assert "mnemesh up" in result.stderr


def test_a_named_workspace_never_leads_to_another_node(tmp_path: Path) -> None:
    folder = tmp_path / "of ann"
    shown = [run("recall", "x", "--path", str(folder))]
    folder.mkdir()
    shown += [run("recall", "x", "--path", str(folder))]
    assert [(each.exit_code, each.stderr.partition("; ")[2]) for each in shown] == [
        (2, f"create one with `mnemesh init --path '{folder}'`\n"),
        (2, f"start it with `mnemesh up --path '{folder}'`\n"),
    ]


def test_no_node_ends_with_7_for_erasures() -> None:
    assert run("erasure", "list", "--url", "http://127.0.0.1:9").exit_code == 7
    assert run("erase", "agent", "bob", "--yes", "--url", "http://127.0.0.1:9").exit_code == 7


@pytest.mark.parametrize("url", ["http://[", "127.0.0.1:99999", "http://a b", "http://a:b@c"])
def test_an_invalid_url_is_an_error_without_traceback(url: str) -> None:
    result = run("recall", "x", "--url", url)
    assert result.exit_code == 1
    assert "is not a valid node URL" in result.output


def test_a_group_policy_needs_its_group() -> None:
    result = run("agent", "add", "x", "--memory", "group", "--url", "http://127.0.0.1:9")
    assert (result.exit_code, result.stderr) == (
        1,
        "Error: --group is required for group memory\n",
    )


def test_init_makes_a_workspace_and_keeps_one_that_is_there(tmp_path: Path) -> None:
    place = str(tmp_path / "ws")
    first = json.loads(run("init", "--path", place, "--json").stdout)
    config = Path(first["config"])
    config.write_text("version: 1\n")
    again = json.loads(run("init", "--path", place, "--json").stdout)
    assert again["node_id"] == first["node_id"]
    assert config.read_text() == "version: 1\n"
    assert Path(first["certificate"]).exists()
    assert (Path(place) / "keys").stat().st_mode & 0o777 == 0o700


def test_the_fresh_configuration_is_valid(tmp_path: Path) -> None:
    from node.config.load import load_config

    run("init", "--path", str(tmp_path / "ws"), "--port", "3999")
    assert load_config(tmp_path / "ws", {}).config.network.port == 3999


def test_the_certificate_is_printed_without_a_node(tmp_path: Path) -> None:
    place = str(tmp_path / "ws")
    missing = run("node", "certificate", "--path", place)
    assert missing.exit_code == 1
    assert "run `mnemesh init` first" in missing.stderr
    run("init", "--path", place)
    assert run("node", "certificate", "--path", place).stdout.startswith("-----BEGIN CERT")


def test_an_invalid_invitation_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "invitation.json"
    file.write_text("{}")
    result = run("init", "--path", str(tmp_path / "ws"), "--join", str(file))
    assert result.exit_code == 1
    assert result.stderr == "Error: not an invitation that this version supports\n"


def test_the_owner_of_a_workspace_signs_tokens_without_a_node(tmp_path: Path) -> None:
    from node.access.tokens import load_or_create_secret, verify

    place = tmp_path / "ws"
    result = run(
        "token", "create", "--role", "admin", "--all", "--offline", "--path", str(place), "--json"
    )
    assert result.exit_code == 0, result.output
    secret = load_or_create_secret(place / ".daemon" / "auth-secret")
    claims = verify(json.loads(result.stdout)["token"], secret, 0)
    assert (claims.role, claims.scope) == ("admin", "all")
    assert claims.exp - claims.iat == 86_400


def test_up_without_a_workspace_says_what_to_do(tmp_path: Path) -> None:
    result = run("up", "--path", str(tmp_path / "none"))
    assert result.exit_code == 1
    assert "mnemesh init" in result.stderr


def test_verify_works_anywhere_and_ends_with_the_verifiers_code(tmp_path: Path) -> None:
    (tmp_path / "c.json").write_text("{}")
    (tmp_path / "t.json").write_text("{}")
    result = run("verify", str(tmp_path / "c.json"), "--trust", str(tmp_path / "t.json"))
    assert result.exit_code == 4
    answer = run("erasure", "verify", str(tmp_path / "c.json"), "--trust", "missing", "--json")
    assert answer.exit_code == 4
    assert json.loads(answer.stdout)["result"] == "malformed"


def test_verify_blames_a_missing_trust_file_and_not_the_evidence(tmp_path: Path) -> None:
    (tmp_path / "c.json").write_text("{}")
    result = run("verify", str(tmp_path / "c.json"), "--trust", "missing.json")
    assert (result.exit_code, result.stdout) == (4, "")
    assert "the trust file missing.json is not a regular file that you can read" in result.stderr


def test_nothing_that_a_memory_holds_steers_the_terminal() -> None:
    assert safe("a\x1b[2Jb\r\nc\x07") == "a\ufffd[2Jb\ufffd\nc\ufffd"


@pytest.mark.parametrize(
    ("typed", "meant"), [("remembr x", "remember"), ("project craete x", "create"), ("qqq", None)]
)
def test_an_unknown_command_names_the_nearest(typed: str, meant: str | None) -> None:
    error = run(*typed.split()).stderr
    assert "No such command" in error
    assert (f"Did you mean '{meant}'?" in error) is (meant is not None)


@pytest.mark.parametrize(
    ("ago", "text"),
    [
        (5, "5 seconds"),
        (65, "a minute"),
        (7_300, "2 hours"),
        (86_400 * 3, "3 days"),
        (86_400 * 800, "2 years"),
        (-9, "a moment"),
    ],
)
def test_an_age_is_in_round_words(ago: int, text: str) -> None:
    now = datetime(2026, 8, 1, tzinfo=UTC)
    assert age((now - timedelta(seconds=ago)).isoformat(), now) == text


@pytest.mark.slow
@pytest.mark.parametrize("name", COMMANDS)
def test_every_option_has_a_help_text(name: str) -> None:
    options = [each for each in COMMANDS[name].params if isinstance(each, click.Option)]
    assert [option.name for option in options if not option.help and not option.hidden] == []


def test_a_detached_node_that_stops_before_it_is_ready_is_no_success(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.cli.daemon.PROGRAM", ["true"])
    begun = run("up", "--detach", "--path", str(tmp_path))
    assert begun.exit_code == 1
    assert "the node did not start" in begun.stderr


@pytest.mark.parametrize("command", ["doctor", "down", "up"])
def test_a_folder_that_cannot_be_entered_is_one_line(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(path: Path, **_: object) -> None:
        raise PermissionError(errno.EACCES, "Permission denied", str(path))

    monkeypatch.setattr(Path, "stat", refuse)
    asked = run(command, "--path", str(tmp_path))
    assert asked.exit_code == 1
    assert asked.stderr == f"Error: {tmp_path}: Permission denied\n"


def test_a_restore_into_another_database_says_that_the_file_names_the_former_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def restored(*_: object) -> tuple[Manifest, Restored]:
        (tmp_path / "agent.yaml").write_text("database: {dsn: 'postgresql://old/mnemesh'}")
        now = datetime.now(UTC)
        return Manifest(
            created_at=now, delete_by=None, version="1", commit=None, schema=1, compat=1,
            postgresql=180004, node_id="", mesh_id="", memories=0, ledger_size=0, ledger_root="",
            files={},
        ), Restored(ended_tokens=True, knows_deletions=False)  # fmt: skip

    monkeypatch.setattr("node.cli.maintenance._restore", restored)
    monkeypatch.setenv("MNEMESH_DSN", "postgresql://new/mnemesh")
    done = run("restore", "backup", "--path", str(tmp_path))
    assert "first: set database.dsn in" in done.stdout
    monkeypatch.delenv("MNEMESH_DSN")
    assert "first:" not in run("restore", "backup", "--path", str(tmp_path)).stdout


def test_a_workspace_of_another_user_is_not_called_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: Workspace) -> None:
        raise PermissionError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(Workspace, "running_pid", refuse)
    asked = run("status", "--path", str(tmp_path))
    assert asked.exit_code == 2
    assert "is not accessible to this user: run the command as the node's user" in asked.stderr
