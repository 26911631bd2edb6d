"""The two files of an encrypted backup: the workspace and the database, each grouped by owner.

Names of files are encrypted too, since those of identity files are the names of agents.
"""

from __future__ import annotations

import os
import unicodedata
import uuid
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

import msgspec

from mnemesh import disk
from node.agents.directory import DEFAULT_AGENT
from node.agents.identity_files import TEMPLATES
from node.process.workspace import Workspace
from node.workers.memory_summary import SummaryFile
from storage.backups.owners import NOBODY
from storage.backups.sealed_file import RECORD_BYTES, SealedReader, SealedWriter
from storage.model import AgentId

SEALED_FILES: Final = "workspace.enc"
SEALED_TABLES: Final = "database.enc"
_SUBJECT: Final = "file"


def write_files(
    workspace: Workspace, files: Iterable[Path], agents: Mapping[str, AgentId], writer: SealedWriter
) -> None:
    """Write files of the workspace, with the agents' ids by name. Blocking."""
    for file in files:
        if file == workspace.memory_summary and SummaryFile(file).is_ours:
            continue  # it quotes memories, and is written again
        name = file.relative_to(workspace.root)
        agent = _agent_of(name, agents)
        label = NOBODY if agent is None else f"{agent.hex()}::".encode()
        try:
            opened = file.open("rb")
        except FileNotFoundError:  # an erasure has just removed it
            continue
        with opened:
            while True:
                data = opened.read(RECORD_BYTES)
                part = msgspec.msgpack.encode((os.fsencode(name), data))
                writer.write(_SUBJECT, [(label, part, b"")])
                if len(data) < RECORD_BYTES:
                    break


def restore_files(reader: SealedReader, root: Path) -> None:
    """Write the files that can be decrypted, with mode 0600, in folders of mode 0700. Blocking."""
    for record in reader.records():
        (piece,) = record.pieces
        if (part := reader.open(record.subject, piece)) is None:
            continue
        path, data = msgspec.msgpack.decode(part, type=tuple[bytes, bytes])
        name = Path(os.fsdecode(path))
        for parent in reversed(name.parents[:-1]):
            (root / parent).mkdir(mode=0o700, exist_ok=True)
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW
        with os.fdopen(os.open(root / name, flags, 0o600), "ab") as file:
            file.write(data)
            file.flush()
            disk.sync(file.fileno())


def _agent_of(name: Path, agents: Mapping[str, AgentId]) -> AgentId | None:
    """The agent whose erasure deletes a file: its identity files and its private key."""
    match PurePosixPath(name).parts:
        case [file] if file.removesuffix(".local") in TEMPLATES:
            return agents.get(DEFAULT_AGENT)
        case ["agents", folder, *_]:
            return agents.get(unicodedata.normalize("NFC", folder)) or _id_in(folder)
        case ["keys", "agents", file]:
            return _id_in(file)
    return None


def _id_in(name: str) -> AgentId | None:
    with suppress(ValueError):  # the name of no agent that the node has had
        return uuid.UUID(name.partition(".")[0]).bytes
    return None
