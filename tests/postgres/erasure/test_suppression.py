"""A source that is imported again does not bring erased texts back."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from erasure import requests
from node.memory.modify import Changes, modify
from node.runtime.app import apply_config
from storage.errors import ContentSuppressed
from tests.support import evidence
from tests.support.commands import run
from tests.support.erasure_histories import eraser
from tests.support.erasure_nodes import agent, predicate, request
from tests.support.memory import World, config, world
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served", "world"]


@pytest.mark.slow
async def test_erased_texts_are_refused_from_any_agent_until_the_stated_day(
    served: Edge, tmp_path: Path
) -> None:
    world, file = served.world, tmp_path / "transcript.jsonl"
    apply_config(served.services, config(erasure={"content_suppression": "30d", "batch_rows": 1}))
    ann, bob = await world.agent("ann"), await world.agent("bob")
    file.write_text('{"content": "Ann likes tea"}\n{"content": "Ann lives in Köln"}\n', "utf-8")

    async def imported(name: str, *options: str) -> tuple[int, int]:
        result = await run(served, "import", str(file), "--json", "--agent", name, *options)
        assert result.stdout, result.output
        counts = json.loads(result.stdout)
        return counts["stored"], counts["refused"]

    assert await imported("ann") == (2, 0)
    done = await requests.erase(served.services.erasure, request(agent(ann.id)))
    kept = {
        one["what"]: (one["n"], one["until"]) for one in predicate(done.certificate)["retained"]
    }
    assert kept["keyed hashes of texts"] == (2, "2026-08-31")
    documents = await evidence.collect(eraser(world), done.erasure_id or "")
    assert evidence.verify(tmp_path / "evidence", documents).causes == []

    world.pass_time(days=29)
    assert (await world.retention().sweep())["suppressedTextsPurged"] == 0
    assert await imported("bob") == await imported("bob", "--dry-run") == (0, 2)
    other = await world.store(bob, "Bob likes tea")
    with pytest.raises(ContentSuppressed):
        await modify(world.context, bob, other.id, Changes(content="ann  likes TEA"))
    answer = await served.post("/api/memory/remember", {"content": "Ann likes tea"})
    assert (answer.status_code, answer.json()["code"]) == (410, "content_suppressed")

    world.pass_time(days=2)
    assert await imported("bob") == (2, 0)
    assert (await world.retention().sweep())["suppressedTextsPurged"] == 2
    lines = [
        json.loads(line) | {"agent_id": "ann"} for line in file.read_text("utf-8").splitlines()
    ]
    again = await served.request(
        "POST",
        "/api/memory/import",
        content="\n".join(map(json.dumps, lines)),
        headers={"Content-Type": "application/x-ndjson"},
    )
    assert again.json().get("refused") == 2, again.text  # by the scope


async def test_no_hash_of_a_text_is_kept_by_default(world: World) -> None:
    ann = await world.agent("ann")
    await world.store(ann, "Ann likes tea")
    await requests.erase(world.services.erasure, request(agent(ann.id)))
    assert await world.value("SELECT count(*) FROM suppressed_texts") == 0
