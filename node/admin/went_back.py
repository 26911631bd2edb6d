"""Stops a node from serving once it knows that its data went back to before discarded deletions.

Nobody can say any more which of its memories were deleted, so it serves none. The process keeps
running, so that `mnemesh status` can explain that, and a service manager does not restart it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import trio

from gossip.cores.horizon import LEAST_RETENTION_MS
from node.monitoring.agreement_problems import WENT_BACK_REMEDY
from node.services import Services
from storage.rows.local import node_state

VERDICT_S: Final = 3.0
"""How long a start after a long downtime waits for the word of a member."""
REFUSAL: Final = (
    "this node was put back to an old state, and may have memories that were deleted since: "
    + WENT_BACK_REMEDY
)


def is_known(services: Services) -> bool:
    """Whether a member has shown this node that it went back."""
    return any(map(services.mesh.positions.went_back, services.access.current.projects))


async def await_verdict(services: Services, down_ms: int) -> None:
    """Give the members a moment to refuse a node that may be an old image, before it serves."""
    agreement = services.mesh.agreement
    if down_ms > LEAST_RETENTION_MS:
        with trio.move_on_after(VERDICT_S):
            while not (agreement.is_all_in_step() or is_known(services)):
                await agreement.updated.event.wait()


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
