"""The keyring: a SQLite file with the keys of encrypted backups, and what a restore must repeat.

Keys are random, because a derived key cannot be destroyed. They are in a table that only grows at
its end, so SQLite never moves one, and a destroyed key is overwritten where it is. The file uses a
rollback journal, since a write-ahead log would keep old keys and does not work on a shared volume.
That file gets copies of keys, so it is overwritten after each change of them, and never shortened:
that would leave the copies in free blocks. The node and `mnemesh backup` write at the same time.

The journal is the log of deletions, with checksums and a copy of the ledger. Nothing here is a text
or a name, apart from the folders of backups.
"""

from __future__ import annotations

import asyncio
import errno
import os
import secrets
import sqlite3
import time
import zlib
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

import msgspec

from mnemesh import disk
from storage.backups.owners import Owner, Owners
from storage.durable_files import sync_folder
from storage.errors import StartRefused, Unavailable
from storage.postgres.pool import Tx
from storage.rows.deletion import ledger
from storage.rows.deletion.deletion_log import DeletionLog, Step
from storage.rows.deletion.ledger import EntryRow

FORMAT: Final = 1
KEY_BYTES: Final = 32
COMMON_KEY: Final = 0
"""The number of the key for what belongs to no owner."""
BUSY_S: Final = 30.0
LEDGER_PAGE: Final = 500
_DESTROYED: Final = bytes(KEY_BYTES)
_NO_LINKS: Final = (errno.EPERM, errno.ENOTSUP, errno.ENOSYS, errno.EMLINK)
"""How file systems without hard links refuse one."""
_OPTIONS: Final = """
PRAGMA journal_mode = PERSIST; PRAGMA synchronous = FULL; PRAGMA secure_delete = ON;
PRAGMA temp_store = MEMORY
"""
_TABLES: Final = f"""
BEGIN;
PRAGMA user_version = {FORMAT};
CREATE TABLE facts (id TEXT, node_id TEXT, created_at REAL, pruned_to INTEGER, tokens BLOB);
CREATE TABLE keys (number INTEGER PRIMARY KEY, secret BLOB NOT NULL);
CREATE TABLE owners (number INTEGER PRIMARY KEY, agent BLOB, project BLOB, user BLOB, is_held INTEGER);
CREATE INDEX owners_by_user ON owners (user, agent, project, is_held);
CREATE TABLE erasures (number INTEGER PRIMARY KEY, id TEXT UNIQUE, owners BLOB, destroyed_at REAL);
CREATE TABLE backups (id TEXT PRIMARY KEY, at REAL, is_encrypted INTEGER, folder BLOB, digest TEXT);
CREATE TABLE entries (number INTEGER PRIMARY KEY, at REAL NOT NULL, steps BLOB NOT NULL);
CREATE TABLE ledger (seq INTEGER PRIMARY KEY, at REAL NOT NULL, entry BLOB NOT NULL)
"""  # noqa: E501


class KeyringRefused(StartRefused):
    """The keyring of backups is missing, damaged, outdated or of another node."""

    code = "keyring_refused"


class Key(NamedTuple):
    """A key, and the number by which a backup names it."""

    number: int
    secret: bytes


class Begun(NamedTuple):
    """A backup that has not taken its snapshot yet."""

    id: str
    erasures: int  # the number of the last erasure that its snapshot is sure to reflect


