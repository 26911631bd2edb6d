"""Stops a node from serving once it knows that its data went back to before discarded deletions.

Nobody can say any more which of its memories were deleted, so it serves none. The process keeps
running, so that `mnemesh status` can explain that, and a service manager does not restart it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import trio

from node.monitoring.agreement_problems import WENT_BACK_REMEDY
from node.services import Services
from storage.rows.local import node_state

REFUSAL: Final = (
    "this node was put back to an old state, and may have memories that were deleted since: "
    + WENT_BACK_REMEDY
)


def is_known(services: Services) -> bool:
    """Whether a member has shown this node that it went back."""
    return any(map(services.mesh.positions.went_back, services.access.current.projects))


async def watch(
    services: Services,
    announce: Callable[[str], None],
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Refuse requests as soon as it is known, unless the operator has chosen to use the data."""
    is_accepted = await services.db.read(node_state.get, node_state.SERVES_OUTDATED) is not None
    task_status.started()  # no other task runs before the first wait
    if is_accepted:
        return
    while not is_known(services):
        await services.mesh.positions.told.event.wait()
    services.lifecycle.halt(REFUSAL)
    announce(f"warning: {REFUSAL}")
