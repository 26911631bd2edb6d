"""An encrypted file of a backup: a sequence of records, each with pieces of single owners.

The records form a libsodium secretstream under the keyring's common key, which detects a changed,
missing, repeated or reordered record. Each names the backup and the file as associated data, so
files cannot be swapped. Within a record, the data of each owner is compressed and encrypted again,
with XChaCha20-Poly1305 under that owner's key.
"""

from __future__ import annotations

import secrets
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import IO, Final

import msgspec
from nacl import bindings as sodium
from nacl.exceptions import CryptoError

from storage.backups.keyring import COMMON_KEY, Begun, Keyring
from storage.backups.owners import ERASED, NOBODY, Owner
from storage.errors import InvalidInput

RECORD_BYTES: Final = 4 << 20
"""The amount of data after which writers end a record."""
MAX_RECORD_BYTES: Final = 1 << 30
NO_KEY: Final = -1
"""In place of a key's number, for an owner who was erased while the backup was made."""
_NONCE_BYTES: Final = sodium.crypto_aead_xchacha20poly1305_ietf_NPUBBYTES
_HEADER_BYTES: Final = sodium.crypto_secretstream_xchacha20poly1305_HEADERBYTES
_MESSAGE: Final = sodium.crypto_secretstream_xchacha20poly1305_TAG_MESSAGE
_FINAL: Final = sodium.crypto_secretstream_xchacha20poly1305_TAG_FINAL


class BackupRefused(InvalidInput):
    """The backup cannot be restored."""

    code = "backup_refused"


class Piece(msgspec.Struct, frozen=True, array_like=True):
    """Data of one owner."""

    key: int
    sealed: bytes
    remains: bytes
    """What takes the place of the data once the key is destroyed; it names nobody."""


class Record(msgspec.Struct, frozen=True, array_like=True):
    """Pieces of one subject, such as a table."""

    subject: str
    pieces: list[Piece]


class SealedWriter:
    """Writes records; a file without `finish` counts as cut off. Blocking."""

    def __init__(
        self, file: IO[bytes], name: str, keyring: Keyring, backup: Begun, tag_key: bytes
    ) -> None:
        self._file = file
        self._keyring = keyring
        self._backup = backup
        self._tag_key = tag_key
        self._context = _context(backup.id, name)
        self._state = sodium.crypto_secretstream_xchacha20poly1305_state()
        common = _common_key(keyring)
        file.write(sodium.crypto_secretstream_xchacha20poly1305_init_push(self._state, common))

    def write(self, subject: str, pieces: Sequence[tuple[bytes, bytes, bytes]]) -> None:
        """Write a record of (label of the owner, data, remains)."""
        labels = [*{label for label, _, _ in pieces} - {NOBODY, ERASED}]
        owners = [Owner.of_label(label, self._tag_key) for label in labels]
        keys = dict(zip(labels, self._keyring.keys_for(owners, self._backup), strict=True))
        sealed = []
        for label, data, remains in pieces:
            if label == NOBODY:
                sealed.append(Piece(COMMON_KEY, zlib.compress(data, 1), b""))
            elif (key := keys.get(label)) is None:
                sealed.append(Piece(NO_KEY, b"", remains))
            else:
                nonce = secrets.token_bytes(_NONCE_BYTES)
                encrypted = sodium.crypto_aead_xchacha20poly1305_ietf_encrypt(
                    zlib.compress(data, 1), self._context + subject.encode(), nonce, key.secret
                )
                sealed.append(Piece(key.number, nonce + encrypted, remains))
        self._push(msgspec.msgpack.encode(Record(subject, sealed)), _MESSAGE)

    def finish(self) -> None:
        self._push(b"", _FINAL)

    def _push(self, message: bytes, tag: int) -> None:
        sealed = sodium.crypto_secretstream_xchacha20poly1305_push(
            self._state, message, self._context, tag
        )
        self._file.write(len(sealed).to_bytes(4, "big") + sealed)


class SealedReader:
    """Reads a file that `SealedWriter` wrote. Blocking; raises BackupRefused."""

    def __init__(self, path: Path, keyring: Keyring, backup_id: str) -> None:
        self._path = path
        self._keyring = keyring
        self._context = _context(backup_id, path.name)

    def records(self) -> Iterator[Record]:
        """The records in order; raises after the last one if the file does not end as written."""
        state = sodium.crypto_secretstream_xchacha20poly1305_state()
        with self._path.open("rb") as file:
            try:
                sodium.crypto_secretstream_xchacha20poly1305_init_pull(
                    state, file.read(_HEADER_BYTES), _common_key(self._keyring)
                )
                while 0 < (size := int.from_bytes(file.read(4), "big")) <= MAX_RECORD_BYTES:
                    message, tag = sodium.crypto_secretstream_xchacha20poly1305_pull(
                        state, file.read(size), self._context
                    )
                    if tag != _FINAL:
                        yield msgspec.msgpack.decode(message, type=Record)
                    elif not file.read(1):
                        return
                    else:
                        break
            except CryptoError:
                raise self._refusal() from None
        raise BackupRefused(f"{self._path} is damaged: it does not end as it was written")

    def open(self, subject: str, piece: Piece) -> bytes | None:
        """The data of a piece; None if its key is destroyed."""
        if piece.key == COMMON_KEY:
            return zlib.decompress(piece.sealed)
        secret = None if piece.key == NO_KEY else self._keyring.secret(piece.key)
        if secret is None:
            return None
        nonce = piece.sealed[:_NONCE_BYTES]
        encrypted = piece.sealed[_NONCE_BYTES:]
        try:
            packed = sodium.crypto_aead_xchacha20poly1305_ietf_decrypt(
                encrypted, self._context + subject.encode(), nonce, secret
            )
        except CryptoError:
            raise self._refusal() from None
        return zlib.decompress(packed)

    def _refusal(self) -> BackupRefused:
        return BackupRefused(
            f"{self._path} cannot be decrypted: it is damaged, or the keyring "
            f"{self._keyring.path} is"
        )


def _common_key(keyring: Keyring) -> bytes:
    secret = keyring.secret(COMMON_KEY)
    if secret is None:
        raise BackupRefused(f"the keyring {keyring.path} is damaged")
    return secret


def _context(backup_id: str, name: str) -> bytes:
    return f"mnemesh/backup/v1/{backup_id}/{name}/".encode()
