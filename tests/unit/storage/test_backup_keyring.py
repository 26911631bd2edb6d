"""The keyring of backups, the files that it opens, and the owners of tables."""

from __future__ import annotations

import errno
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from storage.backups.keyring import Keyring, create_keyring, open_keyring
from storage.backups.owners import NOBODY, Owner, Owners
from storage.backups.sealed_file import BackupRefused, SealedReader, SealedWriter
from storage.errors import Unavailable
from storage.postgres.migrate import SCHEMA_FILE
from storage.table_registry import TABLES
from tests.support.backup_keyring import ANN, NOW, keyring, keys

__all__ = ["keyring"]

OTHERS = [Owner(b"agent", b"", b"%d" % n) for n in range(300)]

KILLED = """
import os, signal, sys
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from shutil import copy
from storage.backups.keyring import open_keyring
from storage.backups.owners import Owner, Owners

for point in count():
    path = copy(sys.argv[1], f"{sys.argv[1]}-{point}")
    if not os.fork():
        with open_keyring(Path(path)) as keyring:
            steps, now = count(), datetime.now(UTC)
            def step(*_):
                if next(steps) == point:
                    os.kill(os.getpid(), signal.SIGKILL)
            keyring._file.execute("PRAGMA cache_size = 1")  # pages are written before the commit
            keyring._file.set_trace_callback(step)
            keyring._file.set_progress_handler(step, 2_000)
            keyring.erase("one", [Owners(user=b"ann")], now)
            begun = keyring.begin_backup(Path("b"), now, is_encrypted=True)
            keyring._file.set_trace_callback(None)
            keyring.keys_for([Owner(b"new", b"", b"%d" % n) for n in range(300)], begun)
        os._exit(0)
    if (status := os.waitstatus_to_exitcode(os.wait()[1])) != -signal.SIGKILL:
        sys.exit(status)
"""


def test_every_table_is_assigned_an_owner_or_known_to_have_none() -> None:
    schema = SCHEMA_FILE.read_text(encoding="utf-8")
    tables = {*re.findall(r"^CREATE \w* ?TABLE public\.(\w+) ", schema, re.M), "schema_migrations"}
    assert sorted(each.name for each in TABLES) == sorted(tables)


def test_a_destroyed_key_is_in_no_file_and_a_returning_user_gets_another(keyring: Keyring) -> None:
    key, *_ = keys(keyring, ANN, *OTHERS)
    running = keyring.begin_backup(Path("b"), NOW, is_encrypted=True)
    keyring.erase("one", [Owners(user=ANN.user)], NOW)
    assert not any(key.secret in file.read_bytes() for file in keyring.path.parent.iterdir())
    assert keyring.keys_for([ANN], running) == [None]
    (later,) = keys(keyring, ANN)
    keyring.erase("one", [Owners(user=ANN.user)], NOW)
    assert (keyring.secret(key.number), keyring.secret(later.number)) == (None, later.secret)


def test_a_held_key_lasts_until_the_release(keyring: Keyring) -> None:
    (key,) = keys(keyring, ANN)
    keyring.erase("one", [Owners(agent=ANN.agent)], None)
    assert (keyring.secret(key.number), keyring.destroyed_at("one")) == (key.secret, None)
    keyring.release("one", NOW)
    assert (keyring.secret(key.number), keyring.destroyed_at("one")) == (None, NOW)


@pytest.mark.slow
def test_a_kill_during_an_update_loses_no_other_key(keyring: Keyring) -> None:
    """The process is killed before each statement of an erasure, and amid the writing of keys."""
    key, *others = keys(keyring, ANN, *OTHERS)
    command = [sys.executable, "-c", KILLED, keyring.path]
    subprocess.run(command, cwd=Path(__file__).parents[3], check=True, timeout=120)
    outcomes = []
    for path in keyring.path.parent.glob("keyring-*[0-9]"):
        with open_keyring(path) as killed:
            killed.verify()
            assert [killed.secret(x.number) for x in others] == [x.secret for x in others]
            outcomes.append((killed.secret(key.number), killed.destroyed_at("one") is None))
    assert len(outcomes) > 10
    assert {*outcomes} == {(key.secret, True), (None, False)}


@pytest.mark.parametrize("change", ["byte", "cut", "dropped", "reordered", "longer", "renamed"])
def test_a_changed_file_is_refused(keyring: Keyring, tmp_path: Path, change: str) -> None:
    path, begun = tmp_path / "file", keyring.begin_backup(tmp_path, NOW, is_encrypted=True)
    with path.open("wb") as file:
        writer, ends = SealedWriter(file, path.name, keyring, begun, b"tags"), [file.tell()]
        for data in (b"one", b"two"):
            writer.write("table", [(NOBODY, data, b"")])
            ends.append(file.tell())
        writer.finish()
    assert len([*SealedReader(path, keyring, begun.id).records()]) == 2
    data = path.read_bytes()
    head, one, two, end = (data[a:b] for a, b in zip([0, *ends], [*ends, None], strict=True))
    path = path.with_name("other") if change == "renamed" else path
    changed = {
        "byte": head + one + two[:-1] + bytes([two[-1] ^ 1]) + end,
        "cut": head + one + two,
        "dropped": head + two + end,
        "reordered": head + two + one + end,
        "longer": data + b"x",
    }
    path.write_bytes(changed.get(change, data))
    with pytest.raises(BackupRefused, match="damaged"):
        [*SealedReader(path, keyring, begun.id).records()]


def test_copies_of_keys_in_the_journal_of_sqlite_are_overwritten(keyring: Keyring) -> None:
    """A journal that is shortened or deleted leaves its copies in free blocks of the disk."""
    journal = Path(f"{keyring.path}-journal")
    keys(keyring, ANN, *OTHERS)
    keyring.erase("one", [Owners(user=ANN.user)], NOW)
    assert {*journal.read_bytes()} == {0}


def test_the_journal_of_a_crashed_process_is_overwritten_too(keyring: Keyring) -> None:
    *_, key = keys(keyring, ANN, *OTHERS)
    crashed = keyring.path.with_name("crashed")
    with keyring._transaction() as file:
        file.execute("PRAGMA cache_size = 1")  # pages are written before the commit
        file.execute("UPDATE keys SET secret = zeroblob(4000)")
        for suffix in ("", "-journal"):
            shutil.copy(f"{keyring.path}{suffix}", f"{crashed}{suffix}")
    with Path(f"{crashed}-journal").open("rb", buffering=0) as blocks:
        assert key.secret in blocks.read()
        with open_keyring(crashed) as recovered:
            assert recovered.secret(key.number) == key.secret
        blocks.seek(0)
        assert {*blocks.read()} == {0}


def test_a_keyring_is_created_on_a_volume_without_hard_links(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "link", Mock(side_effect=PermissionError(errno.EPERM, "no links")))
    create_keyring(tmp_path / "keyring", "node", NOW, None)
    with pytest.raises(Unavailable):
        create_keyring(tmp_path / "keyring", "another", NOW, None)
    with open_keyring(tmp_path / "keyring") as opened:
        assert opened.node_id == "node"
