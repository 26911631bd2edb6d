"""The keys of an encrypted backup: how they are used, and how long they last."""

from __future__ import annotations

from pathlib import Path

import pytest

from storage.backups.keyring import Keyring
from storage.backups.owners import Owners
from storage.backups.sealed_file import BackupRefused, SealedReader, SealedWriter
from tests.support.backup_keyring import ANN, NOW, keyring, keys

__all__ = ["keyring"]

NONCE_BYTES = 24


def test_no_two_pieces_under_one_key_share_a_nonce(keyring: Keyring, tmp_path: Path) -> None:
    """The common key opens the records, and equal nonces would then reveal erased data."""
    pieces = []
    for name in ("first", "second"):
        path, begun = tmp_path / name, keyring.begin_backup(tmp_path, NOW, is_encrypted=True)
        with path.open("wb") as file:
            writer = SealedWriter(file, name, keyring, begun, b"tags")
            for _ in range(2):
                writer.write("memories", [(b"aa::", b"the same text", b"")] * 2)
            writer.finish()
        reader = SealedReader(path, keyring, begun.id)
        written = [piece for record in reader.records() for piece in record.pieces]
        assert {reader.open("memories", piece) for piece in written} == {b"the same text"}
        pieces += written
    assert len({piece.key for piece in pieces}) == 1
    assert len({piece.sealed[:NONCE_BYTES] for piece in pieces}) == len(pieces) == 8


def test_a_piece_opens_only_as_the_subject_that_it_was_written_for(
    keyring: Keyring, tmp_path: Path
) -> None:
    path, begun = tmp_path / "rows", keyring.begin_backup(tmp_path, NOW, is_encrypted=True)
    with path.open("wb") as file:
        writer = SealedWriter(file, path.name, keyring, begun, b"tags")
        writer.write("memories", [(b"aa::", b"a text", b"")])
        writer.finish()
    reader = SealedReader(path, keyring, begun.id)
    ((piece,),) = (record.pieces for record in reader.records())
    assert reader.open("memories", piece) == b"a text"
    with pytest.raises(BackupRefused, match="cannot be decrypted"):
        reader.open("sessions", piece)


def test_a_key_that_two_holds_need_lasts_until_both_are_released(keyring: Keyring) -> None:
    ann, bob = keys(keyring, ANN, ANN._replace(user=b"bob"))
    keyring.erase("of the user", [Owners(user=ANN.user)], None)
    keyring.erase("of the agent", [Owners(agent=ANN.agent)], None)
    keyring.release("of the agent", NOW)
    assert (keyring.secret(ann.number), keyring.secret(bob.number)) == (ann.secret, None)
    keyring.release("of the user", NOW)
    assert keyring.secret(ann.number) is None