class Keyring(DeletionLog):
    """An open keyring. Methods that are no coroutines block.

    All raise KeyringRefused for damage, and Unavailable when the file cannot be read or written.
    """

    def __init__(self, path: Path, file: sqlite3.Connection) -> None:
        super().__init__(path, file)
        self.path = path
        ((version,),) = self._run("PRAGMA user_version")
        if version != FORMAT:
            why = "is from a newer mnemesh" if version > FORMAT else "is not a keyring"
            raise KeyringRefused(f"{path} {why}")
        facts = self._run("SELECT id, node_id, created_at FROM facts")
        if len(facts) != 1:
            raise self._damaged()
        self.id: str = facts[0][0]
        self.node_id: str = facts[0][1]
        self.created_at = _time(facts[0][2])
        self.key = position_key(self.id)
        self.ledger_size = 0
        """The number of committed ledger entries that were copied."""
        self._ledger_written = 0
        self.is_new = False
        """Whether this process has just created the file."""

    def verify(self) -> None:
        """Read the whole file, and check its structure and its journal."""
        if self._run("PRAGMA integrity_check(1)") != [("ok",)]:
            raise self._damaged()
        number = self.pruned_to()
        while entries := self.after(number, LEDGER_PAGE):
            if [each for each, _ in entries] != [*range(number + 1, number + 1 + len(entries))]:
                raise self._damaged()
            number += len(entries)
        size = 0
        while rows := self.ledger_after(size):
            size = rows[-1].seq

    def check_writable(self) -> None:
        """Try a change and undo it. An open file can still be read when its volume is gone."""
        with self._transaction() as file:
            file.execute("UPDATE facts SET created_at = created_at + 1")
            file.rollback()

    # Keys

    def secret(self, number: int) -> bytes | None:
        """A key; None if it was destroyed."""
        found = self._run("SELECT secret FROM keys WHERE number = ?", number)
        if not found or not isinstance(found[0][0], bytes) or len(found[0][0]) != KEY_BYTES:
            raise self._damaged()
        return None if found[0][0] == _DESTROYED else found[0][0]

    def keys_for(self, owners: Sequence[Owner], backup: Begun) -> list[Key | None]:
        """The key of each owner, made if needed; None for one who was erased during the backup."""
        with self._changing_keys() as file:
            since = _erasures(file, "number > ?", backup.erasures)
            keys: list[Key | None] = []
            for owner in owners:
                held = [is_held for covered, is_held in since if covered.covers(owner)]
                keys.append(_key_of(file, owner, is_held=bool(held)) if all(held) else None)
            return keys

    def has_keys(self, owners: Owners) -> bool:
        """Whether one of these owners has a key that no erasure has reached."""
        condition, values = _condition(owners)
        query = f"SELECT 1 FROM owners WHERE {condition} AND NOT is_held LIMIT 1"
        return bool(self._run(query, *values))

    def erase(self, erasure_id: str, covered: Sequence[Owners], at: datetime | None) -> None:
        """Destroy the keys of an erasure's owners `at` this time, or with None keep them as held.

        Later backups use new keys. A repetition does nothing, so it spares a person who returned.
        """
        with self._changing_keys() as file:
            values = (erasure_id, _packed(covered), at.timestamp() if at else None)
            query = "INSERT OR IGNORE INTO erasures VALUES (NULL, ?, ?, ?)"
            if not file.execute(query, values).rowcount:
                return
            for condition, parts in map(_condition, covered):
                if at is None:
                    file.execute(f"UPDATE owners SET is_held = 1 WHERE {condition}", parts)
                else:
                    found = file.execute(f"SELECT number FROM owners WHERE {condition}", parts)
                    _destroy(file, found.fetchall())

    def held_erasures(self) -> list[str]:
        """The erasures whose keys a legal hold has kept."""
        return [row[0] for row in self._run("SELECT id FROM erasures WHERE destroyed_at IS NULL")]

    def release(self, erasure_id: str, at: datetime) -> None:
        """Destroy the keys that were kept for an erasure, unless another one still needs them."""
        with self._changing_keys() as file:
            query = "UPDATE erasures SET destroyed_at = ? WHERE id = ? AND destroyed_at IS NULL"
            file.execute(query, (at.timestamp(), erasure_id))
            needed = [covered for covered, _ in _erasures(file, "destroyed_at IS NULL")]
            kept = file.execute("SELECT number, agent, project, user FROM owners WHERE is_held")
            free = [x[:1] for x in kept if not any(y.covers(Owner(*x[1:])) for y in needed)]
            _destroy(file, free)

    def destroyed_at(self, erasure_id: str) -> datetime | None:
        """When an erasure's keys were destroyed; None if they were not."""
        found = self._run("SELECT destroyed_at FROM erasures WHERE id = ?", erasure_id)
        return _time(found[0][0]) if found and found[0][0] is not None else None

    # Backups

    def begin_backup(self, folder: Path, at: datetime, *, is_encrypted: bool) -> Begun:
        """Record a backup; call it before the snapshot is taken."""
        backup_id = secrets.token_hex(16)
        with self._transaction() as file:
            values = (backup_id, at.timestamp(), is_encrypted, os.fsencode(folder))
            file.execute("INSERT INTO backups VALUES (?, ?, ?, ?, NULL)", values)
            ((last,),) = file.execute("SELECT coalesce(max(number), 0) FROM erasures")
        return Begun(backup_id, last)

    def finish_backup(self, backup: Begun, digest: str) -> None:
        """Record the digest of a backup's manifest, once all of its keys are stored."""
        self._run("UPDATE backups SET digest = ? WHERE id = ?", digest, backup.id)

    def digest_of(self, backup_id: str) -> str | None:
        """What `finish_backup` has recorded; None if the keyring is older than that."""
        found = self._run("SELECT digest FROM backups WHERE id = ?", backup_id)
        return found[0][0] if found else None

    def newest_backup(self) -> Path | None:
        """Where the newest finished backup was written."""
        query = "SELECT folder FROM backups WHERE digest IS NOT NULL ORDER BY at DESC LIMIT 1"
        return next((Path(os.fsdecode(row[0])) for row in self._run(query)), None)

    def last_backup(self, before: datetime, *, is_encrypted: bool) -> datetime | None:
        """When the last encrypted backup began, or the last that these keys do not protect."""
        query = "SELECT max(at) FROM backups WHERE is_encrypted = ? AND at <= ?"
        ((at,),) = self._run(query, is_encrypted, before.timestamp())
        return None if at is None else _time(at)

    def note_unrecorded_backup(self, at: datetime) -> None:
        """Record when a plain backup may have been made without a trace. Idempotent."""
        name = f"until {at.timestamp()}"
        self._run(
            "INSERT OR IGNORE INTO backups VALUES (?, ?, 0, NULL, NULL)", name, at.timestamp()
        )

    def token_mark(self) -> bytes | None:
        """A hash of the secret that signs tokens; replacing that secret revokes all of them."""
        mark: bytes | None = self._run("SELECT tokens FROM facts")[0][0]
        return mark

    def set_token_mark(self, mark: bytes) -> None:
        if mark != self.token_mark():
            self._run("UPDATE facts SET tokens = ?", mark)

    # The journal

    def newest(self) -> int:
        """The number of the last entry."""
        ((number,),) = self._run("SELECT coalesce(max(number), 0) FROM entries")
        return max(int(number), self.pruned_to())

    def pruned_to(self) -> int:
        """The number of the last entry that was deleted for its age."""
        return int(self._run("SELECT pruned_to FROM facts")[0][0])

    def changed_at(self) -> datetime:
        """When the last entry was written or the last backup made."""
        times = "SELECT at FROM entries UNION ALL SELECT at FROM backups"
        ((at,),) = self._run(
            f"SELECT max(at) FROM ({times} UNION ALL SELECT created_at FROM facts)"
        )
        return _time(at)

    def after(self, number: int, limit: int) -> list[tuple[int, list[Step]]]:
        query = "SELECT number, steps FROM entries WHERE number > ? ORDER BY number LIMIT ?"
        return [(x, self._unpacked(y, list[Step])) for x, y in self._run(query, number, limit)]

    def steps_of(self, kind: str) -> list[tuple[datetime, Any]]:
        """The values of all steps of a kind, with the times of their entries."""
        query = "SELECT at, steps FROM entries WHERE instr(steps, ?)"
        return [
            (_time(at), value)
            for at, steps in self._run(query, msgspec.msgpack.encode(kind))
            for each, value in self._unpacked(steps, list[Step])
            if each == kind
        ]

    def prune(self, keep_s: float) -> None:
        before = time.time() - keep_s
        with self._transaction() as file:
            ((last,),) = file.execute("SELECT max(number) FROM entries WHERE at < ?", (before,))
            if last is not None:
                file.execute("UPDATE facts SET pruned_to = ?", (last,))
                file.execute("DELETE FROM entries WHERE number <= ?", (last,))
            file.execute(
                "DELETE FROM ledger WHERE at < ? AND seq < (SELECT max(seq) FROM ledger)", (before,)
            )

    def ledger_after(self, size: int) -> list[EntryRow]:
        """The next entries of the ledger."""
        query = "SELECT entry FROM ledger WHERE seq > ? ORDER BY seq LIMIT ?"
        return [self._unpacked(row[0], EntryRow) for row in self._run(query, size, LEDGER_PAGE)]

    def ledger_end(self, size: int) -> EntryRow | None:
        """The last copy among the first `size` entries of the ledger."""
        found = self._run("SELECT entry FROM ledger WHERE seq <= ? ORDER BY seq DESC LIMIT 1", size)
        return self._unpacked(found[0][0], EntryRow) if found else None

    def cut_ledger(self, size: int) -> None:
        """Delete the copies of the ledger's entries after `size`."""
        self._run("DELETE FROM ledger WHERE seq > ?", size)
        self.ledger_size = size

    async def copy_ledger(self, tx: Tx) -> None:
        """Copy the committed ledger entries that no entry of the journal has brought along."""
        async with self._committing:
            while rows := await ledger.page(tx, self.ledger_size, LEDGER_PAGE):
                await asyncio.to_thread(self._store, None, rows)
                self.ledger_size = rows[-1].seq

    async def _write(self, tx: Tx) -> int:
        rows = await ledger.page(tx, self.ledger_size, None)
        self._ledger_written = rows[-1].seq if rows else self.ledger_size
        return await asyncio.to_thread(self._store, _packed(tx.deletions), rows)

    def _retract(self, number: int) -> None:
        """The entry stays without steps, since another process may have written the next one."""
        self._run("UPDATE entries SET steps = ? WHERE number = ?", _packed([]), number)
        self.cut_ledger(self.ledger_size)

    def _confirm(self, number: int) -> None:
        self.committed, self.ledger_size = number, self._ledger_written

    def _store(self, steps: bytes | None, rows: Sequence[EntryRow]) -> int:
        now = time.time()
        with self._transaction() as file:
            copies = [(row.seq, now, _packed(row)) for row in rows]
            file.executemany("INSERT OR REPLACE INTO ledger VALUES (?, ?, ?)", copies)
            last = "SELECT coalesce((SELECT max(number) FROM entries), pruned_to) FROM facts"
            number: int = file.execute(last).fetchone()[0] + 1
            if steps is not None:
                file.execute("INSERT INTO entries VALUES (?, ?, ?)", (number, now, steps))
        return number

    # The file

    def _run(self, statement: str, *values: object) -> list[Any]:
        with self._in_use, _named_errors(self._path):
            return self._file.execute(statement, values).fetchall()

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with self._in_use, _named_errors(self._path), self._file:
            self._file.execute("BEGIN IMMEDIATE")
            yield self._file

    @contextmanager
    def _changing_keys(self) -> Iterator[sqlite3.Connection]:
        """A transaction, after which SQLite's journal is overwritten while no process needs it."""
        try:
            with self._transaction() as file:
                yield file
        finally:
            with self._transaction(), _sqlite_journal(self._path) as journal:
                _wipe(journal)

    def _unpacked[T](self, data: object, form: type[T]) -> T:
        if not isinstance(data, bytes) or data[:4] != zlib.crc32(data[4:]).to_bytes(4, "big"):
            raise self._damaged()
        return msgspec.msgpack.decode(data[4:], type=form)

    def _damaged(self) -> KeyringRefused:
        return KeyringRefused(f"the keyring {self._path} is damaged")


