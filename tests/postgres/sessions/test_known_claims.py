"""A context reads a user's claims once, and again after anything that can change them."""

from datetime import UTC, datetime

import pytest

from erasure import driver
from storage.rows.memory import standing
from tests.support.contexts import sections
from tests.support.memory_calls import post
from tests.support.services import edge
from tests.support.sessions import append

__all__ = ["edge"]

pytestmark = pytest.mark.postgres


async def change(edge, operation, **payload):
    body = {"operation": operation, "payload": payload, "user_id": "ann"}
    return await post(edge, "ontology/operations/apply", **body)


async def state(edge, key, value, entity="The user"):
    slot = {"entity": entity, "aspect": "life", "claim_key": key}
    await change(edge, "set_claim_value", **slot, value=value)
    (row,) = await edge.world.rows(f"SELECT id FROM memories WHERE content = '{value}'")
    return row["id"].hex()


async def profile(edge, user_id="ann"):
    return sorted((await sections(edge, user_id=user_id)).get("profile", []))


async def test_new_turns_do_not_make_a_context_read_the_claims_again(edge, monkeypatch):
    await state(edge, "home", "lives in Graz")
    reads = []
    real = standing.claims
    monkeypatch.setattr(standing, "claims", lambda *given: reads.append(1) or real(*given))
    for number in range(3):
        assert await profile(edge) == ["lives in Graz"]
        await append(edge, "today", f"question {number}", f"answer {number}", user_id="ann")
    assert len(reads) == 1
    assert await profile(edge, "bob") == []


async def test_each_change_shows_in_the_next_context(edge):
    known = edge.services.search.known_claims._known
    await state(edge, "home", "lives in Graz")
    assert await profile(edge) == ["lives in Graz"]
    home = await state(edge, "home", "lives in Linz")
    job = await state(edge, "job", "works as a baker")
    assert await profile(edge) == ["lives in Linz", "works as a baker"]
    await post(edge, "memory/delete", id=job, user_id="ann")
    assert await profile(edge) == ["lives in Linz"]
    await post(edge, "memory/recover", id=job, user_id="ann")
    assert await profile(edge) == ["lives in Linz", "works as a baker"]
    await post(edge, "memory/forget", id=home, user_id="ann")
    assert not known
    assert await profile(edge) == ["works as a baker"]
    await post(edge, "users/restrict", user_id="ann")
    assert not known
    await post(edge, "users/unrestrict", user_id="ann")
    assert await profile(edge) == ["works as a baker"]
    begun = await post(edge, "erasures/user", user_id="ann", agent_id="default", wait=False)
    assert not known
    await driver.drive(edge.services.erasure, begun["erasure_id"])
    assert await profile(edge) == []


async def test_a_claim_that_expires_is_left_out(edge):
    edge.world.now[0] = datetime.now(UTC)  # the view of claims reads the server's clock
    await state(edge, "home", "lives in Graz")
    await edge.world.change("UPDATE memories SET expires_at = created_at + interval '1 hour'")
    assert await profile(edge) == ["lives in Graz"]
    await edge.world.change("UPDATE memories SET expires_at = created_at")  # as time would
    edge.world.pass_time(hours=2)
    assert await profile(edge) == []
