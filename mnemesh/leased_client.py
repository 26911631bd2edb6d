"""The client and the address of a node that a `Lease` keeps running."""

from __future__ import annotations

import atexit
import socket
from dataclasses import dataclass
from pathlib import Path

import anyio
import anyio.abc
import anyio.to_thread

from mnemesh.client.address import SOCKET, NodeAddress
from mnemesh.client.blocking import BlockingClient
from mnemesh.client.exceptions import ClientError
from mnemesh.lease import Lease


class EmbeddedClient(BlockingClient):
    """The `BlockingClient` that `open` returns; it keeps its node running until it is closed."""

    def __init__(self, lease: Lease, *, agent: str | None, token: str | None) -> None:
        self._lease = lease
        try:
            super().__init__(address_of(lease), agent=agent, token=token)
        except BaseException:
            lease.release()
            raise
        atexit.register(self.close)

    @property
    def path(self) -> Path:
        """The workspace."""
        return self._lease.workspace

    def close(self) -> None:
        """Close the connection; the last user also waits for the node to stop. Idempotent."""
        atexit.unregister(self.close)
        try:
            super().close()
        finally:
            self._lease.release()


@dataclass(frozen=True, slots=True, kw_only=True)
class _LeasedAddress(NodeAddress):
    """The socket of a node that is started again when it does not answer."""

    lease: Lease

    def connect_blocking(self, timeout_s: float) -> socket.socket:
        self.lease.join()
        return NodeAddress.connect_blocking(self, timeout_s)

    async def connect(self) -> anyio.abc.ByteStream:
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
