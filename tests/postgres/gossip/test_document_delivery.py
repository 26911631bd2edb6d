"""When the outbox sends a document again."""

from dataclasses import replace

import pytest
import trio

from gossip.drivers.deletions.outbox_sync import Deletions
from gossip.settings import MembershipSettings
from storage.rows.mesh import outbox
from storage.rows.mesh.outbox import OutboxTopic
from tests.support.mesh import FAST, until

pytestmark = pytest.mark.slow

PATIENT = replace(FAST, membership=MembershipSettings(suspect_s=60, dead_s=60))
"""A peer that is busy with a document answers no ping."""


@pytest.mark.parametrize("verdicts", [["accepted"], ["refused:unknown_erasure", "accepted"]])
async def test_a_slow_peer_gets_a_document_again_only_after_a_refusal(town, monkeypatch, verdicts):
    a, b = [await town.node(name, settings=PATIENT) for name in "ab"]
    await town.join("p", a, b)
    await a.linked(b)
    received, has_time = [], trio.Event()

    async def accept_slowly(_self, _peer, _topic, body):
        received.append(body)
        await has_time.wait()
        return verdicts[min(len(received), len(verdicts)) - 1]

    async def send(body):
        frame = OutboxTopic.DOCUMENT, [b.id], body, body
        await a.db.transact(outbox.enqueue, *frame, project_id=None, now=a.wall())
        a.mesh.outbox.due.notify()

    async def is_delivered():
        return await a.value("SELECT bool_and(state = 'done') FROM outbox")

    monkeypatch.setattr(Deletions, "_accept", accept_slowly)
    await send(b"first")
    await until(lambda: a.value("SELECT max(attempts) > 1 FROM outbox"), "it is due again")
    await send(b"second")
    await until(lambda: a.value("SELECT min(attempts) > 1 FROM outbox"), "the next one is sent")
    has_time.set()
    await until(is_delivered, "both are accepted")
    assert received[:2] == [b"first", b"second"]
    assert received.count(b"first") >= len(verdicts)