def position_key(keyring_id: str) -> str:
    """The key in `node_state` with the newest entry of a keyring that the database has applied."""
    return f"keyring:{keyring_id}"


def create_keyring(path: Path, node_id: str, now: datetime, last_backup: datetime | None) -> None:
    """Make a keyring, which appears whole; `last_backup` is the node's last one before it."""
    draft = path.with_name(f".{path.name}.{secrets.token_hex(8)}")
    with _named_errors(path):
        try:
            draft.touch(mode=0o600, exist_ok=False)
            with closing(sqlite3.connect(draft, isolation_level=None)) as file:
                file.executescript(_TABLES)
                facts = (secrets.token_hex(16), node_id, now.timestamp())
                file.execute("INSERT INTO facts VALUES (?, ?, ?, 0, NULL)", facts)
                common = (COMMON_KEY, secrets.token_bytes(KEY_BYTES))
                file.execute("INSERT INTO keys VALUES (?, ?)", common)
                if last_backup is not None:
                    earlier = (last_backup.timestamp(),)
                    file.execute("INSERT INTO backups VALUES ('', ?, 0, NULL, NULL)", earlier)
                file.commit()
            _publish(draft, path)
            sync_folder(path.parent)
        finally:
            draft.unlink(missing_ok=True)


@contextmanager
def open_keyring(path: Path) -> Iterator[Keyring]:
    """An existing keyring. Raises KeyringRefused and Unavailable."""
    with _named_errors(path):
        if not path.is_file():
            raise KeyringRefused(f"the keyring {path} is missing")
        address = f"{path.absolute().as_uri()}?mode=rw"
        file = sqlite3.connect(
            address, timeout=BUSY_S, uri=True, isolation_level=None, check_same_thread=False
        )
    with closing(file):
        with _named_errors(path), _sqlite_journal(path) as journal:
            keyring = Keyring(path, file)  # first, so that the options change no other kind of file
            file.executescript(_OPTIONS)
            if journal is not None and not os.fstat(journal.fileno()).st_nlink:
                _wipe(journal)  # SQLite has undone a crashed transaction, and deleted the file
        yield keyring


