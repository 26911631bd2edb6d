"""A connection that no caller receives or closes is closed, and only by the thread of its loop."""

import asyncio
import gc
import threading
from contextlib import suppress

import asyncpg
import pytest
import trio

from storage.postgres.connector import dial
from storage.postgres.pool import close_pool, open_pool
from tests.support.postgres import SETTINGS


@pytest.mark.parametrize("steps", range(8))
async def test_a_dial_that_is_cancelled_as_it_succeeds_leaves_no_connection(
    asyncio_thread, database_target, steps
):
    async def cancel_after_steps():
        opened = asyncio.get_running_loop().create_future()
        closed = asyncio.Event()

        async def accept(connection):
            connection.add_termination_listener(lambda _: closed.set())
            opened.set_result(connection)
            return True

        dialling = asyncio.create_task(dial(database_target, SETTINGS, accept))
        connection = await opened
        for _ in range(steps):
            await asyncio.sleep(0)
        dialling.cancel()
        with suppress(asyncio.CancelledError):
            (await dialling).terminate()
        await closed.wait()
        return connection.is_closed()

    with trio.fail_after(30):
        assert await asyncio_thread.call(cancel_after_steps)


@pytest.mark.filterwarnings("ignore:unclosed connection:ResourceWarning")
async def test_a_connection_that_another_thread_collects_is_closed_on_its_loop(
    asyncio_thread, database_target, monkeypatch
):
    """Closing it in the collector's thread can end the process with a segmentation fault."""
    connections, closing_threads = [], []
    closed = threading.Event()
    terminate = asyncpg.Connection.terminate

    async def open_connection():
        connections.append(await dial(database_target, SETTINGS))
        return id(connections[0])

    def record_thread(connection):
        terminate(connection)
        if id(connection) == identity:
            closing_threads.append(threading.current_thread().name)
            closed.set()

    identity = await asyncio_thread.call(open_connection)
    monkeypatch.setattr(asyncpg.Connection, "terminate", record_thread)
    connections.clear()
    gc.collect()

    await trio.to_thread.run_sync(closed.wait, 30)
    assert closing_threads == ["asyncio"]


async def test_a_pool_opens_the_same_kind_of_connection(asyncio_thread, database_target):
    """asyncpg's pool asks for its own class, whose finaliser runs in any thread."""

    async def classes():
        single = await dial(database_target, SETTINGS)
        pool = await open_pool(database_target, SETTINGS)
        async with pool.acquire() as proxy:
            pooled_class = type(proxy._con)
        single.terminate()
        await close_pool(pool, 5)
        return type(single), pooled_class

    single_class, pooled_class = await asyncio_thread.call(classes)
    assert pooled_class is single_class
