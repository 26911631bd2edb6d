"""The hook's files are replaced whole, and a failed write leaves nothing behind."""

from __future__ import annotations

import stat
from pathlib import Path

import pytest

from mnemesh.disk import replace_file


@pytest.mark.parametrize("durable", [False, True])
def test_a_file_is_replaced_by_a_private_one(tmp_path: Path, durable: bool) -> None:
    file = tmp_path / "state"
    file.write_bytes(b"the old content")
    replace_file(str(file), b"new", durable=durable)
    assert (file.read_bytes(), stat.S_IMODE(file.stat().st_mode)) == (b"new", 0o600)
    assert [*tmp_path.iterdir()] == [file]


def test_a_failed_write_removes_its_draft(tmp_path: Path) -> None:
    (folder := tmp_path / "state").mkdir()
    with pytest.raises(IsADirectoryError):
        replace_file(str(folder), b"new")
    assert [*tmp_path.iterdir()] == [folder]