def _publish(draft: Path, path: Path) -> None:
    """Give a file its name without replacing another."""
    try:
        os.link(draft, path)
    except OSError as error:
        if error.errno not in _NO_LINKS or os.path.lexists(path):
            raise
        draft.rename(path)  # the lock of the workspace or the database keeps other creators out


@contextmanager
def _sqlite_journal(path: Path) -> Iterator[IO[bytes] | None]:
    """The rollback journal, open for writing; None without one, or on a read-only volume."""
    journal = f"{path.resolve()}-journal"
    if not os.access(journal, os.W_OK):
        yield None
        return
    with open(journal, "r+b") as file:  # noqa: PTH123
        yield file


def _wipe(file: IO[bytes] | None) -> None:
    if file is not None and (data := file.read()).strip(b"\0"):
        file.seek(0)
        file.write(bytes(len(data)))
        file.flush()
        disk.sync(file.fileno())


def _key_of(file: sqlite3.Connection, owner: Owner, *, is_held: bool) -> Key:
    found = file.execute(
        "SELECT number, secret FROM owners JOIN keys USING (number)"
        " WHERE agent = ? AND project = ? AND user = ? AND is_held = ?",
        (*owner, is_held),
    ).fetchone()
    if found is not None:
        return Key(*found)
    secret = secrets.token_bytes(KEY_BYTES)
    number = file.execute("INSERT INTO keys VALUES (NULL, ?)", (secret,)).lastrowid
    assert number is not None
    file.execute("INSERT INTO owners VALUES (?, ?, ?, ?, ?)", (number, *owner, is_held))
    return Key(number, secret)


