"""Errors of authentication, authorization and rate limits."""

from __future__ import annotations

from storage.errors import Forbidden, MnemeshError


class Unauthenticated(MnemeshError):
    """No credential, or an invalid one."""

    code = "unauthenticated"


class AccessDenied(Forbidden):
    """The credential, or the origin of a request, does not permit it."""


class TooManyRequests(MnemeshError):
    """The rate limit `operation` is reached until `until_ms`, `wait_s` seconds from now."""

    code = "rate_limited"
    retryable = True

    def __init__(self, operation: str, allowed: str, until_ms: int, now_ms: int) -> None:
        """`operation` is the name of the limit, `allowed` its value as text."""
        self.operation = operation
        self.until_ms = until_ms
        self.wait_s = max(1, -(-(until_ms - now_ms) // 1000))
        super().__init__(
            f"rate limit exceeded: auth.rate_limits.{operation} allows {allowed}; try again in "
            f"{self.wait_s} s"
        )


class TooManyConnections(MnemeshError):
    """The token has half of all connections, or the node is at its connection limit."""

    code = "too_many_connections"
    retryable = True


class TooManyWatches(MnemeshError):
    """The connection, the token or the node has the maximum number of subscriptions."""

    code = "too_many_watches"
