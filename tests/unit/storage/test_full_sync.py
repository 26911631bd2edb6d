"""On macOS, only F_FULLFSYNC takes a write out of the drive's cache."""

from __future__ import annotations

import errno
import fcntl
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from mnemesh import hook
from storage.durable_files import write_file
from storage.postgres.embedded import server_options
from storage.settings import EmbeddedSettings

F_FULLFSYNC = 51


@pytest.fixture
def macos(monkeypatch: pytest.MonkeyPatch) -> Mock:
    system = Mock()
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", system.fcntl)
    monkeypatch.setattr(os, "fsync", system.fsync)
    return system


def test_files_folders_turns_and_the_database_are_synced_in_full(
    macos: Mock, tmp_path: Path
) -> None:
    write_file(tmp_path / "key", b"secret")
    hook.spool(str(tmp_path), {})
    assert [call.args[1:] for call in macos.mock_calls] == [(F_FULLFSYNC,)] * 3
    assert server_options(EmbeddedSettings())["wal_sync_method"] == "fsync_writethrough"


def test_only_a_file_system_without_it_gets_a_plain_sync(macos: Mock, tmp_path: Path) -> None:
    macos.fcntl.side_effect = OSError(errno.ENOTSUP, "not supported")
    write_file(tmp_path / "key", b"secret")
    assert macos.fsync.call_count == 2
    macos.fcntl.side_effect = OSError(errno.EIO, "the disk failed")
    with pytest.raises(OSError, match="the disk failed"):
        write_file(tmp_path / "key", b"secret")