def _destroy(file: sqlite3.Connection, numbers: Sequence[tuple[int]]) -> None:
    file.executemany(f"UPDATE keys SET secret = x'{_DESTROYED.hex()}' WHERE number = ?", numbers)
    file.executemany("DELETE FROM owners WHERE number = ?", numbers)


def _erasures(file: sqlite3.Connection, condition: str, *values: int) -> list[tuple[Owners, bool]]:
    """The owners that these erasures cover, and whether their keys are held."""
    rows = file.execute(f"SELECT owners, destroyed_at FROM erasures WHERE {condition}", values)
    return [
        (covered, destroyed_at is None)
        for packed, destroyed_at in rows
        for covered in msgspec.msgpack.decode(packed[4:], type=list[Owners])
    ]


def _condition(owners: Owners) -> tuple[str, list[bytes]]:
    given = {name: part for name, part in owners._asdict().items() if part is not None}
    return " AND ".join(f"{name} = ?" for name in given), [*given.values()]


def _packed(value: object) -> bytes:
    """MessagePack after its checksum, since SQLite notices no change within a value."""
    data = msgspec.msgpack.encode(value)
    return zlib.crc32(data).to_bytes(4, "big") + data


def _time(seconds: float) -> datetime:
    return datetime.fromtimestamp(seconds, UTC)


@contextmanager
def _named_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except (sqlite3.Error, OSError, UnicodeError) as error:
        kind = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR) & 0xFF
        faults = (sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
        if not isinstance(error, OSError) and kind in faults:
            raise KeyringRefused(f"{path} is damaged, or is not a keyring") from error
        cause = error.strerror if isinstance(error, OSError) else error
        raise Unavailable(f"the keyring {path} cannot be used: {cause}") from error
