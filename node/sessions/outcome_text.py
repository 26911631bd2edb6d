"""Says in words what an append has stored and left out."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

_NOTES: Final = {
    "forgotten": "of them forgotten",
    "erased": "left out because of an erasure",
    "skipped": "skipped as instructions or without text",
    "scrubbed": "with credentials or private text removed",
    "shortened": "shortened",
    "superseded": "earlier turns superseded",
}


def outcome_text(result: Mapping[str, Any]) -> str:
    """One line for the JSON result of `append_turns`."""
    notes = [f"{result[name]} {note}" for name, note in _NOTES.items() if result.get(name)]
    return ", ".join([f"{len(result['ids'])} stored", f"{result['known']} already known", *notes])
