"""The entries of a recall's `degraded`, in words. The CLI imports this, so it imports nothing."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

COLD_NOT_SEARCHED: Final = "cold: not searched"
"""The cold index could not be used, so some cold memories were left out."""
CATCHING_UP: Final = "copies: catching up"
"""Some hits are copies, and this node may not have received all deletions of its peers."""
NOT_IN_STEP: Final = "copies: not in step"
"""Other members may hold shared memories that this node has yet to fetch."""
NOT_ASKED: Final = "mesh: not asked"
"""The query stayed on this node, which may lack some of what other members share."""
WENT_BACK: Final = "node: went back"
"""Nothing was searched, since any memory may have been deleted; see `node/admin/went_back.py`."""
CONFLICTS_UNCHECKED: Final = "conflicts: not checked"
"""The database did not say in time whether the corrections among the hits have rivals."""
OUTDATED_UNCHECKED: Final = "outdated facts: not checked"
"""The database did not say in time whether the knowledge graph has ended facts of the hits."""
MESH_PARTIAL: Final = "mesh: partial"
USERS_NOT_ASKED: Final = "mesh: users not searched"
"""The recall was for all users, and other nodes answer for one user at most."""

_SENTENCES: Final = {
    CATCHING_UP: (
        "this node has not caught up with the others: results marked unconfirmed are copies that "
        "their authors may have deleted"
    ),
    NOT_IN_STEP: "incomplete: this node is not in step with the others, and may lack memories",
    NOT_ASKED: (
        "incomplete: this node may lack shared memories, and did not ask the others; use the reach "
        "mesh to ask them"
    ),
    WENT_BACK: (
        "this node was put back to an old state, and serves no memories; `mnemesh status` says "
        "what to do"
    ),
    MESH_PARTIAL: "incomplete: answers of other nodes are missing",
    USERS_NOT_ASKED: (
        "incomplete: other nodes are asked for the memories of one user at most; name the user to "
        "search their memories there"
    ),
}


def warnings(degraded: Sequence[str]) -> list[str]:
    """One line for the searches that failed, and one for each other entry."""
    failed = ", ".join(each for each in degraded if each not in _SENTENCES)
    lines = [f"incomplete, a search failed: {failed}"] if failed else []
    return lines + [_SENTENCES[each] for each in degraded if each in _SENTENCES]
