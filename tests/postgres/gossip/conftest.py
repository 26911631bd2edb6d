"""The nodes that every test of running meshes is given."""

from collections.abc import AsyncIterator

import pytest

from gossip.cores import quarantine, redial
from tests.support.ageing import AgeingMesh
from tests.support.mesh import Town, signs_once, town, walks_only

__all__ = ["signs_once", "town", "walks_only"]


@pytest.fixture
async def aged(town: Town, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[AgeingMesh]:
    """A mesh without members on day 0, whose nodes wait only briefly for each other."""
    monkeypatch.setattr(quarantine, "LINK_WAIT_MS", 500)
    monkeypatch.setattr(redial, "MAX_WAIT_MS", 1_000)
    monkeypatch.setattr("node.admin.restore.LEDGER_S", 1.0)
    monkeypatch.setattr("gossip.drivers.copies.diff_lists.FLIGHT_MS", 1_000)
    mesh = AgeingMesh(town)
    yield mesh
    await mesh.close()
