"""Sends a search query (a question) to members of a project and collects their hits.

`gossip/cores/member_choice.py` chooses the members by their digests, `gossip/cores/ask.py` decides
how long to wait. Each member answers from its own store and does not forward the question. The hits
are kept in memory only until the question is finished.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Final

import trio
from msgspec import structs

from gossip.audience import Audience
from gossip.cores.affinity import quantise
from gossip.cores.ask import (
    AskEvent,
    AskWave,
    Begin,
    Failed,
    Finish,
    SendAsk,
    Wake,
    WakeAt,
)
from gossip.cores.digest import digest_key
from gossip.cores.digest_index import Question
from gossip.cores.member_choice import MemberBound, MemberChoice
from gossip.cores.merge_hits import MemberReply
from gossip.drivers.links.pending_replies import Calls, RunningQuestion
from gossip.members import Members
from gossip.questions.digest_pull import MemberDigests
from gossip.questions.remote_hits import MeshQuestion, decode_hits, run_inline_or_in_thread
from gossip.replica import Replica
from gossip.settings import PPM
from gossip.wire.codec import encode
from gossip.wire.messages import Ask, TellStatus
from storage.local_node import Notifier
from storage.model import NodeId, ProjectId, to_ms

DIGESTS_SHARE: Final = 0.5
"""Fraction of the deadline that may be spent waiting for peer links and missing digests."""
KEEPER_SHARE: Final = 0.1
"""The same if a member keeps everything, since it is asked whatever the digests say."""
LINKS_SHARE: Final = 0.8
"""Fraction of the deadline that may be spent waiting while no member can be queried at all."""
CALLS_SHARE: Final = 0.3
"""Fraction of the deadline that may be spent waiting for links that are opened on demand."""
MAX_CALLS: Final = 16
"""Members without a link that one question dials, for their digests. Later questions dial more."""
RENEWED_MS: Final = 500
"""Age, times the number of members, at which digests are pulled again if none predicts a good hit.

Cached digests lack the newest memories.
"""

QUARANTINED: Final = TellStatus.QUARANTINED.value
JOINING_S: Final = 0.2
"""Pause before a retry when no member answered and one reported a quarantine, its or this node's.

Nodes are briefly in quarantine (may have missed deletions) after a start.
"""


@dataclass(frozen=True, slots=True)
class MeshAnswer:
    """The members' replies. Their hits are not verified yet, see `remote_hits`."""

    members: int
    """Members of the project other than this node."""
    partial: bool = False
    """Whether hits may be missing: a member did not answer, had no link, or had more than fit in a
    frame."""
    choice: MemberChoice | None = None
    finish: Finish | None = None
    """None when no member was asked."""
    reason: str | None = None
    """Why no member was asked, or why the answer has no remote hits."""
    unreachable: int = 0
    """Members that could not be asked: offline, cut off or in quarantine."""


