"""Dispatches the messages of distributed search on one link: questions, answers and digests."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TypeAlias

import trio

from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.pending_replies import Calls
from gossip.drivers.links.send_queue import SendQueue
from gossip.questions.digest_pull import MemberDigests
from gossip.questions.own_digests import OwnDigests
from gossip.questions.question_server import QuestionServer
from gossip.replica import Replica
from gossip.wire.messages import Ask, DigestMsg, DigestPull, Tell, TellStatus
from storage.model import ProjectId
from storage.postgres.pool import CALLER

QuestionMessage: TypeAlias = DigestPull | DigestMsg | Ask | Tell


@dataclass(slots=True)
class QuestionExchange:
    """The distributed search state of one link, in both directions."""

    replica: Replica
    server: QuestionServer
    digests: MemberDigests
    own_digests: OwnDigests
    calls: Calls
    channel: PeerChannel
    queue: SendQueue
    _pulls: set[ProjectId] = field(default_factory=set)  # projects with a digest pull in progress

    def take(self, message: QuestionMessage, nursery: trio.Nursery) -> None:
        """Handle a message; slow work runs as a task in the link's nursery."""
        match message:
            case DigestPull():
                if message.project in self.channel.shared_projects - self._pulls:
                    self._pulls.add(message.project)
                    nursery.start_soon(self._send_digest, message)
            case DigestMsg():
                self.digests.receive(self.replica, self.channel, message)
            case Ask():
                nursery.start_soon(self._answer, message)
            case Tell():
                if message.question in self.calls.questions:
                    self.calls.questions[message.question].put(self.channel.peer_id, message)

    def close(self) -> None:
        """Clean up after the link closed; the peer can no longer invalidate its digests."""
        peer = self.channel.peer_id
        self.digests.link_down(peer)
        for question in self.calls.questions.values():
            question.put(peer, None)

    async def _send_digest(self, request: DigestPull) -> None:
        project = request.project
        answer = DigestMsg(project, 0, b"", b"")
        try:
            if self.server.access_of(self.channel, project) is TellStatus.OK:
                peer = self.channel.peer_id
                answer = await self.own_digests.pull(self.replica, peer, project, request.known)
            self.queue.post(answer)
        finally:
            self._pulls.remove(request.project)

    async def _answer(self, question: Ask) -> None:
        CALLER.set(f"peer:{self.channel.peer_id.hex()}")  # limits its share of the database pool
        self.queue.post(await self.server.answer(self.channel, question))
