"""A user's erasure on real, linked nodes: receipts, late copies, absent and older peers."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from erasure import bundle, requests
from erasure.offline.report import Verdict
from gossip.drivers.copies import repair
from gossip.drivers.copies.inbound import trusted_diff
from storage.model import Memory, Scope, ScopeKind, Visibility
from storage.rows.mesh import diffs
from storage.user_scope import UserScope
from tests.support.erasure_nodes import predicate, request
from tests.support.evidence import verify
from tests.support.mesh import Town, town, until
from tests.support.mesh_erasures import ANN, CANARY, closed, erasing, marks_on

__all__ = ["town"]

pytestmark = pytest.mark.slow


async def test_a_projects_user_is_erased_on_a_node_that_was_away(
    town: Town, tmp_path: Path
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    team = await town.join("p", a, b)
    theirs = await b.agent("sales", "kettles", team)
    await b.remember(theirs, f"Ann bought {CANARY}", user_id=ANN)
    other = await b.remember(theirs, "Bob bought a kettle", user_id="bob")
    await a.linked(b)
    await b.stop()
    user = UserScope.of(Scope(ScopeKind.PROJECT, team), ANN)
    begun = await requests.erase(a.services.erasure, request(user))
    assert (begun.state, begun.recipients) == ("certified", ((b.id, "pending"),))

    await b.start()
    await erasing(b)
    assert (await closed(a, begun.erasure_id)).recipients == ((b.id, "acked"),)
    assert (await marks_on(a), await marks_on(b)) == ([], [])
    assert await b.live() == {other.id}
    documents = await bundle.collect(a.services.erasure, begun.erasure_id or "")
    assert verify(tmp_path / "evidence", documents).exit_code == Verdict.PENDING

    await b.remember(theirs, f"Ann is back for {CANARY}", user_id=ANN)
    again = await requests.erase(a.services.erasure, request(user, "req-2"))
    assert (await closed(a, again.erasure_id)).recipients == ((b.id, "acked"),)
    assert await marks_on(b) == []


async def test_copies_from_a_node_that_missed_the_fence_do_not_survive(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repair, "wants", AsyncMock(return_value=True))
    a, b = [await town.node(name) for name in "ab"]
    team = await town.join("p", a, b)
    theirs = await b.agent("sales", "kettles", team)
    await a.linked(b)

    async def share(text: str) -> Memory:
        return await b.remember(theirs, text, user_id=ANN, visibility=Visibility.GLOBAL)

    async def push(row: Memory) -> None:
        diff_id = (await b.services.db.read(diffs.of_versions, {row.id: row.hlc}))[row.id]
        (signed,) = await b.services.db.read(diffs.by_ids, [diff_id or b""])
        copy = repair.Received(trusted_diff(signed.body, signed.sig), row.content)
        await repair.store_copies(a.mesh.replica, b.id, [copy])

    await push(await share(f"Ann asked for {CANARY}"))
    await b.stop()
    await b.start(gossiping=False)
    late = await share(f"Ann bought {CANARY}")
    a.local.clock.observe(late.hlc)  # a restarted node's clock is ahead
    user = UserScope.of(Scope(ScopeKind.PROJECT, team), ANN)
    begun = await requests.erase(a.services.erasure, request(user))
    assert predicate(begun.certificate)["tiers"]["pg.memories"]["n"] == 1
    await push(late)
    assert await marks_on(a) == []
    b.local.clock.observe(a.local.clock.now())
    newer = await share(f"Ann returned {CANARY}")
    await push(newer)
    assert await a.has(newer.id)

    await b.stop()
    await b.start()
    await erasing(b)
    await closed(a, begun.erasure_id)
    await until(partial(a.tombstoned, newer.id), "the tombstone of the newer copy")
    assert (await marks_on(a), await marks_on(b)) == ([], [])
