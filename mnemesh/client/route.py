"""What a `Client` needs of its connections."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from mnemesh.client.destination import Destination
from mnemesh.client.requests import Request
from mnemesh.client.wire import messages

if TYPE_CHECKING:
    from mnemesh.client.connection import Connection


class Route(Protocol):
    """How the calls of a `Client` get to its node."""

    destination: Destination

    def current(self) -> Connection:
        """The connection of the caller's event loop."""

    async def request(self, request: Request) -> messages.Result:
        """See `Connection.request`."""
