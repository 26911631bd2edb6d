"""Keeps the writes of adapters that a node has not taken, and sends them once it does.

The files are in the node's workspace if this user owns it, where erasures reach them. The node then
stores them too, even if the host is gone, except those of a host that needs a token. For any other
node they are under `~/.local/state/mnemesh`.

Several processes may send the same file. That keeps the order, since each sends a write only after
those before it, and the node stores it once.
"""

from __future__ import annotations

import os
import re
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from mnemesh.adapters.common import log, warn
from mnemesh.adapters.writes import Owner, Write, claims_of
from mnemesh.client import BlockingClient, ClientError, NodeUnavailable, SpoolFull
from mnemesh.client.address import SOCKET, NodeAddress
from mnemesh.client.api_fields import input_json
from mnemesh.client.attempts import RETRY_LIMIT_S
from mnemesh.client.conversations import setting
from mnemesh.client.destination import Destination
from mnemesh.client.repeatable import TRANSIENT
from mnemesh.client.requests import Request
from mnemesh.spool import FOLDER, MAX_AGE_DAYS, REJECTED, write_file

MAX_WRITES: Final = 20_000
MAX_BYTES: Final = 256 << 20
RETRY_S: Final = 1.0
"""The pause before writes are sent again to a node that was down."""
REFUSED_RETRY_S: Final = 10.0
"""The same after a refusal."""
CONNECT_S: Final = 3.0
BARRED: Final = (
    *("unauthenticated", "rate_limited", "too_many_connections"),
    *("client_outdated", "node_outdated", "certificate"),
)
"""The codes of refusals that concern every call of a client, until they pass or are mended."""
NAME: Final = r"(\d{20})-\d+-([0-9a-f]{16})-(\d+)(-token)?\.(json|part)"
"""The time of a write in nanoseconds, its process, its lane and its size."""

_NS_PER_DAY: Final = 86_400 * 10**9
_senders: Final[set[tuple[Path, str | None]]] = set()
"""The folder and the token of each thread that sends."""
_senders_lock = threading.Lock()


class _File(NamedTuple):
    name: str
    made_ns: int
    lane: str
    size: int
    is_draft: bool


