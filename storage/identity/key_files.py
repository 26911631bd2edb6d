"""Where the key store keeps its files: in a folder, or in the database of a node with standbys."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Protocol, cast

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from storage.durable_files import sync_folder, write_file
from storage.errors import KeyStoreError, NotActive
from storage.paths import exists, is_folder

MAX_KEY_FILE = 16 * 1024  # bytes


class SharedStore(Protocol):
    """See `storage.rows.local.node_files.SealedFiles`."""

    @property
    def is_active(self) -> bool: ...
    def read(self, name: str) -> bytes | None: ...
    def names(self, prefix: str = "") -> list[str]: ...
    def change(self, changes: Mapping[str, bytes | None]) -> None: ...


class FolderKeys:
    """Files with mode 0600; every read checks owner and mode.

    Writes go to a temporary file, which is synced and renamed, so that a crash leaves the old key
    or the new one.
    """

    def exists(self, path: Path) -> bool:
        return exists(path)

    def names(self, folder: Path) -> list[str]:
        return [each.name for each in folder.iterdir()] if is_folder(folder) else []

    def read(self, path: Path, limit: int = MAX_KEY_FILE) -> bytes:
        try:
            check_mode(path, 0o600)
            with path.open("rb") as file:
                return file.read(limit)
        except FileNotFoundError as error:
            raise KeyStoreError(f"{path} is missing") from error
        except PermissionError as error:
            raise KeyStoreError(f"{path} cannot be read") from error

    def write(self, path: Path, data: bytes) -> None:
        write_file(path, data)

    def rename(self, path: Path, target: Path) -> None:
        path.rename(target)
        sync_folder(path.parent)

    def unlink(self, path: Path) -> bool:
        try:
            path.unlink()
        except FileNotFoundError:
            return False
        sync_folder(path.parent)
        return True

    def guard(self, key: Ed25519PrivateKey) -> Ed25519PrivateKey:
        return key


class SealedKeys:
    """The methods of `FolderKeys` for the files that `folder` has moved into the database."""

    def __init__(self, folder: Path, shared: SharedStore) -> None:
        self._start = len(str(folder))
        self._shared = shared

    def exists(self, path: Path) -> bool:
        return self._shared.read(self._name(path)) is not None

    def names(self, folder: Path) -> list[str]:
        prefix = f"{self._name(folder)}/"
        return [name.removeprefix(prefix) for name in self._shared.names(prefix)]

    def read(self, path: Path, limit: int = MAX_KEY_FILE) -> bytes:
        data = self._shared.read(self._name(path))
        if data is None:
            raise KeyStoreError(f"{self._name(path)} is missing from the database")
        return data[:limit]

    def write(self, path: Path, data: bytes) -> None:
        self._shared.change({self._name(path): data})

    def rename(self, path: Path, target: Path) -> None:
        self._shared.change({self._name(path): None, self._name(target): self.read(path)})

    def unlink(self, path: Path) -> bool:
        if not self.exists(path):
            return False
        self._shared.change({self._name(path): None})
        return True

    def guard(self, key: Ed25519PrivateKey) -> Ed25519PrivateKey:
        """A key that signs only while this process is the active one."""
        return cast(Ed25519PrivateKey, _LeasedKey(key, lambda: self._shared.is_active))

    def _name(self, path: Path) -> str:
        return f"keys{str(path)[self._start :]}"


@Ed25519PrivateKey.register
class _LeasedKey:
    def __init__(self, key: Ed25519PrivateKey, may_sign: Callable[[], bool]) -> None:
        self._key = key
        self._may_sign = may_sign

    def sign(self, data: bytes) -> bytes:
        if not self._may_sign():
            raise NotActive
        return self._key.sign(data)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._key, name)


def check_mode(path: Path, mode: int) -> None:
    """Raise KeyStoreError for a link, another user's file, or rights beyond `mode`."""
    info = path.lstat()
    if stat.S_ISLNK(info.st_mode):
        raise KeyStoreError(f"{path} is a symbolic link")
    if info.st_uid != os.geteuid():
        raise KeyStoreError(f"{path} belongs to user {info.st_uid}, not to this process")
    if info.st_mode & 0o777 & ~mode:  # the setgid bit of a volume gives nobody access
        raise KeyStoreError(
            f"{path} has mode {stat.S_IMODE(info.st_mode):04o}; it must not be accessible to other "
            f"users: chmod {mode:04o} {path}"
        )
