"""The client for programs on asyncio."""

from __future__ import annotations

from types import TracebackType
from typing import Self

from mnemesh.client.address import Addresses
from mnemesh.client.client import CONNECT_TIMEOUT_S, Client, destination_of


class AsyncClient(Client):
    """`Client` for asyncio: the same calls, for any number of tasks.

    It connects at the first call and stays open until `aclose` or the end of an `async with`
    block. Each event loop has its own connection, so the client also works in a second
    `asyncio.run` and after a fork. Takes the arguments of `open_client`.
    """

    def __init__(
        self,
        address: Addresses | None = None,
        *,
        agent: str | None = None,
        token: str | None = None,
        fingerprint: str | None = None,
        connect_timeout_s: float = CONNECT_TIMEOUT_S,
        require_user: bool = False,
    ) -> None:
        from mnemesh.client.loop_connections import LoopConnections  # imports asyncio

        destination = destination_of(
            address, agent, token, fingerprint, connect_timeout_s, require_user
        )
        self._connections = LoopConnections(destination)
        super().__init__(self._connections)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close the connection; pending calls raise Closed. Idempotent."""
        await self._connections.aclose()
