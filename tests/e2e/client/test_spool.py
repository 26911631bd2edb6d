"""What becomes of an adapter's writes that its node does not take at once."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from uuid import uuid4

import psutil
import pytest
from msgspec import structs

from mnemesh import AsyncClient, BlockingClient, Refused, SpoolFull
from mnemesh.adapters import spool
from mnemesh.adapters.common import turn_of
from mnemesh.adapters.hosts.hermes_chat import Chat, Sender
from mnemesh.adapters.hosts.memory import HostMemory
from mnemesh.adapters.hosts.settings import Settings
from mnemesh.adapters.hosts.tool_calls import ToolCalls
from mnemesh.adapters.hosts.tools import ANSWERS, REMEMBER
from mnemesh.adapters.outages import OutageGuard
from mnemesh.adapters.writes import Owner, exchange_fields, new_write, owner_of
from tests.support.node_process import started, workspace

__all__ = ["workspace"]

SHORT_PROGRAM = """
import sys
from mnemesh import BlockingClient
from mnemesh.adapters.outages import OutageGuard
from mnemesh.adapters.writes import exchange_fields, new_write, owner_of

ann = BlockingClient(sys.argv[1]).for_user("ann")
for text in sys.argv[2:]:
    turns = [{"role": "user", "content": text}, {"role": "assistant", "content": f"So: {text}"}]
    write = new_write(owner_of(ann), "append_turns", exchange_fields("chat", turns, None))
    OutageGuard(ann, strict=False).store(write, write.call_on(ann), "an exchange")
