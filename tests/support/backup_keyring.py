"""A new keyring for backups, and the keys that it gives to owners."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from storage.backups.keyring import Keyring, create_keyring, open_keyring
from storage.backups.owners import Owner

NOW = datetime(2026, 1, 1, tzinfo=UTC)
ANN = Owner(b"agent", b"", b"ann")


@pytest.fixture
def keyring(tmp_path: Path) -> Iterator[Keyring]:
    create_keyring(tmp_path / "keyring", "node", NOW, None)
    with open_keyring(tmp_path / "keyring") as opened:
        yield opened


def keys(keyring: Keyring, *owners: Owner):
    return keyring.keys_for(owners, keyring.begin_backup(Path("b"), NOW, is_encrypted=True))
