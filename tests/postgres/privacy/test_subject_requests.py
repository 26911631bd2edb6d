"""The register of persons' requests: when an answer is due, and what an erasure takes from it."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from erasure import driver
from erasure.requests import ErasureStatus
from node.monitoring.gauges import measure
from node.privacy.answer_letter import letter
from node.privacy.operations.erasures import find_request
from node.privacy.request_state import RequestFile
from storage.model import id_text
from tests.support.erasure_nodes import predicate
from tests.support.services import Edge, edge
from tests.support.status_problems import problems

__all__ = ["edge"]

pytestmark = pytest.mark.postgres


async def add(edge: Edge, basis: str = "gdpr-15", **given: Any) -> Any:
    """A new request."""
    answer = await edge.post("/api/requests", {"reference": "ticket 4711", "basis": basis} | given)
    assert answer.status_code == 200, answer.text
    return answer.json()


async def change(edge: Edge, number: int, **given: Any) -> tuple[int, str]:
    """Status and error of a change."""
    answer = await edge.post(f"/api/requests/{number}", given)
    return answer.status_code, answer.json().get("error", "")


async def test_a_request_is_due_in_a_month_and_named_after_four_fifths_of_it(edge: Edge) -> None:
    now = edge.services.local.wall().isoformat()
    long_ago = await add(edge, received="2026-01-31")
    assert long_ago["due_at"] == "2026-02-28T00:00:00.000Z"
    assert await change(edge, 1, decision="refused", refusal_ground="unfounded") == (200, "")
    assert (await add(edge, received=now))["request"] == 2

    edge.world.pass_time(days=24)
    assert await problems(edge) == {}
    edge.world.pass_time(days=1)
    assert (await problems(edge))["request_due_soon"]["todo"].startswith("see `mnemesh request sh")
    await measure(edge.services)
    assert 'mnemesh_erasure_requests{state="due_soon"} 1.0' in (await edge.get("/metrics")).text

    last = edge.services.local.wall().replace(month=1, year=2031).isoformat()
    status, error = await change(edge, 2, due_date=last, extension_reason="many archives")
    assert (status, "the new due date must be after" in error) == (400, True)
    later = edge.services.local.wall().timestamp() + 30 * 86_400
    due = edge.services.local.wall().fromtimestamp(later, tz=edge.world.now[0].tzinfo).isoformat()
    assert await change(edge, 2, due_date=due, extension_reason="many archives") == (200, "")
    assert await problems(edge) == {}
    assert "following reason: many archives." in (await edge.get("/api/requests/2/letter")).text
    edge.world.pass_time(days=31)
    assert [*await problems(edge)] == ["request_overdue"]


async def test_a_request_is_received_on_a_date_that_has_begun_only_east_of_utc(edge: Edge) -> None:
    assert (await add(edge, received="2026-08-02"))["received_at"] == "2026-08-02T00:00:00.000Z"


@pytest.mark.parametrize(
    ("received", "due"), [("2026-02-01", "2026-03-01"), ("2026-07-01", "2026-07-31")]
)
async def test_an_erasure_is_never_due_after_the_answer(
    edge: Edge, received: str, due: str
) -> None:
    row = await edge.world.store(await edge.world.agent("bob"), "Ann moved to Bremen")
    await add(edge, "gdpr-17-1-b", received=received)
    await change(edge, 1, identity_checked=True)
    erase = {"memories": [id_text(row.id)], "subject_request": 1}
    started = (await edge.post("/api/erasures/selection", erase)).json()["erasure_id"]
    assert (await edge.get(f"/api/erasures/{started}")).json()["due_by"][:10] == due


async def test_an_erasure_for_a_request_takes_its_basis_and_is_listed(edge: Edge) -> None:
    row = await edge.world.store(await edge.world.agent("bob"), "Ann moved to Bremen")
    await add(edge, "gdpr-17-1-b", received="2026-07-30")
    erase = {"memories": [id_text(row.id)], "subject_request": 1}
    refused = await edge.post("/api/erasures/selection", erase)
    assert (refused.status_code, "identity" in refused.json()["error"]) == (409, True)
    assert (await change(edge, 1, identity_checked=True, decision="granted"))[0] == 409
    assert await change(edge, 1, identity_checked=True) == (200, "")

    started = (await edge.post("/api/erasures/selection", erase)).json()["erasure_id"]
    await driver.drive(edge.services.erasure, started)
    stated = predicate((await edge.get(f"/api/erasures/{started}/certificate")).content)["request"]
    assert (stated["basis"], stated["by"]) == ("gdpr-17-1-b", "request 1")
    assert stated["requested_at"] == "2026-07-30T00:00:00Z"
    assert await change(edge, 1, decision="granted") == (200, "")
    assert await change(edge, 1, decision="refused", refusal_ground="law") == (
        409,
        f"the request was answered on {edge.services.local.wall():%Y-%m-%d}",
    )
    shown = (await edge.get("/api/requests/1")).json()
    assert shown["erasures"] == [
        {"erasure_id": started, "state": "closed", "outcome": "not finished", "confirmed": True}
    ]
    assert "We have deleted the data." in (await edge.get("/api/requests/1/letter")).text


async def test_answered_requests_and_released_holds_end_with_their_time(edge: Edge) -> None:
    row = await edge.world.store(await edge.world.agent("bob"), "an invoice")
    for _ in (1, 2):
        await add(edge)
        await edge.post("/api/holds", {"memories": [id_text(row.id)], "ground": "law"})
    await change(edge, 1, decision="refused", refusal_ground="no-data")
    await edge.request("DELETE", "/api/holds/1")
    edge.world.pass_time(days=1096)
    assert (await edge.world.retention().sweep())["registersPurged"] == 2
    assert [each["request"] for each in await listed(edge, "requests")] == [2]
    assert [each["hold"] for each in await listed(edge, "holds")] == [2]


async def test_a_request_is_not_late_on_its_due_day(edge: Edge) -> None:
    wall = edge.services.local.wall
    due = (await add(edge, received=f"{wall():%Y-%m-%d}"))["due_at"][:10]
    while f"{wall():%Y-%m-%d}" < due:
        edge.world.pass_time(days=1)
    assert [*await problems(edge)] == ["request_due_soon"]
    later = f"{wall() + timedelta(days=1):%Y-%m-%d}"
    assert await change(edge, 1, due_date=later, extension_reason="archives") == (200, "")


async def test_an_extension_ends_with_the_last_day_of_three_months(edge: Edge) -> None:
    await add(edge, received=(edge.services.local.wall() - timedelta(seconds=1)).isoformat())
    last = (await edge.services.db.read(find_request, 1)).last_at
    statuses = [
        (await change(edge, 1, due_date=f"{day:%Y-%m-%d}", extension_reason="archives"))[0]
        for day in (last + timedelta(days=1), last)
    ]
    assert statuses == [400, 200]


async def test_the_letter_names_peers_that_hold_records_or_did_not_confirm(edge: Edge) -> None:
    await add(edge, "gdpr-17-1-b")
    asked = replace(await edge.services.db.read(find_request, 1), decision="granted")

    def text(status: str, *, held: bool = False) -> str:
        closed = ErasureStatus("er_1", "closed", recipients=((bytes(16), status),))
        return letter(RequestFile(asked, [closed], held), asked.received_at)

    statuses = ("acked", "never_had", "unreachable", "expelled", "partial")
    assert [*statuses[2:]] == [each for each in statuses if "not yet confirmed" in text(each)]
    assert "retaining records" in text("acked", held=True)


async def listed(edge: Edge, what: str) -> list[dict[str, Any]]:
    """All entries of a register."""
    options = {"answered": "true"} if what == "requests" else {"released": "true"}
    found: list[dict[str, Any]] = (await edge.get(f"/api/{what}", params=options)).json()[what]
    return found
