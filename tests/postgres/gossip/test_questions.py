"""Questions to members of a project: what they find, and who gets nothing."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
import trio
from msgspec import structs

from erasure import requests
from erasure.requests import EraseRequest
from gossip.cores import limits
from gossip.cores.digest import MAX_DIGEST, DigestBody
from gossip.cores.limits import PeerEvent, PeerGrade
from gossip.cores.quarantine import ClockJump
from gossip.drivers.links.channel import PeerChannel
from gossip.questions.ask_driver import RENEWED_MS
from gossip.questions.digest_pull import AGAIN_MS
from gossip.questions.own_digests import OwnDigests
from gossip.questions.question_exchange import QuestionExchange, QuestionMessage
from gossip.questions.question_server import QuestionServer
from gossip.wire.messages import (
    Ask,
    DigestMsg,
    DigestPull,
    Tell,
    TellStatus,
)
from node.memory.forget import soft_delete
from node.search.query import RecallQuery
from node.search.recall import recall
from storage.identity import records
from storage.model import (
    AgentProfile,
    MemoryId,
    ProjectId,
    ReadPolicy,
    Scope,
    ScopeKind,
    Visibility,
)
from tests.support.memory import lit
from tests.support.mesh import MeshNode, Town, until
from tests.support.mesh_questions import QUESTION, SHIPS, WORDS, ask, two_nodes, words_of

pytestmark = pytest.mark.slow

HONEST = QuestionServer.answer


async def is_told(node: MeshNode, agent: AgentProfile, memory_id: MemoryId) -> bool:
    found = await ask(node, agent)
    return memory_id in {hit.memory.id for hit in found.hits}


async def holdings(node: MeshNode) -> list[Any]:
    """What a question changes at neither node."""
    tables = ("memories", "diffs", "deliveries", "holders", "memory_accesses", "memory_history")
    return [await node.value(f"SELECT count(*) FROM {table}") for table in tables]


async def test_a_question_finds_what_only_another_node_has(town: Town) -> None:
    here, gardener, there, docker, _ = await two_nodes(town)
    memory = await there.remember(docker, WORDS)
    before = [await holdings(node) for node in (here, there)]

    found = await ask(here, gardener)
    (hit,) = found.hits
    assert (hit.memory.id, hit.memory.content, hit.tier) == (memory.id, WORDS, "mesh")
    assert hit.origin is not None
    assert (hit.origin.home, hit.origin.via, hit.origin.verified) == (there.id, (there.id,), True)
    assert found.mesh is not None
    assert found.mesh.finish is not None
    assert [each.status for each in found.mesh.finish.asked] == ["answered"]
    assert not found.mesh.partial
    assert there.context.residency.graph.take_accesses() == {}
    assert [await holdings(node) for node in (here, there)] == before


async def test_what_is_deleted_leaves_answers_and_digests(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    here, gardener, there, docker, project = await two_nodes(town)
    forgotten, hidden, late, erased = [
        await there.remember(docker, WORDS + end) for end in ("", " a month", " a day", " a week")
    ]
    assert await is_told(here, gardener, forgotten.id)
    known = here.mesh.digests.known

    async def is_known() -> bool:  # a question waits for a digest only once in a minute
        return await is_told(here, gardener, erased.id) and bool(known.version(there.id, project))

    async def new_digest() -> int | None:
        await until(is_known, "there is a digest")
        return known.version(there.id, project)

    async def is_void() -> bool:  # a pull that was under way may have replaced it already
        return known.version(there.id, project) != former

    former = await new_digest()
    await there.forget(docker, forgotten.id)
    await until(is_void, "the digest is void")
    assert not await is_told(here, gardener, forgotten.id)
    former = await new_digest()
    await soft_delete(there.context, docker, [hidden.id])
    await until(is_void, "the digest is void")
    assert not await is_told(here, gardener, hidden.id)

    former = await new_digest()
    monkeypatch.setattr(OwnDigests, "send_invalidations", lambda *_: None)
    await there.forget(docker, late.id)
    await until(is_void, "the tombstone makes the digest void, too")

    former = await new_digest()
    scope = Scope(ScopeKind.AGENT, docker.id)
    told, is_erased = trio.Event(), trio.Event()

    async def answer_late(server: QuestionServer, channel: PeerChannel, asked: Ask) -> Tell:
        found = await HONEST(server, channel, asked)
        assert len(found.hits) == 1
        told.set()
        await is_erased.wait()
        return found

    async with trio.open_nursery() as nursery:
        monkeypatch.setattr(QuestionServer, "answer", answer_late)
        nursery.start_soon(_expect_nothing, here, gardener)
        await told.wait()
        done = await requests.erase(
            there.mesh.replica.erasure, EraseRequest(scope, "contract", "r-1")
        )
        assert done.certificate is not None
        await until(is_void, "the fence makes the digest void, too")
        is_erased.set()
    assert not await is_told(here, gardener, erased.id)


async def _expect_nothing(node: MeshNode, agent: AgentProfile) -> None:
    assert (await ask(node, agent)).hits == ()


async def test_a_new_memory_is_found_although_the_digest_is_known(town: Town) -> None:
    here, gardener, there, docker, project = await two_nodes(town)
    assert not (await ask(here, gardener)).hits
    here.mesh.digests.pulled_ms[there.id, project] -= RENEWED_MS
    for text in (WORDS, f"{WORDS} each"):
        memory = await there.remember(docker, text)
        assert await is_told(here, gardener, memory.id)
    long = await there.remember(docker, f"{WORDS}, {'over and ' * 2_000}over")  # not in its diff
    assert await is_told(here, gardener, long.id)

    for number in range(4):  # together more than a frame
        await there.remember(docker, f"{WORDS}, {'on and ' * 2_000}on, {number} times")
    found = await ask(here, gardener)
    assert found.mesh is not None
    assert found.mesh.partial
    assert 3 <= len(found.hits) < 7


async def test_nodes_that_want_no_copies_of_each_other_answer_questions(town: Town) -> None:
    """Unwanted copies lower the score of their sender; here both have sent many."""
    here, gardener, there, docker, _ = await two_nodes(town)
    memory = await there.remember(docker, WORDS)
    for node, other in ((here, there), (there, here)):
        for _ in range(30):
            node.mesh.replica.record(other.id, PeerEvent.IRRELEVANT)
        assert node.mesh.replica.grade(other.id) is PeerGrade.REPAIR_ONLY
    assert await is_told(here, gardener, memory.id)


async def test_digests_move_only_for_a_question_and_only_after_a_change(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    read: list[QuestionMessage] = []
    take = QuestionExchange.take

    def note(exchange: QuestionExchange, message: QuestionMessage, nursery: trio.Nursery) -> None:
        read.append(message)
        take(exchange, message, nursery)

    monkeypatch.setattr(QuestionExchange, "take", note)
    here, gardener, there, docker, project = await two_nodes(town)
    memory = await there.remember(docker, WORDS)
    may_dial, dial = trio.Event(), trio.open_tcp_stream

    async def held_dial(host: str, port: int) -> trio.SocketStream:
        """Only `here` gets through, since a question is sent again when its link is replaced."""
        if f"{host}:{port}" == here.settings.listen:
            await trio.sleep_forever()
        await may_dial.wait()
        return await dial(host, port)

    monkeypatch.setattr(trio, "open_tcp_stream", held_dial)
    await here.stop()
    await here.start()
    here.mesh.replica.ask = replace(here.mesh.replica.ask, deadline_ms=50)
    early = await ask(here, gardener)  # before it has a link
    assert early.mesh is not None
    assert early.mesh.partial
    here.mesh.replica.ask = replace(here.mesh.replica.ask, deadline_ms=30_000)
    assert read == []
    may_dial.set()
    assert await is_told(here, gardener, memory.id)  # it waits for the link
    assert {type(each) for each in read} == {DigestPull, DigestMsg, Ask, Tell}

    read.clear()
    assert await is_told(here, gardener, memory.id)
    assert [type(each) for each in read] == [Ask, Tell]
    read.clear()
    here.mesh.digests.pulled_ms[there.id, project] -= AGAIN_MS
    assert await is_told(here, gardener, memory.id)
    assert [each.body for each in read if isinstance(each, DigestMsg)] == [b""]


async def _hang(*_: object) -> Any:
    await trio.sleep_forever()


async def _lie(server: QuestionServer, channel: PeerChannel, asked: Ask) -> Tell:
    """The true answer with other texts under the same signatures."""
    told = await HONEST(server, channel, asked)
    false = [structs.replace(hit, body=hit.body.replace(b"forty", b"fifty")) for hit in told.hits]
    return structs.replace(told, hits=tuple(false))


@pytest.mark.parametrize("way", ["hang", "lie", "refuse"])
async def test_members_that_do_not_help_leave_the_local_answer(
    town: Town, monkeypatch: pytest.MonkeyPatch, way: str
) -> None:
    here, gardener, there, docker, _ = await two_nodes(town)
    await there.remember(docker, WORDS)
    await here.remember(gardener, "the crane of the garden is a bird")
    deadline_ms = 400 if way == "hang" else 30_000  # a busy machine must not decide
    here.mesh.replica.ask = replace(here.mesh.replica.ask, deadline_ms=deadline_ms)
    if way == "refuse":
        there.mesh.replica.ask = replace(there.mesh.replica.ask, serve=False)
    else:
        answer = {"hang": _hang, "lie": _lie}[way]
        monkeypatch.setattr(QuestionServer, "answer", answer)

    with trio.fail_after(20):
        found = await ask(here, gardener)
    alone = await recall(here.searching, RecallQuery(query=QUESTION, agent=gardener))
    assert found.mesh is not None
    assert found.mesh.partial is (way != "lie")
    assert [(hit.memory.id, hit.score) for hit in found.hits] == [
        (hit.memory.id, hit.score) for hit in alone.hits
    ]


async def test_a_member_cannot_add_what_it_may_not_tell(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Signed memories that were forgotten or hidden since, and those of another project."""
    here, gardener, there, docker, project = await two_nodes(town)
    other = await town.join("q", there, here)
    rival = await there.agent("rival", SHIPS, other, ReadPolicy.SHARED)
    await here.linked(there)
    forgotten, hidden = [await there.remember(docker, WORDS + end) for end in ("", " a day")]
    await there.remember(rival, f"{WORDS} of rival firms")
    (channel,) = there.mesh.links.live(here.id)
    kept = [await there.mesh.server.answer(channel, words_of(each)) for each in (project, other)]
    hits = tuple(hit for each in kept for hit in each.hits)
    assert len(hits) == 3
    assert len((await ask(here, gardener)).hits) == 2

    async def repeat(_: object, __: object, asked: Ask) -> Tell:
        return Tell(asked.question, TellStatus.OK, hits, 0)

    monkeypatch.setattr(QuestionServer, "answer", repeat)
    await there.forget(docker, forgotten.id)
    await soft_delete(there.context, docker, [hidden.id])
    await until(lambda: here.tombstoned(forgotten.id), "the tombstone is here")
    withdrawn = f"SELECT count(*) FROM withdrawals WHERE memory_id = {lit(hidden.id)}"
    await until(lambda: here.value(withdrawn), "the withdrawal is here")
    assert (await ask(here, gardener)).hits == ()


