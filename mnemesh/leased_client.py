"""The client and the address of a node that a `Lease` keeps running."""

from __future__ import annotations

import atexit
import socket
import weakref
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from mnemesh.client.address import SOCKET, NodeAddress
from mnemesh.client.blocking import BlockingClient
from mnemesh.client.exceptions import ClientError
from mnemesh.lease import Lease

if TYPE_CHECKING:
    import anyio.abc

_clients: Final[weakref.WeakSet[EmbeddedClient]] = weakref.WeakSet()
_abandoned_leases: Final[dict[Path, Lease]] = {}
"""For each workspace, the lease of the last client that was dropped without being closed.

Without it, a program that calls `open` in each request would start and stop a node each time.
"""


class EmbeddedClient(BlockingClient):
    """The `BlockingClient` that `open` returns; it keeps its node running until it is closed.

    A client that is dropped without `close` frees its connections, and the node then runs until the
    program exits.
    """

    def __init__(
        self, lease: Lease, *, agent: str | None, token: str | None, require_user: bool = False
    ) -> None:
        self._lease = lease
        try:
            super().__init__(address_of(lease), agent=agent, token=token, require_user=require_user)
        except BaseException:
            lease.release()
            raise
        _clients.add(self)
        weakref.finalize(self, _keep_node_running, lease)

    @property
    def path(self) -> Path:
        """The workspace."""
        return self._lease.workspace

    def close(self) -> None:
        """Close the connection; the last user also waits for the node to stop. Idempotent."""
        try:
            super().close()
        finally:
            self._lease.release()


def _keep_node_running(lease: Lease) -> None:
    if lease.is_joined:
        _abandoned_leases[lease.workspace] = lease


@atexit.register
def _close_all() -> None:
    with ExitStack() as closing:  # which goes on after an error
        for client in list(_clients):
            closing.callback(client.close)
        for lease in list(_abandoned_leases.values()):
            closing.callback(lease.release)


@dataclass(frozen=True, slots=True, kw_only=True)
class _LeasedAddress(NodeAddress):
    """The socket of a node that is started again when it does not answer."""

    lease: Lease

    def connect_blocking(self, timeout_s: float) -> socket.socket:
        self.lease.join()
        try:
            return NodeAddress.connect_blocking(self, timeout_s)
        except (FileNotFoundError, ConnectionRefusedError):
            self.lease.revive()
        return NodeAddress.connect_blocking(self, timeout_s)

    async def connect(self) -> anyio.abc.ByteStream:
        import anyio.to_thread

        await anyio.to_thread.run_sync(self.lease.join, abandon_on_cancel=True)
        try:
            return await NodeAddress.connect(self)
        except (FileNotFoundError, ConnectionRefusedError):
            try:
                await anyio.to_thread.run_sync(self.lease.revive, abandon_on_cancel=True)
            except ClientError as error:
                raise ConnectionError(str(error)) from error
        return await NodeAddress.connect(self)


def address_of(lease: Lease) -> NodeAddress:
    """The socket of the leased node."""
    return _LeasedAddress(path=str(lease.workspace / ".daemon" / SOCKET), lease=lease)
