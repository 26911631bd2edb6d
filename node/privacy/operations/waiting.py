"""How long a request waits for the erasures that it has begun."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import trio

from erasure import requests
from erasure.erasure_context import State, reached
from erasure.issue import FINAL
from erasure.requests import ErasureStatus
from node.services import Services
from storage.errors import Conflict

WAIT_S: Final = 5.0
"""Without `wait`, how long a request waits for the certificate before it answers 202."""
CERTIFICATE_WAIT_S: Final = 300.0
"""With `wait`, how long it waits for the certificate before it fails."""
RECEIPT_WAIT_S: Final = 20.0
"""With `wait`, how long it then waits for the receipts of the peers within reach."""
POLL_S: Final = 0.05


class ErasureUnfinished(Conflict):
    """An erasure has begun, but has no certificate yet."""

    code = "erasure_unfinished"


async def await_erasures(
    services: Services, ids: Sequence[str], *, wait: bool
) -> list[ErasureStatus]:
    """The states of erasures, once they have got as far as they can or the time is over.

    With `wait`, a missing certificate raises ErasureUnfinished.
    """
    deadline = trio.current_time() + (CERTIFICATE_WAIT_S if wait else WAIT_S)
    for erasure_id in ids:
        seconds = max(deadline - trio.current_time(), 0)
        found = await requests.await_certificate(services.erasure, erasure_id, seconds)
        if wait and not reached(found.state, State.CERTIFIED):
            raise ErasureUnfinished(
                f"the erasure has no certificate yet, and goes on; see `mnemesh erasure "
                f"status {erasure_id}`"
            )
    if wait:
        await services.local.outwait_clock()
    deadline = trio.current_time() + (RECEIPT_WAIT_S if wait else 0)
    return [await _await_receipts(services, erasure_id, deadline) for erasure_id in ids]


async def _await_receipts(services: Services, erasure_id: str, deadline: float) -> ErasureStatus:
    while True:
        found = await requests.status(services.erasure, erasure_id)
        if trio.current_time() >= deadline or not _may_progress_soon(services, found):
            return found
        await trio.sleep(POLL_S)


def _may_progress_soon(services: Services, erasure: ErasureStatus) -> bool:
    """Whether a peer within reach has yet to answer, or only the closure is still to be signed."""
    silent = [node for node, status in erasure.recipients if status not in FINAL]
    if silent:
        return any(map(services.mesh.members.is_within_reach, silent))
    return bool(erasure.recipients) and erasure.state != State.CLOSED
