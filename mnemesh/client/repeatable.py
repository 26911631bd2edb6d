"""The operations that a client may send again when it cannot know whether they took effect.

Each either changes nothing, or leaves the same data when it runs twice and succeeds both times. An
operation is sent at most once unless it declares `reads_only` or `idempotent`, so a new one is safe
by default. Every GET may be repeated, too.

A log of request ids would make all operations repeatable, but it would cost every write a row, and
its stored responses would be one more copy to erase.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from mnemesh.generated.repeatable import ONLY_WITH, ONLY_WITHOUT, READS, WRITES

BY_PATH: Final = {path: name for name, path in (READS | WRITES).items()}
"""The operations by the path of their POST."""
NOT_ACTIVE: Final = "not_active"
"""The error code of a standby, which has done nothing: any request may be sent again."""
LATE_WRITE: Final = "late_write"
"""The error code of a write that began before a removal which it would undo. If no other copy of
the request was sent, none can have been stored and removed, so it is sent again with a new time."""
MAX_RESTARTS: Final = 50
"""How often one call does that, while the same data is removed again and again."""
TIME_HEADER: Final = "Mnemesh-Time"
"""In a response, the node's time. In a request, the last such time before the first attempt."""
TRANSIENT: Final = ("unavailable", "commit_unknown", NOT_ACTIVE)
"""Error codes of a node that is starting, stopping or changing its database server."""


def is_repeatable(operation: str, fields: Mapping[str, Any]) -> bool:
    """Whether an operation other than a GET may be sent again with this input."""
    if operation in ONLY_WITH:
        return any(fields.get(name) is not None for name in ONLY_WITH[operation])
    if operation in ONLY_WITHOUT:
        return fields.get(ONLY_WITHOUT[operation]) is None
    return operation in READS or operation in WRITES
