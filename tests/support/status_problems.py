"""Reads the problems in a node's status, and causes one."""

from __future__ import annotations

from typing import Any

from gossip.cores.moment import Moment
from gossip.cores.quarantine import QuarantineCause, Started
from node.services import Services
from tests.support.services import Edge

PEER = b"\x07" * 16


async def problems(edge: Edge) -> dict[str, dict[str, Any]]:
    """The problems of the status page by code."""
    found = (await edge.get("/api/status")).json()["problems"]
    return {one["code"]: one for one in found}


def quarantine(services: Services, project: bytes) -> None:
    event = Started(0, frozenset({PEER}), cause=QuarantineCause.NO_SYNC)
    services.mesh.replica.quarantines.start(project, event, Moment(0, 0))
