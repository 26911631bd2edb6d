"""Waiting for the digests of members."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from trio.testing import MockClock

from gossip.cores.digest import build, sign
from gossip.questions.digest_pull import AGAIN_MS, MemberDigests
from gossip.wire.messages import DigestMsg
from tests.support.ask_cores import KEY, PROJECT, digest, head, node, rows

MEMBER = b"m" * 16
WAIT_S = 0.5


def trio_ms() -> int:
    return round(trio.current_time() * 1_000)


async def test_a_member_without_a_digest_delays_one_question_a_minute(
    autojump_clock: MockClock,
) -> None:
    """Also when it says again and again that its digest is void."""
    mesh: Any = SimpleNamespace(
        post=lambda *_: True,
        access=SimpleNamespace(current=SimpleNamespace(nodes=lambda: {MEMBER: "its entry"})),
    )
    link: Any = SimpleNamespace(peer_id=MEMBER, shared_projects={PROJECT})
    digests = MemberDigests(mono_ms=trio_ms)
    waited = []
    for _ in range(3):
        started = trio.current_time()
        await digests.refresh(mesh, PROJECT, [MEMBER], trio.current_time() + WAIT_S)
        waited.append(trio.current_time() - started)
        digests.receive(mesh, link, DigestMsg(PROJECT, 7, b"", b""))
    assert waited == [WAIT_S, 0, 0]
    await trio.sleep(AGAIN_MS / 1_000)
    started = trio.current_time()
    await digests.refresh(mesh, PROJECT, [MEMBER], trio.current_time() + WAIT_S)
    assert trio.current_time() - started == WAIT_S


async def test_a_digest_from_a_moment_ago_can_be_asked_for_again(
    autojump_clock: MockClock,
) -> None:
    """What was just remembered is in none, so a question without a good member waits for it."""
    pulled: list[int] = []
    mesh: Any = SimpleNamespace(
        post=lambda _, message: pulled.append(message.known) or True,
    )
    digests = MemberDigests(pulled_ms={(node(1), PROJECT): trio_ms()}, mono_ms=trio_ms)
    digests.known.accept(digest(1, version=7))
    await trio.sleep(1)
    started = trio.current_time()
    assert not await digests.refresh(mesh, PROJECT, [node(1)], started + WAIT_S)
    assert await digests.refresh(mesh, PROJECT, [node(1)], started + WAIT_S, again_ms=1_000)
    assert not await digests.refresh(mesh, PROJECT, [node(1)], started + WAIT_S, again_ms=1_000)
    assert (pulled, trio.current_time()) == ([7], started + WAIT_S)


def test_the_digest_of_a_node_that_left_the_project_is_dropped() -> None:
    """Also while another project keeps the link to it."""
    digests = MemberDigests(pulled_ms={(node(1), PROJECT): 0, (node(2), PROJECT): 0})
    for member in (1, 2):
        digests.known.accept(digest(member, "a text"))
    mesh: Any = SimpleNamespace(of=lambda _: {node(2)})
    digests.drop_non_members(mesh)
    assert [each.node_id for each in digests.known.heads()] == [node(2)]


def test_a_digest_that_was_not_pulled_is_dropped() -> None:
    private = Ed25519PrivateKey.generate()
    entry = SimpleNamespace(public_key=private.public_key().public_bytes_raw())
    mesh: Any = SimpleNamespace(
        access=SimpleNamespace(current=SimpleNamespace(nodes=lambda: {node(1): entry})),
        node=SimpleNamespace(clock=SimpleNamespace(observe=lambda _: None)),
    )
    link: Any = SimpleNamespace(peer_id=node(1), shared_projects={PROJECT})
    body = build(rows(["a text"]), head(1, 7), KEY)
    digests = MemberDigests(pulled_ms={(node(1), PROJECT): 0})
    digests.receive(mesh, link, DigestMsg(PROJECT, 7, body, sign(private, body)))
    assert digests.known.heads() == []
