"""A value for every filter of a recall."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Any

EXAMPLES: dict[str, Any] = {
    "agent": "default",
    "project": "kitchen",
    "kind": "cell",
    "type": "decision",
    "tags": "ops",
    "who": "eve",
    "any_tags": "ops",
    "not_tags": "draft",
    "not_type": "commit",
    "not_who": "mallory",
    "not_agent": "0c6f7c0e-55a1-4b0e-9d53-3f1a2b7c9e10",
    "since": datetime(2024, 1, 1, tzinfo=UTC),
    "until": datetime(2024, 3, 1, tzinfo=UTC),
    "as_of": datetime(2024, 2, 1, tzinfo=UTC),
    "importance_min": 0.25,
    "pinned": True,
    "visibility": "global",
    "scope": "trial",
    "source_type": "file",
    "source_id": "a.md",
    "sequence": "talk",
    "metadata": {"year": {"$gte": 2024}},
}
AS_JSON = json.loads(json.dumps(EXAMPLES, default=datetime.isoformat))
