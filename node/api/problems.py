"""Conversion of errors to HTTP responses: status, body and headers.

A MnemeshError has a human-readable message and a stable code. Any other error is logged and becomes
a 500 with the request id. Responses never contain memories or queries.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final

from msgspec import UNSET

from mnemesh.client.repeatable import TIME_HEADER
from node.access.refusals import (
    TooManyConnections,
    TooManyRequests,
    TooManyWatches,
    Unauthenticated,
)
from node.api.results import CamelResult, Omittable, as_json
from node.api.user_owners import AmbiguousUser, UserOwner
from node.embed.embedder import EmbeddingFailed
from node.memory.modify import VersionConflict
from node.services import Services
from storage.errors import (
    Conflict,
    ContentSuppressed,
    ContentTooLarge,
    Forbidden,
    InvalidInput,
    LateWrite,
    MnemeshError,
    NotFound,
    SaveFailed,
    ScopeErased,
    StateConflict,
    Tombstoned,
    Unavailable,
)
from storage.model import id_text, version_text
from storage.postgres.database_errors import CommitUnknown, DatabaseUnavailable, NoSpace

log = logging.getLogger(__name__)

RETRY_AFTER_S: Final = 1


class HttpProblem(MnemeshError):
    """The HTTP request is not acceptable."""

    code = "refused"
    status: ClassVar[int] = 400


class BodyTooLarge(HttpProblem):
    """The body is larger than the route allows."""

    code = "body_too_large"
    status = 413


class BodyTooSlow(HttpProblem):
    """The body did not arrive in time."""

    code = "body_timeout"
    status = 408


class WrongMediaType(HttpProblem):
    """The route requires another media type."""

    code = "media_type"
    status = 415


class ErrorBody(CamelResult):
    """An error: `error` is for people, `code` is stable and for programs."""

    error: str
    code: str
    status: Omittable[int | str] = UNSET  # HTTP status of a batch item, or the conflicting state
    retry_after: Omittable[int] = UNSET  # the end of a rate limit, in ms since 1970
    version: Omittable[str] = UNSET  # the memory's current version
    id: Omittable[str] = UNSET  # the memory that the request conflicts with
    request_id: Omittable[str] = UNSET  # of an internal error, to find it in the log
    choices: Omittable[list[UserOwner]] = UNSET  # the agents and projects that have a user's id


@dataclass(frozen=True, slots=True)
class Problem:
    """An error response."""

    status: int
    body: dict[str, Any]
    headers: Mapping[str, str] = field(default_factory=dict)


_STATUS: Final[tuple[tuple[type[MnemeshError], int], ...]] = (
    (ContentTooLarge, 413),
    (ContentSuppressed, 410),  # the text was erased and may not be stored again yet
    (InvalidInput, 400),
    (Unauthenticated, 401),
    (Forbidden, 403),
    (NotFound, 404),
    (VersionConflict, 412),
    (Conflict, 409),
    (ScopeErased, 410),  # the agent or project was erased
    (Tombstoned, 410),
    (TooManyRequests, 429),
    (TooManyWatches, 429),
    (TooManyConnections, 429),
    (EmbeddingFailed, 502),
    (Unavailable, 503),
    (CommitUnknown, 503),
)


def status_of(error: MnemeshError) -> int:
    """The HTTP status of an error; 500 for an internal one."""
    if isinstance(error, HttpProblem):
        return error.status
    return next((status for kind, status in _STATUS if isinstance(error, kind)), 500)


def error_body(error: MnemeshError) -> ErrorBody:
    """The public form of an error."""
    body = ErrorBody(str(error), error.code)
    if isinstance(error, TooManyRequests):
        body.retry_after = error.until_ms
    elif isinstance(error, DatabaseUnavailable):
        body.error = error.plain
    elif isinstance(error, AmbiguousUser):
        body.choices = error.choices
    elif isinstance(error, Conflict):
        if isinstance(error, StateConflict):
            body.status = error.status
        elif isinstance(error, VersionConflict) and error.version is not None:
            body.version = version_text(error.version)
        if error.live_id is not None:
            body.id = id_text(error.live_id)
    return body


def failed_item(error: MnemeshError) -> ErrorBody:
    """The error of one item of a batch, with the status that it would have had alone."""
    body = error_body(error)
    body.status = status_of(error)
    return body


def body_of(error: MnemeshError) -> dict[str, Any]:
    """The JSON body of an error."""
    return as_json(error_body(error))


def problem(error: Exception, request_id: str) -> Problem:
    """The response for any exception of a request; a 500 is logged with the id of the request."""
    if isinstance(error, OSError) and error.errno == errno.ENOSPC:
        error = NoSpace("No space is left on the node's disk.")
    status = status_of(error) if isinstance(error, MnemeshError) else 500
    if status == 500:
        log.error("request failed", exc_info=error, extra={"data": {"request": request_id}})
    if not isinstance(error, MnemeshError) or (status == 500 and not isinstance(error, SaveFailed)):
        code = error.code if isinstance(error, MnemeshError) else "internal"
        return Problem(500, {"error": "internal error", "code": code, "requestId": request_id})
    return Problem(status, body_of(error), _headers(error, status))


def count_refusal(services: Services, error: Exception) -> None:
    """Update the metrics for a rate-limited or unauthenticated request."""
    metrics = services.metrics.http
    if isinstance(error, TooManyRequests):
        metrics.rate_limited_total.labels(operation=error.operation).inc()
    elif isinstance(error, Unauthenticated):
        metrics.auth_refused_total.labels(reason=str(error)).inc()


def _headers(error: MnemeshError, status: int) -> dict[str, str]:
    if isinstance(error, LateWrite):
        return {TIME_HEADER: str(error.node_time)}
    if isinstance(error, Unauthenticated):
        return {"WWW-Authenticate": "Bearer"}
    if isinstance(error, TooManyRequests):
        return {"Retry-After": str(error.wait_s)}
    return {"Retry-After": str(RETRY_AFTER_S)} if status == 503 else {}
