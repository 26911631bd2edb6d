"""Errors of the client for the agent port, a node's binary API for agents.

`code` is stable, for programs. `retryable`: the same call may succeed later.
"""

from __future__ import annotations


class ClientError(Exception):
    """The request failed."""

    code: str = "client"
    retryable: bool = False

    def __init__(self, message: str | None = None) -> None:
        super().__init__(message or (type(self).__doc__ or "").strip().splitlines()[0])


class InvalidArgument(ClientError):
    """An argument is invalid; nothing was changed."""

    code = "invalid"


class UserRequired(InvalidArgument):
    """A call has no user and may have lost one; nothing was stored."""

    code = "user_required"


class NodeUnavailable(ClientError):
    """No node answered in time."""

    code = "unavailable"
    retryable = True


class Closed(ClientError):
    """The client is closed."""

    code = "closed"


class SpoolFull(ClientError):
    """A write could be neither stored nor kept in the spool."""

    code = "spool_full"


class Refused(ClientError):
    """The node refused the request; `code` and `retryable` come from the node."""

    def __init__(self, code: str, text: str, retryable: bool = False) -> None:
        super().__init__(text)
        self.code = code
        self.retryable = retryable

    def __reduce__(self) -> tuple[type[Refused], tuple[str, str, bool]]:
        """Lets a pool of processes pass the error on."""
        return type(self), (self.code, str(self), self.retryable)


class InvalidRequest(Refused, InvalidArgument):
    """The node has found an argument invalid."""


class ProtocolError(ClientError):
    """The other side violated the protocol of the agent port."""

    code = "protocol"
