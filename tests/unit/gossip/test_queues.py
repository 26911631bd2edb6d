"""The queues of a link are bounded and do not block one another."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pytest
import trio
import trio.testing

from gossip.cores.lanes import Lanes
from gossip.drivers.deletions.outbox_sender import SentTombstones
from gossip.drivers.deletions.outbox_sync import MAX_DOCUMENTS, MAX_INCOMING, PartialDocuments
from gossip.drivers.links.channel import LinkClosed
from gossip.drivers.links.pending_replies import FetchTracker, PendingReplies, RunningQuestion
from gossip.drivers.links.send_queue import MAX_WAITING, SendQueue
from gossip.wire.field_limits import MAX_CHUNK, MAX_OBJECT
from gossip.wire.messages import Deliver, Message, Ping, Topic

PEER = b"p" * 16


class FakeChannel:
    """Takes messages until it is closed."""

    def __init__(self) -> None:
        self.closed = False
        self.sent: list[Message] = []

    async def send(self, message: Message) -> None:
        await trio.lowlevel.checkpoint()
        if self.closed:
            raise LinkClosed("test")
        self.sent.append(message)


class Queue:
    """A send queue over a fake channel."""

    def __init__(self) -> None:
        self.channel = FakeChannel()
        self.counted: Counter[str] = Counter()
        channel: Any = self.channel
        self.send_queue = SendQueue(channel, self.count)

    def count(self, name: str, label: str = "", n: float = 1) -> None:
        self.counted[label] += 1


async def test_what_does_not_fit_is_dropped_and_counted() -> None:
    queue = Queue()
    posted = [queue.send_queue.post(Ping(n)) for n in range(MAX_WAITING + 3)]
    assert posted == [True] * MAX_WAITING + [False] * 3
    queue.channel.closed = True
    assert not queue.send_queue.post(Ping(0))
    assert queue.counted == {"full": 3, "closed": 1}


def test_lanes_take_turns_and_keep_their_order() -> None:
    lanes: Lanes[str, str] = Lanes()
    for item in ("a1", "a2", "a3", "a4", "b1", "c1"):
        lanes.add(item[0], item)
    assert lanes.take(1) == ["a1"]
    assert lanes.take(3, lambda lane: lane != "c") == ["b1", "a2", "a3"]
    lanes.put_back("a", ["a2", "a3"])
    assert (len(lanes), lanes.take(9), len(lanes)) == (4, ["c1", "a2", "a3", "a4"], 0)


async def test_answers_press_back_while_asked_and_vanish_otherwise() -> None:
    replies: PendingReplies[int] = PendingReplies()
    assert not await replies.put(0)
    got: list[int] = []
    async with trio.open_nursery() as nursery:
        with replies.expecting():

            async def send_all() -> None:
                for n in range(50):
                    await replies.put(n)

            nursery.start_soon(send_all)
            while len(got) < 50:
                got.append(await replies.get())
    assert got == list(range(50))
    assert not replies.expected


async def test_a_reader_that_waits_for_room_goes_on_when_the_asker_gives_up() -> None:
    replies: PendingReplies[int] = PendingReplies()
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            taken: list[bool] = []

            async def send_all() -> None:
                taken.extend([await replies.put(n) for n in range(50)])

            with replies.expecting():
                nursery.start_soon(send_all)
                await trio.testing.wait_all_tasks_blocked()
    assert not all(taken)
    assert len(taken) == 50


async def test_only_what_was_asked_for_is_taken_and_once() -> None:
    fetching = FetchTracker()
    assert not fetching.claim(b"a")
    fetching.start([b"a", b"b", b"c"])
    assert [fetching.claim(each) for each in (b"a", b"a", b"x", b"b")] == [True, False, False, True]
    fetching.settle(b"a", kept=True)
    fetching.settle(b"b", kept=False)
    assert await fetching.wait(1.0) == 1
    assert not fetching.claim(b"c")


def chunk(subject: bytes, total: int, offset: int, size: int) -> Deliver:
    return Deliver(Topic.DOCUMENT, subject, total, offset, bytes(size))


def test_a_document_comes_in_order_and_starts_over_by_its_first_chunk() -> None:
    incoming = PartialDocuments()
    assert incoming.add(chunk(b"x", 10, 0, 5)) is None
    assert incoming.add(chunk(b"x", 10, 0, 5)) is None
    assert incoming.add(chunk(b"x", 10, 5, 5)) == bytes(10)
    assert incoming.add(chunk(b"x", 10, 5, 5)) is None
    assert incoming.add(chunk(b"y", 10, 0, 5)) is None
    assert incoming.add(chunk(b"y", 11, 5, 5)) is None
    assert incoming.size == 0


def test_unfinished_documents_of_a_link_are_bounded() -> None:
    incoming = PartialDocuments()
    for n in range(200):
        subject = n.to_bytes(2, "big")
        for part in range(5):
            incoming.add(chunk(subject, MAX_OBJECT, part * MAX_CHUNK, MAX_CHUNK))
            assert incoming.size <= MAX_INCOMING
    assert len(incoming._parts) <= MAX_DOCUMENTS


def test_records_on_their_way_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gossip.drivers.deletions.outbox_sender.MAX_SENT", 3)
    sent = SentTombstones()
    for n in range(5):
        sent.record(bytes([n]), b"s")
    assert list(sent.subjects) == [b"\x02", b"\x03", b"\x04"]


def test_each_asked_member_answers_a_question_once() -> None:
    question = RunningQuestion(b"p" * 16, 1, trio.CancelScope(), awaited={b"a", b"b"})
    for member in (b"a", b"a", b"stranger", b"b"):
        question.put(member, None)
    assert [member for member, _ in question.events] == [b"a", b"b"]
