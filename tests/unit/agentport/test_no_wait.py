"""A request runs in the task that read it, and leaves the reading to another if it waits."""

import pytest
import trio
import trio.lowlevel

from node.agentport import no_wait


async def test_work_that_never_waits_needs_no_other_task():
    steps = []

    async def work():
        steps.append("work")

    assert not await no_wait.run(work(), lambda: steps.append("called"))
    assert steps == ["work"]


async def test_the_call_comes_once_before_the_first_wait():
    steps = []

    async def work():
        for _ in range(2):
            steps.append("work")
            await trio.lowlevel.checkpoint()

    assert await no_wait.run(work(), lambda: steps.append("called"))
    assert steps == ["work", "called", "work"]


async def test_cancellation_and_errors_pass_through(autojump_clock):
    async def fail():
        await trio.sleep(1)
        raise KeyError

    with trio.move_on_after(0.5) as scope:
        await no_wait.run(fail(), list)
    assert scope.cancelled_caught
    with pytest.raises(KeyError):
        await no_wait.run(fail(), list)


async def test_what_a_socket_does_not_take_is_returned():
    ours, theirs = map(trio.SocketStream, trio.socket.socketpair())
    data, received = bytes(range(256)) * 20_000, bytearray()
    async with ours, theirs:
        rest = no_wait.send(ours, data)
        assert rest
        assert no_wait.send(ours, rest) == rest
        while len(received) + len(rest) < len(data):
            received += await no_wait.receive(theirs, 65_536)
    assert received + rest == data
    assert no_wait.send(ours, b"late") == b"late"
    with pytest.raises(trio.ClosedResourceError):
        await no_wait.receive(theirs, 1)
