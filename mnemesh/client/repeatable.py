"""The operations that a client may send again when it cannot know whether they took effect.

Each either changes nothing, or leaves the same data when it runs twice and succeeds both times. An
operation that is not listed is sent at most once, so a new one is safe by default. Every GET may be
repeated, too.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

READS: Final = {
    "recall": "/api/memory/recall",
    "context": "/api/context",
    "get_many": "/api/memory/get",
    "get_items": "/api/items/get",
    "search_items": "/api/items/search",
    "list_namespaces": "/api/items/namespaces",
    "expand_entity": "/api/knowledge/expand",
    "expand_sessions": "/api/knowledge/expand/session",
    "check_import": "/api/memory/import/check",
    "check_ledger": "/api/ledger/check",
    "report_user": "/api/users/report",
}
WRITES: Final = {
    "remember": "/api/memory/remember",
    "remember_batch": "/api/memory/remember/batch",
    "import_memories": "/api/memory/import",
    "modify": "/api/memory/modify",
    "delete": "/api/memory/delete",
    "forget": "/api/memory/forget",
    "put_items": "/api/items/put",
    "delete_items": "/api/items/delete",
    "refresh_items": "/api/items/refresh",
    "put_agent": "/api/agents",
    "start_session": "/api/sessions/start",
    "append_turns": "/api/sessions/append",
    "end_session": "/api/sessions/end",
    "erase": "/api/erasures",
    "erase_selection": "/api/erasures/selection",
}
BY_PATH: Final = {path: name for name, path in (READS | WRITES).items()}
"""The operations by the path of their POST."""
NOT_ACTIVE: Final = "not_active"
"""The error code of a standby, which has done nothing: any request may be sent again."""
TRANSIENT: Final = ("unavailable", "commit_unknown", NOT_ACTIVE)
"""Error codes of a node that is starting, stopping or changing its database server."""


def is_repeatable(operation: str, fields: Mapping[str, Any]) -> bool:
    """Whether an operation other than a GET may be sent again with this input."""
    if operation == "modify":  # the second attempt would conflict with the first
        return fields.get("if_version") is None
    if operation == "append_turns":  # another append could come between the attempts
        return fields.get("position") is not None
    if operation == "erase_selection":  # the second attempt would match other memories
        return fields.get("filters") is None
    return operation in READS or operation in WRITES
