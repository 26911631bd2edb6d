"""A hundred bad clients at every door of one node, next to good ones."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import httpx
import pytest
import trio

from tests.support.bad_clients import CLIENTS, Addresses, BadClients, faults
from tests.support.port import Port, port
from tests.support.services import Edge, edge, served

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.postgres

HELD = ("01", "08")
"""Of TCP: established, and left by the other side alone."""
CONNECTED = "03"
SHORT = {"hello_s": 0.5, "frame_s": 0.5, "send_s": 1.0}
"""The bad clients wait until they are cut off; a good client that misses one tries again."""
TEXT = "the harbour opens at dawn"


def connections(addresses: Addresses) -> int:
    """How many the node holds, as the system sees them."""
    held = 0
    for line in Path("/proc/net/tcp").read_text(encoding="ascii").splitlines()[1:]:
        _, local, _, state, *_ = line.split()
        held += (
            int(local.rpartition(":")[2], 16) in (addresses.tls_port, addresses.http)
            and state in HELD
        )
    for line in Path("/proc/net/unix").read_text(encoding="utf-8").splitlines()[1:]:
        held += line.endswith(f" {addresses.path}") and line.split()[5] == CONNECTED
    return held


@pytest.mark.slow
async def test_the_good_are_served_and_nothing_of_the_bad_stays(port: Port, served: Edge) -> None:
    await port.stop()
    served.configure(auth={"mode": "hybrid"}, network={"port": 0})
    port.settings = replace(port.settings, listen="127.0.0.1:0", **SHORT)
    await port.start()
    (tls,) = [one for one in port.places if one.startswith("tls:")]
    web = urlsplit(served.url).port
    token = served.token("admin")
    addresses = Addresses(str(port.path), int(tls.rpartition(":")[2]), web or 0, token)
    kinds = faults(addresses)
    wanted = {name for name, _, _ in kinds}
    assert 2 * len(wanted) <= CLIENTS
    bad_clients = BadClients([kinds[number % len(kinds)] for number in range(CLIENTS)])
    async with port.client() as client:
        await client.remember(TEXT)
        body = {"query": TEXT, "fast": True}

        async def over_http() -> list[str]:
            async with httpx.AsyncClient(
                base_url=served.url, verify=False, timeout=60, headers=served.admitted
            ) as http:
                answer = await http.post("/api/memory/recall", json=body)
            return [hit["content"] for hit in answer.json()["results"]]

        assert await served.asyncio_thread.call(over_http) == [TEXT]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(bad_clients.run)
            while not wanted <= set(bad_clients.visits):
                assert [hit.content for hit in (await client.recall(TEXT)).hits] == [TEXT]
                assert await served.asyncio_thread.call(over_http) == [TEXT]
                await trio.sleep(0.02)
            nursery.cancel_scope.cancel()
        while connections(addresses) > 1:
            await client.ping()
            await trio.sleep(0.05)
        assert await served.asyncio_thread.call(over_http) == [TEXT]