async def test_only_members_get_answers_and_digests(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ALL_QUESTIONS_BURST", 5)
    monkeypatch.setattr(limits, "ALL_QUESTIONS_PER_S", 1)
    here, gardener, there, docker, project = await two_nodes(town)
    other = await town.node("other")
    await town.join("q", there, other)
    await there.linked(other)
    await there.remember(docker, WORDS)
    for _ in range(5):  # which costs the members nothing
        assert await status_for(there, other, project) == TellStatus.REFUSED
    assert await status_for(there, here, project) == TellStatus.OK
    assert other.mesh.members.post(there.id, DigestPull(project, 0))
    await ask(here, gardener)  # its digest comes over another link, after the stranger's question
    assert other.mesh.digests.pulled_ms == {}

    there.mesh.members.peers[here.id].quarantined = True
    assert await status_for(there, here, project) == TellStatus.QUARANTINED
    there.mesh.members.peers[here.id].quarantined = False
    here.mesh.replica.quarantines.handle(project, ClockJump(60_000), here.mesh.replica.now())
    found = await ask(here, gardener)
    assert found.mesh is not None
    assert (found.hits, found.mesh.reason) == (
        (),
        "this node is in quarantine; see `mnemesh status`",
    )

    await there.projects.revoke("p", here.id.hex())
    await until(lambda: _has_no_link(there, here), "the removed node is cut")
    assert here.mesh.digests.pulled_ms == {}


async def test_answers_and_digests_have_nothing_that_members_may_not_know(town: Town) -> None:
    """They are those of a node that never had the private, foreign and forgotten memories.

    Who asks has another model, so that words alone count.
    """
    here, _, there, docker, project = await two_nodes(town)
    other = await town.join("q", there)
    await there.linked(here)
    (channel,) = there.mesh.links.live(here.id)
    question = words_of(project)

    async def told() -> tuple[Tell, DigestBody]:
        """What a member gets: an answer, and a new digest without its time."""
        there.mesh.own_digests.drop()
        message = await there.mesh.own_digests.pull(there.mesh.replica, here.id, project, 0)
        body = records.decode(message.body, DigestBody, max_bytes=MAX_DIGEST)
        return (
            await there.mesh.server.answer(channel, question),
            structs.replace(body, version=bytes(8)),
        )

    await there.remember(docker, WORDS)
    answer, digest = await told()
    assert (len(answer.hits), digest.memories) == (1, 1)

    await there.remember(docker, f"{WORDS}, says the diary", visibility=Visibility.PRIVATE)
    await there.remember(replace(docker, project_id=other), f"{WORDS} of rival firms")
    forgotten = await there.remember(docker, f"{WORDS} by mistake")
    await there.forget(docker, forgotten.id)
    assert await told() == (answer, digest)


async def _has_no_link(node: MeshNode, other: MeshNode) -> bool:
    return not node.mesh.links.live(other.id) and not other.mesh.links.live(node.id)


async def status_for(asked: MeshNode, asker: MeshNode, project: ProjectId) -> TellStatus:
    """How a node answers a question of another one."""
    (channel,) = asked.mesh.links.live(asker.id)
    answer = await asked.mesh.server.answer(channel, words_of(project))
    assert bool(answer.hits) is (answer.status is TellStatus.OK)
    return answer.status


async def test_a_members_conversation_is_ranked_with_its_context(town: Town) -> None:
    here, gardener, there, docker, _ = await two_nodes(town)
    turns = [("Bo", "how much does the harbour crane lift?"), ("Ann", "forty tons"), ("Bo", "oh")]
    for position, (who, text) in enumerate(turns):
        await there.remember(docker, text, who=who, sequence="chat", position=position)
    text = "how much does the crane lift, says Ann?"
    local = (await recall(there.searching, RecallQuery(query=text, agent=docker))).hits
    remote = (await ask(here, gardener, text)).hits
    assert turns[0][1] in [hit.memory.content for hit in remote]
    assert [hit.memory.id for hit in remote] == [hit.memory.id for hit in local]
    assert [hit.score for hit in remote] == pytest.approx([x.score for x in local], abs=0.1)
    assert {"speaker", "reply"} <= {name for hit in remote for name in hit.signals}
