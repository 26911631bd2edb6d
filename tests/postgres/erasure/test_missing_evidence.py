"""The verifier notices every file that is missing from complete evidence."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from erasure import bundle, physical, requests, verification
from erasure.offline.__main__ import verify_folder
from erasure.settings import ErasureSettings
from erasure.tier_registry import check_catalog
from tests.support.erasure_nodes import ErasureNode, agent, remember, request
from tests.support.erasure_steps import deliver_all, shared_agent

pytestmark = pytest.mark.slow


async def test_evidence_without_any_one_file_is_not_complete(
    origin: ErasureNode, peer: ErasureNode, tmp_path: Path
) -> None:
    with trio.fail_after(120):
        for node in (origin, peer):
            node.ctx.settings = ErasureSettings(backup_window_ms=0)
        _, erased = await shared_agent(origin, peer)
        erasure_id = (await requests.erase(origin.ctx, request(agent(erased)))).erasure_id or ""
        await deliver_all(origin, peer)
        for node in (origin, peer):
            await physical.clean(node.ctx, erasure_id)
        await deliver_all(origin, peer)
        files = await bundle.read_files(origin.ctx, erasure_id)

    def exit_code(without: str) -> int:
        folder = tmp_path / f"without-{without.replace('/', '-')}"
        for name in files.keys() - {without}:
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(files[name])
        return verify_folder(folder, folder / "trust.json").exit_code

    assert {"receipts/notices-0001.json", "receipts/notices-0002.json"} < files.keys()
    assert exit_code("nothing") == 0
    assert [name for name in files if exit_code(name) == 0] == []


async def test_the_residue_metric_has_a_series_for_every_place_that_is_searched(
    origin: ErasureNode, peer: ErasureNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    counts = verification._Counts()
    monkeypatch.setattr(verification, "_Counts", lambda: counts)
    with trio.fail_after(120):
        project, erased = await shared_agent(origin, peer)
        await remember(
            origin, erased, "a text that is long enough to be searched as bytes", project
        )
        await requests.erase(origin.ctx, request(agent(erased)))
        tables = await origin.db.read(check_catalog)
    assert "bytes of ledger" in counts.paths
    assert counts.paths <= verification.searched_places(origin.ctx, tables)
