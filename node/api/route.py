"""Where an operation is served over HTTP, and replies that are more than a result with 200."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass, field
from typing import Final, Literal

JSON: Final = "application/json"
NDJSON: Final = "application/x-ndjson"
DSSE: Final = "application/vnd.dsse+json"
EVENTS: Final = "text/event-stream"
HTML: Final = "text/html; charset=utf-8"
TEXT: Final = "text/plain; charset=utf-8"
ZIP: Final = "application/zip"
MAX_BODY: Final = 2 << 20  # bytes
MAX_IMPORT: Final = 16 << 20  # bytes


@dataclass(frozen=True, slots=True)
class Route:
    """A method and a path. Input fields that are not in the path are in the body of a POST, and
    in the query string otherwise."""

    method: Literal["GET", "POST", "DELETE"]
    path: str
    statuses: tuple[int, ...] = (200,)
    """Success status codes; the first is used unless the operation returns a Reply."""
    media: str = JSON
    """Media type of the request body."""
    max_body: int = MAX_BODY
    answers: tuple[str, ...] = (JSON,)
    """Media types of successful responses."""


@dataclass(frozen=True, slots=True)
class Reply[T_co]:
    """A result with a status or headers, or one that is already encoded: `raw`, or a `stream`.

    The type argument describes the body, or one line of a stream; `bytes` if that is not JSON.
    """

    body: T_co | None = None
    status: int = 200
    headers: Mapping[str, str] = field(default_factory=dict)
    raw: bytes | None = None
    stream: AsyncGenerator[bytes] | None = None
    """Is iterated in trio."""
    endless: bool = False
    """Whether a MnemeshError ends the stream normally, instead of aborting the connection."""
    media_type: str = JSON
