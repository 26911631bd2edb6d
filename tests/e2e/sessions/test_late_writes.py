"""A request that a proxy delivers late does not undo a forget or an erasure."""

from __future__ import annotations

import uuid
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor

import pytest

from mnemesh import BlockingClient, NodeUnavailable
from mnemesh.client.folders import SOCKET
from ops.chaos.delays import delaying_proxy
from tests.e2e.programs import programs

TEXT = "I am allergic to quince"
MESSAGES = [{"role": "user", "content": TEXT}]
WRITES = {
    "remember": lambda user: user.remember(TEXT),
    "with a key": lambda user: user.remember(TEXT, idempotency_key="order-17"),
    "messages": lambda user: user.remember_messages(MESSAGES),
    "turns": lambda user: user.append_turns("chat", MESSAGES),
    "turns at a position": lambda user: user.append_turns("chat", MESSAGES, position=0),
    "new turns": lambda user: user.append_turns("chat", MESSAGES, only_new=True),
    "new turns without a key": lambda user: user.api.append_turns(
        session="chat", messages=MESSAGES, only_new=True
    ),
}


@pytest.fixture(scope="module")
def node():
    with programs("late") as (started,):
        started.start()
        yield started


@pytest.fixture(scope="module")
def memory(node):
    with BlockingClient(node.workspace) as client:
        yield client


@pytest.fixture(scope="module")
def proxy(node):
    own_socket = node.workspace.with_name("proxy.sock")
    with delaying_proxy(own_socket, node.workspace / ".daemon" / SOCKET) as running:
        yield running


@pytest.mark.parametrize("removal", ["forget", "erase"])
@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_a_late_request_brings_nothing_back(memory, proxy, write, removal):
    name = uuid.uuid4().hex
    user = memory.for_user(name, include_general=False)
    with BlockingClient(proxy.address) as client:
        proxy.hold(TEXT)
        try:
            write(client.for_user(name))
        except NodeUnavailable:  # without a position, it is for the program to retry an append
            write(client.for_user(name))
        (hit,) = user.recall(TEXT).hits
        if removal == "erase":
            memory.api.erase_user(name)
        else:
            user.forget(hit.id)
        assert proxy.deliver() is not None
        assert not user.recall(TEXT).hits

        client.for_user(name).remember(TEXT)  # said anew, by a client that missed the removal
        assert [each.content for each in user.recall(TEXT).hits] == [TEXT]


def test_the_client_retries_new_turns_and_both_attempts_store_them_once(memory, proxy):
    with BlockingClient(proxy.address) as client:
        proxy.hold(TEXT)
        client.append_turns("chat", MESSAGES, user_id="twice", only_new=True)
        assert proxy.deliver() is not None
    assert len(memory.api.get_session(session="chat", user_id="twice").turns) == 1


def test_an_open_chat_goes_on_after_an_erasure_whose_certificate_names_the_marks(node, memory):
    user = memory.for_user("ida")
    user.append_turns("chat", MESSAGES)
    erasure = memory.api.erase_user("ida")
    assert user.append_turns("chat", [*MESSAGES, {"role": "user", "content": "Hi"}]).erased == 1
    assert [turn.content for turn in user.api.get_session(session="chat").turns] == ["Hi"]
    certificate = node.api.get(f"/api/erasures/{erasure.erasure_id}/certificate")
    assert b"keyed hashes of session keys" in b64decode(certificate["payload"])


def test_writes_succeed_beside_a_stream_of_deletions(node, memory):
    def remember_and_forget():
        with BlockingClient(node.workspace) as client:
            user = client.for_user("busy")
            for _ in range(60):
                user.forget(user.remember("A passing thought").id)

    user = memory.for_user("busy")
    stored = set()
    with ThreadPoolExecutor() as pool:
        deleting = pool.submit(remember_and_forget)
        while not deleting.done():
            text = f"Note number {len(stored)}"
            stored.add(user.remember(text).id)
            assert user.append_turns("chat", [{"role": "user", "content": text}]).ids
    deleting.result()
    assert stored
