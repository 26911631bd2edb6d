"""Secrets are encrypted, and open with their key alone."""

from __future__ import annotations

import io
import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from node.cli.secret import secrets
from node.config.secret_store import SecretsLocked, SecretStore, with_secret
from node.process.workspace import Workspace
from storage.errors import InvalidInput, NotFound

VALUE = b"sk-canary-4711"


def test_a_secret_is_stored_encrypted_under_its_name(tmp_path: Path) -> None:
    store = SecretStore(tmp_path, {})
    store.put("API_KEY", VALUE)
    store.put("OTHER", b"x")
    (created, _), _ = store.names().values()
    store.put("API_KEY", VALUE)
    assert store.get("API_KEY") == VALUE
    assert store.names()["API_KEY"][0] == created
    assert all(VALUE not in file.read_bytes() for file in tmp_path.iterdir())
    assert {file.stat().st_mode & 0o777 for file in tmp_path.iterdir()} == {0o600}

    content = json.loads((tmp_path / "secrets.enc").read_text())
    entries = content["secrets"]
    entries["OTHER"], entries["API_KEY"] = entries["API_KEY"], entries["OTHER"]
    (tmp_path / "secrets.enc").write_text(json.dumps(content))
    with pytest.raises(SecretsLocked):
        store.get("OTHER")  # a value is not valid under another name


def test_secrets_open_with_their_own_key_alone(tmp_path: Path) -> None:
    SecretStore(tmp_path, {}).put("API_KEY", VALUE)
    key = (tmp_path / ".key").rename(tmp_path / "kept")
    with pytest.raises(SecretsLocked, match="missing"):
        SecretStore(tmp_path, {}).get("API_KEY")
    with pytest.raises(SecretsLocked, match="missing"):
        SecretStore(tmp_path, {}).put("OTHER", b"x")  # never a second key
    other = {"MNEMESH_SECRETS_KEY": "00" * 32}
    with pytest.raises(SecretsLocked, match="another key"):
        SecretStore(tmp_path, other).put("OTHER", b"x")
    assert SecretStore(tmp_path, {"MNEMESH_SECRETS_KEY_FILE": str(key)}).get("API_KEY") == VALUE
    assert SecretStore(tmp_path, {"MNEMESH_SECRETS_KEY": key.read_bytes().hex()}).names()


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"\xff",
        b"[]",
        b'{"version": 2, "secrets": {}}',
        b'{"version": 1, "secrets": {"A": {}}}',
    ],
)
def test_a_damaged_file_is_named_and_never_replaced(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "secrets.enc").write_bytes(content)
    store = SecretStore(tmp_path, {})
    for act in (store.names, lambda: store.get("A"), lambda: store.put("A", b"x")):
        with pytest.raises(SecretsLocked, match=r"secrets\.enc"):
            act()
    assert (tmp_path / "secrets.enc").read_bytes() == content


def test_unusable_names_and_values_are_refused(tmp_path: Path) -> None:
    store = SecretStore(tmp_path, {})
    for name, value in (
        ("../x", b"x"),
        ("A=B", b"x"),
        ("", b"x"),
        ("A", b""),
        ("A", bytes(1 << 17)),
    ):
        with pytest.raises(InvalidInput):
            store.put(name, value)
    assert store.names() == {}
    for missing in (store.get, store.remove):
        with pytest.raises(NotFound):
            missing("A")


def test_a_secret_stands_in_for_a_variable_that_is_not_set(tmp_path: Path) -> None:
    SecretStore(tmp_path, {}).put("API_KEY", VALUE)
    assert with_secret({}, "API_KEY", tmp_path) == {"API_KEY": VALUE.decode()}
    assert with_secret({"API_KEY": "set"}, "API_KEY", tmp_path) == {"API_KEY": "set"}
    assert with_secret({}, "OTHER", tmp_path) == with_secret({}, None, tmp_path) == {}


def test_the_commands_show_a_secret_only_when_it_is_asked_for(tmp_path: Path) -> None:
    workspace = Workspace(tmp_path / "w")
    workspace.prepare()
    (workspace.root / "agent.yaml").write_text("")
    place = ["--path", str(workspace.root)]
    run = CliRunner().invoke
    stored = run(secrets, ["set", "API_KEY", *place], input=io.BytesIO(VALUE + b"\n"))
    listed = run(secrets, ["list", *place])
    read = run(secrets, ["get", "API_KEY", *place])
    removed = run(secrets, ["remove", "API_KEY", *place])
    assert (read.exit_code, read.stdout_bytes) == (0, VALUE)
    assert "API_KEY" in listed.output
    assert all(VALUE.decode() not in one.output for one in (stored, listed, removed))
