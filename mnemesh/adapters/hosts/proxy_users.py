"""The user of a request to LiteLLM.

A caller can name any user. So the id begins with a prefix that follows from the caller's API key,
as in `key-3f9a0c1be2d4a7f0:ann`, and only the operator can give two keys the same prefix.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from hashlib import sha256
from typing import Any, Final

MASTER_KEY: Final = "litellm_proxy_master_key"
"""What LiteLLM gives in place of that key's hash."""
MAX_ID_BYTES: Final = 256
HASH_CHARS: Final = 16
_SESSION_OF_CLAUDE_CODE: Final = re.compile(r'_session_[0-9a-f-]{36}$|^\{.*"session_id"')
"""Claude Code sends a new id in the user's place for each session, which no officer could find."""


def user_of(caller: Any, request: Mapping[str, Any], prefixes: Mapping[str, str]) -> str | None:
    """The id under which memories are stored, or None if the request names nobody."""
    metadata = request.get("metadata")
    named = (
        caller.end_user_id
        or request.get("user")
        or (metadata.get("user_id") if isinstance(metadata, Mapping) else None)
        or request.get("safety_identifier")
    )
    if not isinstance(named, str | int) or not str(named).strip():
        return None
    if _SESSION_OF_CLAUDE_CODE.search(str(named)):
        return None
    prefix = _prefix_of(caller, prefixes)
    user_id = f"{prefix}:{named}"
    if user_id.isprintable() and len(user_id.encode()) <= MAX_ID_BYTES:
        return user_id
    return f"{prefix}:{_hash(str(named))}"


def _prefix_of(caller: Any, prefixes: Mapping[str, str]) -> str:
    key = "master" if caller.api_key == MASTER_KEY else caller.api_key
    if key in prefixes:
        return prefixes[key]
    if caller.key_alias in prefixes and caller.key_alias != "master":
        return prefixes[caller.key_alias]
    if caller.api_key == MASTER_KEY:
        return "master"
    if not key or getattr(caller, "jwt_claims", None):  # a JWT changes, but its subject stays
        key = json.dumps([caller.team_id, caller.user_id])
    is_hash = re.fullmatch("[0-9a-f]{64}", key) is not None
    return f"key-{(key if is_hash else _hash(key))[:HASH_CHARS]}"


def _hash(text: str) -> str:
    return sha256(text.encode("utf-8", "surrogatepass")).hexdigest()
