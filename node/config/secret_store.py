"""Secrets of the node's user, such as API keys, encrypted in `.secrets/secrets.enc`.

The key is the environment variable MNEMESH_SECRETS_KEY (64 hex digits), the file that
MNEMESH_SECRETS_KEY_FILE names (32 bytes), or else `.secrets/.key`, which is created with the first
secret and never backed up. The file is JSON; each value is encrypted with ChaCha20-Poly1305
(RFC 8439) and bound to its name. Nothing here is reachable over the network.
"""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from storage.durable_files import locked_folder, write_file
from storage.errors import InvalidInput, MnemeshError, NotFound

FORMAT: Final = 1
KEY: Final = "MNEMESH_SECRETS_KEY"
KEY_FILE: Final = "MNEMESH_SECRETS_KEY_FILE"
KEY_BYTES: Final = 32
NONCE_BYTES: Final = 12
MAX_VALUE: Final = 64 * 1024  # bytes
MAX_SECRETS: Final = 1_000
NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,127}", re.ASCII)


class SecretsLocked(MnemeshError):
    """The encryption key is missing, malformed or wrong, or the secrets file is unreadable."""

    code = "secrets_locked"


class Secret(msgspec.Struct, frozen=True):
    """An entry of the file; times are ISO 8601."""

    ciphertext: bytes
    """Nonce and encrypted value, as base64."""
    created: str
    updated: str


class SecretFile(msgspec.Struct, frozen=True):
    """The contents of the secrets file."""

    version: int
    secrets: dict[str, Secret]


class SecretStore:
    """The secrets in a folder. Blocking; a file lock serialises writers."""

    def __init__(self, folder: Path, environ: Mapping[str, str]) -> None:
        self._folder = folder
        self._file = folder / "secrets.enc"
        self._key_file = folder / ".key"
        self._environ = environ

    def put(self, name: str, value: bytes) -> None:
        """Store or replace a secret. Raises InvalidInput, SecretsLocked."""
        if NAME.fullmatch(name) is None:
            raise InvalidInput(
                "a name may contain only letters, digits and _, like an environment variable"
            )
        if not 0 < len(value) <= MAX_VALUE:
            raise InvalidInput(f"a secret must be 1 to {MAX_VALUE} bytes long")
        with locked_folder(self._folder):
            known = self._read()
            if name not in known and len(known) >= MAX_SECRETS:
                raise InvalidInput(f"the limit of {MAX_SECRETS} secrets has been reached")
            cipher = ChaCha20Poly1305(self._key(make=not known))
            for other in known:  # check that the existing secrets use this key
                self._open(cipher, other, known[other])
                break
            nonce = secrets.token_bytes(NONCE_BYTES)
            sealed = nonce + cipher.encrypt(nonce, value, name.encode())
            now = datetime.now(UTC).isoformat(timespec="seconds")
            created = known[name].created if name in known else now
            self._write(known | {name: Secret(sealed, created, now)})

    def get(self, name: str) -> bytes:
        """The value of a secret. Raises NotFound, SecretsLocked."""
        found = self._read().get(name)
        if found is None:
            raise NotFound("there is no secret with this name")
        return self._open(ChaCha20Poly1305(self._key(make=False)), name, found)

    def names(self) -> dict[str, tuple[str, str]]:
        """When each secret was created and changed, by name; needs no key."""
        return {name: (one.created, one.updated) for name, one in sorted(self._read().items())}

    def remove(self, name: str) -> None:
        """Delete a secret; needs no key. Raises NotFound."""
        with locked_folder(self._folder):
            known = self._read()
            if known.pop(name, None) is None:
                raise NotFound("there is no secret with this name")
            self._write(known)

    def _open(self, cipher: ChaCha20Poly1305, name: str, entry: Secret) -> bytes:
        nonce = entry.ciphertext[:NONCE_BYTES]
        sealed = entry.ciphertext[NONCE_BYTES:]
        try:
            return cipher.decrypt(nonce, sealed, name.encode())
        except (InvalidTag, ValueError):
            raise SecretsLocked(
                f"{self._file} was encrypted with another key, or is damaged; set {KEY_FILE} to "
                "the file with its key"
            ) from None

    def _key(self, *, make: bool) -> bytes:
        if text := self._environ.get(KEY):
            try:
                key = bytes.fromhex(text)
            except ValueError:
                key = b""
            return self._checked(key, f"{KEY} must be 64 hex digits")
        path = Path(self._environ.get(KEY_FILE) or self._key_file)
        try:
            return self._checked(path.read_bytes(), f"{path} must have {KEY_BYTES} bytes")
        except FileNotFoundError:
            if path != self._key_file or not make:
                raise SecretsLocked(
                    f"the key {path} is missing; backups do not include it, so restore it from "
                    "your own copy"
                ) from None
        key = secrets.token_bytes(KEY_BYTES)
        write_file(path, key)
        return key

    @staticmethod
    def _checked(key: bytes, error_text: str) -> bytes:
        if len(key) != KEY_BYTES:
            raise SecretsLocked(error_text)
        return key

    def _read(self) -> dict[str, Secret]:
        try:
            found = msgspec.json.decode(self._file.read_bytes(), type=SecretFile)
        except FileNotFoundError:
            return {}
        except (msgspec.DecodeError, UnicodeDecodeError):
            raise SecretsLocked(f"{self._file} is damaged") from None
        if found.version != FORMAT:
            raise SecretsLocked(f"{self._file} was written by another version of mnemesh")
        return found.secrets

    def _write(self, entries: dict[str, Secret]) -> None:
        text = msgspec.json.encode(SecretFile(FORMAT, entries))
        write_file(self._file, msgspec.json.format(text, indent=1) + b"\n")


def with_secret(environ: Mapping[str, str], name: str | None, folder: Path) -> Mapping[str, str]:
    """The environment, with a missing variable filled in from the secret of that name, if any.

    Raises SecretsLocked.
    """
    if name is None or name in environ:
        return environ
    store = SecretStore(folder, environ)
    if name not in store.names():
        return environ
    return {**environ, name: store.get(name).decode("utf-8", "replace")}