class Spool:
    """The writes that wait for one node. It begins to send those that an earlier run has left."""

    def __init__(self, destination: Destination) -> None:
        # Plain addresses, since that of `mnemesh.open` would start its node again.
        self._addresses = [
            NodeAddress(each.path, each.host, each.port, each.fingerprint)
            for each in destination.addresses
        ]
        self._token = destination.hello.token
        self.folder = _folder_for(self._addresses)
        if self._files():
            self._start_sender()

    def is_empty(self) -> bool:
        """Whether no write of an adapter waits."""
        return not self._files()

    def has_writes_of(self, owner: Owner) -> bool:
        """Whether writes wait that a later one of this owner must not overtake."""
        files = self._files()
        if not files:
            return False
        self._start_sender()  # another process may have left them
        lane = owner.lane
        return any(each.lane == lane and not each.is_draft for each in files)

    def add(self, write: Write) -> None:
        """Let a write wait. Raises SpoolFull, and InvalidArgument if it could never be sent."""
        scrubbed = write.scrubbed()
        fields = msgspec.json.decode(input_json(write.operation, scrubbed.fields))
        data = msgspec.json.encode(msgspec.structs.replace(scrubbed, fields=fields))
        files = self._files()
        if len(files) >= MAX_WRITES or len(data) + sum(each.size for each in files) > MAX_BYTES:
            raise SpoolFull(f"{len(files):,} writes wait in {self.folder}, which takes no more")
        name = f"{time.time_ns():020}-{os.getpid()}-{write.lane}-{len(data)}"
        try:
            write_file(str(self.folder), name if self._token is None else f"{name}-token", data)
        except OSError as error:
            raise SpoolFull(f"{self.folder} cannot be written: {error.strerror}") from error
        self._start_sender()

    def send(self, owner: Owner | None = None) -> ClientError | None:
        """Send the waiting writes of one owner, or of all; returns why some still wait."""
        wanted = None if owner is None else owner.lane
        refusals: dict[str, ClientError] = {}
        existing: set[object] = set()
        with (
            BlockingClient(self._addresses, token=self._token, connect_timeout_s=CONNECT_S) as node,
            setting(RETRY_LIMIT_S, 0.0),
        ):
            for file in self._unexpired():
                if file.is_draft or wanted not in (None, file.lane) or file.lane in refusals:
                    continue
                try:
                    self._send_file(node, self.folder / file.name, existing)
                except ClientError as error:
                    if _is_down(error) or error.code in BARRED:
                        return error
                    refusals[file.lane] = error
        return next(iter(refusals.values()), None)

    def _send_file(self, node: BlockingClient, path: Path, existing: set[object]) -> None:
        """Raises ClientError if the write has to wait."""
        try:
            write = msgspec.json.decode(path.read_bytes(), type=Write)
        except FileNotFoundError:  # it was stored or erased meanwhile
            return
        except msgspec.DecodeError:
            warn(f"the damaged file {path} was deleted")
        else:
            if claims_of(self._token).would_misplace(write):
                raise ClientError("some are of a host with another kind of token")
            try:
                _store(node, write, existing)
            except ClientError as error:
                if error.code not in REJECTED:
                    raise
                warn(f"a write from the spool was refused ({error})")
        path.unlink(missing_ok=True)

    def _unexpired(self) -> Iterator[_File]:
        oldest_ns = time.time_ns() - MAX_AGE_DAYS * _NS_PER_DAY
        for file in self._files():
            if file.made_ns >= oldest_ns:
                yield file
            else:
                (self.folder / file.name).unlink(missing_ok=True)
                text = f"a write was deleted after {MAX_AGE_DAYS} days in {self.folder}"
                log.error("mnemesh: %s", ClientError(text))

    def _files(self) -> list[_File]:
        """Those of adapters, oldest first. A folder that cannot be read has none."""
        names: list[str] = []
        with suppress(FileNotFoundError, NotADirectoryError, PermissionError):
            names = sorted(os.listdir(self.folder))  # noqa: PTH208 - each call of an adapter does it
        return [
            _File(found[0], int(found[1]), found[2], int(found[3]), found[5] == "part")
            for found in map(re.compile(NAME).fullmatch, names)
            if found
        ]

    def _start_sender(self) -> None:
        key = (self.folder, self._token)
        with _senders_lock:
            if key in _senders:
                return
            _senders.add(key)
        name = "mnemesh spool"
        threading.Thread(target=self._keep_sending, args=[key], name=name, daemon=True).start()

    def _keep_sending(self, key: tuple[Path, str | None]) -> None:
        reported = None
        try:
            while True:
                error = self.send()
                if error is not None and error.code != reported:
                    reported = error.code
                    warn(f"writes wait in {self.folder} ({error})")
                with _senders_lock:
                    if all(each.is_draft for each in self._files()):
                        _senders.remove(key)
                        return
                time.sleep(RETRY_S if error is None or _is_down(error) else REFUSED_RETRY_S)
        except BaseException:
            _senders.discard(key)  # the next call of an adapter starts another
            raise


def _store(node: BlockingClient, write: Write, existing: set[object]) -> None:
    """Send a write as it is: the rules of a client for its blocks were applied when it was made.

    `existing` has the projects and agents that this client has found or created.
    """
    if node.node is None:
        node.api.ready()  # which tells the node's time
    team = write.project, write.agent_id
    if write.project is not None and write.agent_id is not None and team not in existing:
        node.project(write.project).agent(write.agent_id)
        existing.add(team)
    fields = {**write.fields_for(node), "agent_id": write.agent_id, "user_id": write.user_id}
    request = Request(write.operation, input_json(write.operation, fields))
    node._call(lambda client: client._shared.request(request))


def _is_down(error: ClientError) -> bool:
    return isinstance(error, NodeUnavailable) or error.code in TRANSIENT


def _folder_for(addresses: list[NodeAddress]) -> Path:
    if len(addresses) == 1 and addresses[0].path is not None:
        socket = Path(addresses[0].path).absolute()
        folder = socket.parent.parent / FOLDER
        with suppress(OSError):  # only the socket may be in reach
            if socket.name == SOCKET and folder.parent.stat().st_uid == os.geteuid():
                return folder
    state = Path(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"))  # noqa: PTH111
    node = sha256(os.fsencode(",".join(sorted(map(str, addresses))))).hexdigest()[:12]
    return state / "mnemesh" / f"spool-{node}"


def _forget_senders() -> None:
    """A forked process has none of the threads, one of which may have held the lock."""
    global _senders_lock
    _senders_lock = threading.Lock()
    _senders.clear()


os.register_at_fork(after_in_child=_forget_senders)