"""


def host(address, **settings):
    return HostMemory(Settings(address=address, **settings), host="shop", agent="desk")


def say(memory, user_id, text):
    memory.store(user_id, "chat", [turn_of("user", text)])


def files(workspace):
    return sorted(Path(workspace, "memory", "spool").glob("*"))


def await_empty(workspace):
    deadline = time.monotonic() + 60
    while files(workspace):
        assert time.monotonic() < deadline
        time.sleep(0.1)


def turns(client, user_id):
    memories = client.list(user_id=user_id).memories
    return [each.content for each in sorted(memories, key=lambda each: each.position)]


def test_the_node_stores_what_a_program_has_left_without_its_secrets(workspace):
    said = ["One tablet", "One tablet", "My PIN is <private>seven ravens at dawn</private> now"]
    subprocess.run([sys.executable, "-c", SHORT_PROGRAM, workspace, *said], check=True)
    said_by = datetime.now(UTC)
    assert [each.stat().st_mode & 0o777 for each in files(workspace)] == [0o600] * 3
    assert not any(b"ravens" in each.read_bytes() for each in files(workspace))
    with started(workspace), BlockingClient(workspace) as client:
        await_empty(workspace)
        assert turns(client, "ann")[::2] == ["One tablet", "One tablet", "My PIN is  now"]
        assert all(each.created_at <= said_by for each in client.list(user_id="ann").memories)


def test_a_write_that_a_paused_node_gets_late_is_stored_once(workspace):
    memory = host(workspace)
    with started(workspace) as node, BlockingClient(workspace, agent="desk") as desk:
        say(memory, "ann", "First")
        psutil.Process(node.pid).suspend()
        say(memory, "ann", "Second")
        say(memory, "ann", "Third")
        assert len(files(workspace)) == 2
        psutil.Process(node.pid).resume()
        await_empty(workspace)
        assert turns(desk, "ann") == ["First", "Second", "Third"]


def test_a_host_that_starts_before_its_node_creates_its_agent_later(workspace):
    say(host(workspace), "ann", "First")
    with started(workspace), BlockingClient(workspace, agent="desk") as desk:
        await_empty(workspace)
        assert turns(desk, "ann") == ["First"]


def test_the_notes_of_a_model_wait_during_an_outage(workspace):
    calls = ToolCalls(
        host(workspace), "ann", "chat", "Note that", datetime.now(UTC), may_share=True
    )
    unknown = str(uuid4())
    own = {"content": "Ann keeps bees; password: seven-ravens-9", "replaces": [unknown]}
    assert calls.run(REMEMBER, own) == ANSWERS["waiting"]
    assert calls.run(REMEMBER, {"content": "Bees fly", "share": True}) == ANSWERS["waiting"]
    assert not any(b"ravens" in each.read_bytes() for each in files(workspace))
    with started(workspace), BlockingClient(workspace, agent="desk") as desk:
        await_empty(workspace)
        stored = desk.list(all_users=True).memories
        assert {(each.user_id, each.content[:8]) for each in stored} == {
            ("ann", "Ann keep"),
            (None, "Bees fly"),
        }
        with pytest.raises(Refused, match="has no memory"):
            calls.run(REMEMBER, own)
        assert not files(workspace)


def test_writes_wait_for_a_new_token_and_an_erasure_takes_them_along(workspace):
    with started(workspace), BlockingClient(workspace) as admin:
        desk = admin.project("shop").agent("desk")
        old, new = (admin.api.issue_token(role="agent", scope={"project": "shop"}) for _ in "ab")
        admin.api.revoke_token(old.id)
        for user_id in ("ann", "ben"):
            say(host(workspace, token=old.token), user_id, f"I am {user_id}")
        assert desk.context("Who am I?", user_id="ben").text == ""
        assert desk.erase_user("ann").complete
        assert [b"I am ben" in each.read_bytes() for each in files(workspace)] == [True]
        host(workspace, token=new.token)
        await_empty(workspace)
        assert (turns(desk, "ann"), turns(desk, "ben")) == ([], ["I am ben"])


def test_a_write_beyond_the_reach_of_an_erasure_is_refused_afterwards(
    workspace, tmp_path, monkeypatch
):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    link = tmp_path / "far" / "node.sock"
    memory = host(f"unix:{link}")
    with started(workspace), BlockingClient(workspace) as admin:
        desk = admin.project("shop").agent("desk")
        for user_id in ("ann", "ben"):
            say(memory, user_id, f"I am {user_id}")
        assert len([*tmp_path.glob("state/mnemesh/spool-*/*.json")]) == 2
        assert desk.erase_user("ann").complete
        link.parent.mkdir()
        link.symlink_to(Path(workspace, ".daemon", "agent.sock"))
        while [*tmp_path.glob("state/mnemesh/spool-*/*.json")]:
            time.sleep(0.1)
        assert (turns(desk, "ann"), turns(desk, "ben")) == ([], ["I am ben"])


def test_a_token_does_not_take_the_writes_that_name_no_agent_or_user(workspace):
    with started(workspace), BlockingClient(workspace) as admin:
        desk = admin.project("shop").agent("desk")
        barred = BlockingClient(workspace, token="made-up")
        for owner in (Owner(None, "ann"), Owner("desk", None)):
            write = new_write(owner, "remember", {"content": "The safe is behind the map"})
            OutageGuard(barred, strict=False).store(write, write.call_on(barred), "a note")
        token = admin.api.issue_token(role="agent", scope={"agent": "desk"}, user_id="ann").token
        assert spool.Spool(BlockingClient(workspace, token=token)._destination).send() is not None
        assert (len(files(workspace)), turns(desk, "ann")) == (2, [])


def test_a_write_of_a_cancelled_task_is_kept(workspace):
    async def cancel_a_write():
        ann = AsyncClient(workspace).for_user("ann")
        fields = exchange_fields("chat", [turn_of("user", "Hello")], None)
        write = new_write(owner_of(ann), "append_turns", fields)
        task = asyncio.create_task(OutageGuard(ann, strict=False).astore(write, ann, "a turn"))
        await asyncio.sleep(0)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    asyncio.run(cancel_a_write())
    assert len(files(workspace)) == 1


def test_an_erasure_wins_over_an_answer_that_was_under_way(workspace):
    memory = host(workspace)
    chat = Chat(memory, Sender("ann"), may_share=False)
    with started(workspace), BlockingClient(workspace, agent="desk") as desk:
        say(memory, "ann", "I like tea.")
        chat.begin_turn("I live at 9 Kiln Row.")
        desk.erase_user("ann")
        with pytest.raises(Refused, match="erased"):
            chat.call_tool("chat", "mnemesh_remember", {"content": "Ann lives at 9 Kiln Row"})
        chat.finish_turn("chat", "I live at 9 Kiln Row.", "Kiln Row is quiet.")
        assert turns(desk, "ann") == []

        chat.begin_turn("I keep bees.")  # which a message after the erasure interrupts
        desk.erase_user("ann")
        chat.begin_turn("I am back.")
        chat.finish_turn("chat", "I am back.", "Welcome.")
        assert turns(desk, "ann") == ["I am back.", "Welcome."]
        assert files(workspace) == []
    memory.close()


def test_a_reply_that_repeats_an_earlier_password_waits_without_it(workspace):
    memory = host(workspace)
    say(memory, "ann", "My password is Hunter2!xyz")
    memory.store("ann", "chat", [turn_of("assistant", "You told me Hunter2!xyz earlier")])
    assert [b"Hunter2" in each.read_bytes() for each in files(workspace)] == [False, False]


@pytest.mark.parametrize("ahead_s", [-60, 60])
def test_a_write_is_dated_by_the_clock_of_a_remote_node(workspace, ahead_s):
    client = BlockingClient("tls:node.example:3852", fingerprint="0" * 64)
    destination = client._destination
    with started(workspace), BlockingClient(workspace) as local:
        local.api.ready()
        welcome = structs.replace(local.node, now_ms=round((time.time() + ahead_s) * 1000))
    destination.greeted(destination.addresses[0], welcome)
    write = new_write(Owner("desk", "ann"), "remember", {"content": "Tea"})
    made, sent = (each["captured_at"] for each in (write.fields, write.fields_for(client)))
    offset = datetime.fromisoformat(sent) - datetime.fromisoformat(made)
    assert ahead_s - 30 < offset.total_seconds() < ahead_s + 1


def test_a_full_spool_is_an_error(workspace, monkeypatch, caplog):
    monkeypatch.setattr(spool, "MAX_WRITES", 2)
    memory = host(workspace)
    for text in ("First", "Second", "Third"):
        say(memory, "ann", text)
    assert len(files(workspace)) == 2
    (error,) = (each for each in caplog.records if each.levelname == "ERROR")
    assert "an exchange was not stored" in error.message
    client = BlockingClient(workspace)
    write = new_write(owner_of(client), "remember", {"content": "Fourth"})
    with pytest.raises(SpoolFull, match="takes no more"):
        OutageGuard(client, strict=False).store(write, write.call_on(client), "a note")
    for each in files(workspace):
        each.unlink()