@dataclass(eq=False)
class Asker:
    """Asks the questions of this node's agents."""

    replica: Replica
    members: Members
    audience: Audience
    digests: MemberDigests
    calls: Calls
    peer_synced: Notifier  # a tombstone pull ended

    async def ask(
        self,
        question: MeshQuestion,
        deadline_s: float,
        is_needed: Callable[[MemberChoice], bool] = lambda choice: True,
    ) -> MeshAnswer:
        """Ask the most promising members of a project, and wait at most `deadline_s` seconds.

        `is_needed` is called once the members are chosen, and decides whether to ask them. Raises
        Unsendable for a question that is too long.
        """
        started = trio.current_time()
        project = question.project
        digests_until = started + DIGESTS_SHARE * deadline_s
        members: list[NodeId] = []
        await self._call_members(question, started + CALLS_SHARE * deadline_s)
        with trio.move_on_at(started + LINKS_SHARE * deadline_s):
            members = await self._await_links(project, digests_until)
        total = len(self.members.of(project))
        if not total:
            return MeshAnswer(
                0, reason="the project has no other nodes; add one with `mnemesh project admit`"
            )
        nobody = MeshAnswer(total, True, unreachable=total)
        if not self.replica.quarantines.may_send_content(project):
            return replace(nobody, reason="this node is in quarantine; see `mnemesh status`")
        if not members:
            return replace(nobody, reason="no member can answer right now; see `mnemesh status`")
        if self._relies_on_keeper(project, members):
            digests_until = min(digests_until, started + KEEPER_SHARE * deadline_s)
        await self.digests.refresh(self.members, project, members, digests_until)
        choice = self._choose(question, members)
        if choice.is_weak and await self.digests.refresh(
            self.members, project, members, digests_until, again_ms=RENEWED_MS * len(members)
        ):
            choice = self._choose(question, members)
        missing = max(0, total - len(members))
        unreachable = max(0, missing - len(self._on_call(project)))
        answer = MeshAnswer(total, missing > 0, choice, unreachable=unreachable)
        if not choice.order:
            who = f"reachable member ({len(members)} of {total})" if missing else "member"
            return replace(answer, reason=f"no {who} has similar memories")
        if not is_needed(choice):
            return replace(answer, reason="the local results are good enough")
        while True:
            finish = await self._run(question, choice, started + deadline_s - trio.current_time())
            if finish is None:
                return replace(answer, partial=True, reason="the query was cancelled by an erasure")
            is_joining = not finish.replies and any(
                each.status == QUARANTINED for each in finish.asked
            )
            if not is_joining or trio.current_time() + JOINING_S >= started + deadline_s:
                break
            await trio.sleep(JOINING_S)
        return replace(answer, partial=answer.partial or finish.partial, finish=finish)

    def _relies_on_keeper(self, project: ProjectId, members: Collection[NodeId]) -> bool:
        """Whether one of the members keeps everything, and this node does not."""
        own, *others = (
            self.replica.profiles.get(each, project)
            for each in (self.replica.node.node_id, *members)
        )
        return not (own and own.keeps_all) and any(each and each.keeps_all for each in others)

    def members_to_ask(self, project: ProjectId) -> list[NodeId]:
        """The linked members that may exchange content of the project."""
        barred = self.members.liveness.suspect_too_long(self.replica.now())
        barred |= set(self.replica.quarantines.paused(project))
        found = []
        for member in sorted(self.members.of(project) & self.members.liveness.live() - barred):
            channel = self.members.channel(member)
            if (
                channel is not None
                and project in channel.shared_projects
                and not self.members.peers[member].quarantined
            ):
                found.append(member)
        return found

    async def _await_links(self, project: ProjectId, until: float) -> list[NodeId]:
        """Wait until this node has joined the project and reached each member; returns who to ask.

        Members that have no link 10 s after the start are not waited for. From the trio time
        `until`, it returns as soon as there is at least one member to ask.
        """
        while True:
            synced = self.peer_synced.event
            now = trio.current_time()
            live = self.members.of(project) & self.members.liveness.live()
            new = {
                each
                for each in live
                if self.members.peers[each].release is None
                and self.members.overlay.is_standing(each)
            }
            has_all = self.replica.quarantines.may_take_content(
                project
            ) and new <= self.members.liveness.suspect_too_long(self.replica.now())
            members = self.members_to_ask(project)
            if has_all or (members and now >= until):
                return members
            with trio.move_on_at(until if now < until else math.inf):
                await synced.wait()

    def _on_call(self, project: ProjectId) -> list[NodeId]:
        """The members that have no link only because none was needed."""
        return [
            each
            for each in sorted(self.members.of(project))
            if not self.members.is_linked(each)
            and not self.members.overlay.is_standing(each)
            and self.members.is_expected(each)
        ]

    async def _call_members(self, question: MeshQuestion, until: float) -> None:
        """In a sparse project, keep open links and dial the members with the nearest profiles."""
        project = question.project
        if project not in self.members.overlay.sparse:
            return
        vector = quantise(question.vector) if question.vector.any() else None

        def distance(member: NodeId) -> int:
            profile = self.replica.profiles.get(member, project)
            if (
                vector is None
                or profile is None
                or not profile.entries
                or profile.model != self.replica.model
            ):
                return PPM
            return -profile.affinity(vector)

        called = sorted(self._on_call(project), key=distance)[:MAX_CALLS]
        for member in (*called, *self.members_to_ask(project)):
            self.members.want_link(member)
        with trio.move_on_at(until):
            for member in called:
                await self.members.connect(member)

    def _choose(self, question: MeshQuestion, members: Collection[NodeId]) -> MemberChoice:
        replica = self.replica
        project = question.project
        choice = self.digests.known.choose(
            Question(
                project,
                digest_key(
                    replica.node.scopes.handle_key, project
                ),  # from the mesh's hashing secret
                replica.model,
                question.vector,
                question.words,
            ),
            members,
            question.alpha,  # weight of vector similarity against word matches
            replica.now(),
            replica.ask.members,
            # A profile lists a node's interests as vectors.
            {
                each.peer: each.profile
                for each in self.audience.view(project).candidates
                if each.profile
            },
        )
        if question.user is None:
            return choice
        # Digests describe no memory of a user, so any member may have some.
        listed = {each.member for each in choice.order}
        more = [MemberBound(each, 0.0) for each in members if each not in listed]
        order = (*choice.order, *more)
        return structs.replace(choice, order=order, wanted=min(len(order), replica.ask.members))

    async def _run(
        self, question: MeshQuestion, choice: MemberChoice, left_s: float
    ) -> Finish | None:
        """Send the question and wait for the answers; None when an erasure ended it."""
        replica = self.replica
        wave = AskWave(choice, max(1, round(left_s * 1_000)), self.calls.trips)
        number = replica.node.random_bytes(16)
        message = Ask(
            question=number,
            project=question.project,
            model=replica.model[:64],
            vector=question.vector.astype("<f2").tobytes(),
            words=question.words,
            filters=question.filters
            if question.user is None
            else (*question.filters, question.user),
            limit=question.limit,
            budget_ms=max(1, round(left_s * 1_000)),
            text=question.text,
            now_ms=min(max(to_ms(question.now), 0), 2**47 - 1),
            utc_offset_s=int((question.now.utcoffset() or timedelta()).total_seconds()),
        )
        encode(message)  # raises Unsendable here, not in the task of a link
        with trio.CancelScope() as scope:
            running = self.calls.questions[number] = RunningQuestion(
                question.project, replica.node.clock.now(), scope
            )
            try:
                return await self._drive(question, wave, running, message)
            finally:
                del self.calls.questions[number]
                running.ended.set()
        return None

    def _is_still_there(self, member: NodeId) -> bool:
        """Whether a member's link may have ended because it was idle, or another has replaced it.

        An idle link also looks broken if a write fails before the member's `Bye` has been read.
        """
        return self.members.is_expected(member) or self.members.channel(member) is not None

    async def _drive(
        self,
        question: MeshQuestion,
        wave: AskWave,
        running: RunningQuestion,
        message: Ask,
    ) -> Finish:
        replica = self.replica
        events: deque[AskEvent] = deque([Begin()])
        wake_ms = replica.mono_ms()
        is_cut = False

        def send(member: NodeId) -> None:
            running.awaited.add(member)
            if not self.members.post(member, message):
                events.append(Failed(member, "unreachable"))

        while True:
            while events:
                for effect in wave.handle(events.popleft(), replica.now()):
                    match effect:
                        case SendAsk(member):
                            send(member)
                        case WakeAt(mono_ms):
                            wake_ms = mono_ms
                        case Finish():
                            return replace(effect, partial=effect.partial or is_cut)
            if not running.events:
                running.arrived = trio.Event()
                with trio.move_on_after(max(0, wake_ms - replica.mono_ms()) / 1_000):
                    await running.arrived.wait()
            if not running.events:
                events.append(Wake())
                continue
            member, answer = running.events.popleft()
            if answer is None and self._is_still_there(member):
                send(member)
            elif answer is None:
                events.append(Failed(member, "unreachable"))
            elif answer.status is not TellStatus.OK:
                events.append(Failed(member, answer.status.value))
            else:
                is_cut |= bool(answer.omitted)
                hits = await run_inline_or_in_thread(
                    len(answer.hits), decode_hits, replica, question, member, answer
                )
                events.append(MemberReply(member, hits))
