"""Queries other members for their data about a person, for a local compliance officer.

Each member reports the memories of its own agents. Replies are validated, so that a member cannot
claim another node's memory as its own.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from itertools import pairwise
from typing import Final

import msgspec
import trio
from tenacity import AsyncRetrying, retry_if_exception_type, stop_after_delay, wait_fixed

from erasure import selection
from erasure.selection import Consent
from erasure.user_holdings import UserHoldings
from gossip.drivers.deletions.officer_exchange import MemberBusy, NotAnswered, OfficerAsk
from gossip.gossip_context import GossipContext
from gossip.wire.messages import OfficerRequest, SelectionAsk, SubjectAsk, UserAsk
from node.privacy import asks
from node.privacy.finder import Conditions, SubjectHoldings, SubjectPage
from storage.errors import InvalidInput
from storage.metadata import conditions_object
from storage.model import ID_BYTES, MemoryId, NodeId, ProjectId, Scope

UNREADABLE: Final = "its response is invalid"
HOLDINGS_WAIT_S: Final = 15.0
"""How long a check for a user waits for all members together; a dial may take ten seconds."""
ASKED_AT_ONCE: Final = 32  # members, each of which may have to be dialled
BUSY_PAUSE_S: Final = 0.2
BUSY_WAIT_S: Final = 15.0
"""How long a busy member is asked again. The pages of one long search can make it busy."""


class Officer(msgspec.Struct, frozen=True):
    """A compliance officer who queries members: the credential's pseudonym and project, if any."""

    mesh: GossipContext
    requester: bytes
    project: ProjectId | None

    async def search(
        self,
        member: NodeId,
        given: Conditions,
        *,
        after: MemoryId | None,
        limit: int,
        whole: bool,
    ) -> SubjectPage:
        """A member's memories and logged queries about the person, as `SubjectFinder.search`.

        `whole`: full texts instead of their beginning. Raises NotAnswered, InvalidInput.
        """
        asked = self._question(given, after=after or b"", limit=limit, whole=whole)
        page = _read(await _ask_patiently(self.mesh, member, asked), SubjectPage)
        ids = [row.id for row in page.rows]
        ascend = all(one < following for one, following in pairwise([after or b"", *ids]))
        is_valid_page = ascend and len(ids) <= limit and page.next in (None, *ids[-1:])
        if not is_valid_page or any(row.origin_node not in (None, member) for row in page.rows):
            raise NotAnswered(UNREADABLE)
        return page

    async def report(self, member: NodeId, given: Conditions) -> SubjectHoldings:
        """What a member has about the person, as counts. Raises as `search`."""
        asked = self._question(given, counted=True)
        held = _read(await _ask_patiently(self.mesh, member, asked), SubjectHoldings)
        if any(not each.keys() >= {"category", "kept", "rule"} for each in held.retention):
            raise NotAnswered(UNREADABLE)
        return held

    async def request[A: asks.Answer](self, member: NodeId, ask: asks.Ask, kind: type[A]) -> A:
        """Have a member do what `ask` says. Raises NotAnswered."""
        number = self.mesh.replica.node.random_bytes(16)
        body = msgspec.msgpack.encode(ask)
        asked = OfficerRequest(number, self.requester, self.project or b"", body)
        data = await _ask_patiently(self.mesh, member, asked)
        try:
            answer: A | asks.Failed = msgspec.msgpack.decode(data, type=kind | asks.Failed)
        except (msgspec.MsgspecError, ValueError, OverflowError, RecursionError) as error:
            raise NotAnswered(UNREADABLE) from error
        if isinstance(answer, asks.Failed):
            raise NotAnswered(answer.why)
        return answer

    async def ask_consent(
        self, scope: Scope, homes: Mapping[NodeId, Sequence[MemoryId]], *, only_count: bool
    ) -> dict[NodeId, Consent | NotAnswered]:
        """Ask the selected memories' owner nodes (`homes`) for consent to erase, concurrently.

        `scope` identifies the selection as a whole. With `only_count`, the owners only count the
        memories and give no consent.
        """
        answers: dict[NodeId, Consent | NotAnswered] = {}

        async def ask(member: NodeId, ids: Sequence[MemoryId]) -> None:
            asked = SelectionAsk(
                self.mesh.replica.node.random_bytes(16),
                self.project or b"",
                scope.id,
                tuple(ids),
                only_count,
            )
            try:
                data = await _ask_patiently(self.mesh, member, asked)
                answers[member] = await trio.to_thread.run_sync(
                    partial(selection.read_consent, self.mesh.replica.erasure, member, {*ids}, data)
                )
            except NotAnswered as error:
                answers[member] = error
            except InvalidInput:
                answers[member] = NotAnswered(UNREADABLE)

        async with trio.open_nursery() as nursery:
            for member, ids in homes.items():
                nursery.start_soon(ask, member, ids)
        return answers

    def _question(
        self,
        given: Conditions,
        *,
        counted: bool = False,
        after: bytes = b"",
        limit: int = 1,
        whole: bool = False,
    ) -> SubjectAsk:
        return SubjectAsk(
            number=self.mesh.replica.node.random_bytes(16),  # request id
            requester=self.requester,
            project=self.project or b"",
            who=tuple(given.who),  # speakers
            words=tuple(given.words),
            near=tuple(given.near),  # texts for a similarity search
            entity=tuple(given.entity),
            metadata=conditions_object(given.metadata) if given.metadata else "",
            counted=counted,  # counts instead of a list
            after=after,
            limit=limit,
            whole=whole,
        )


async def ask_holdings(
    mesh: GossipContext, members: Sequence[NodeId], digest: bytes, owner_id: bytes | None
) -> dict[NodeId, UserHoldings | NotAnswered]:
    """What each member has for the user with this digest, or why it has not said so.

    With `owner_id`, the members name only what they have of that agent or project.
    """
    late = NotAnswered("it did not answer in time")
    answers: dict[NodeId, UserHoldings | NotAnswered] = dict.fromkeys(members, late)
    room = trio.CapacityLimiter(ASKED_AT_ONCE)

    async def ask(member: NodeId) -> None:
        async with room:
            try:
                answers[member] = await _holdings_of(mesh, member, digest, owner_id)
            except NotAnswered as error:
                answers[member] = error

    with trio.move_on_after(HOLDINGS_WAIT_S):
        async with trio.open_nursery() as nursery:
            for member in members:
                nursery.start_soon(ask, member)
    return answers


async def _holdings_of(
    mesh: GossipContext, member: NodeId, digest: bytes, owner_id: bytes | None
) -> UserHoldings:
    """Raises NotAnswered."""
    asked = UserAsk(mesh.replica.node.random_bytes(16), digest, owner_id or b"")
    data = await _ask_patiently(mesh, member, asked)
    try:
        return msgspec.msgpack.decode(data, type=UserHoldings)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise NotAnswered(UNREADABLE) from error


async def _ask_patiently(mesh: GossipContext, member: NodeId, asked: OfficerAsk) -> bytes:
    """A member's answer; it is asked again while it is busy. Raises as `OfficerExchange.ask`."""

    async def ask() -> bytes:
        nonlocal asked
        try:
            return await mesh.officers.ask(member, asked)
        except MemberBusy:
            # The next attempt is a request of its own.
            asked = msgspec.structs.replace(asked, number=mesh.replica.node.random_bytes(16))
            raise

    retrying = AsyncRetrying(
        retry=retry_if_exception_type(MemberBusy),
        stop=stop_after_delay(BUSY_WAIT_S),
        wait=wait_fixed(BUSY_PAUSE_S),
        sleep=trio.sleep,
        reraise=True,
    )
    return await retrying(ask)


def _read[T: (SubjectPage, SubjectHoldings)](data: bytes, kind: type[T]) -> T:
    """Decode a msgpack reply, with valid ids and UTC times. Raises NotAnswered."""
    try:
        found = msgspec.msgpack.decode(data, type=kind)
    except (msgspec.MsgspecError, ValueError, OverflowError, RecursionError) as error:
        raise NotAnswered(UNREADABLE) from error
    if any(len(each) != ID_BYTES for each in _ids(found) if each is not None):
        raise NotAnswered(UNREADABLE)
    if any(each.tzinfo != UTC for each in _times(found)):
        raise NotAnswered(UNREADABLE)
    return found


def _times(found: SubjectPage | SubjectHoldings) -> list[datetime]:
    if isinstance(found, SubjectPage):
        return [row.created_at for row in found.rows]
    groups = [one for each in found.found.groups for one in (each.oldest, each.newest)]
    return [found.at, *groups, *(each.placed_at for each in found.found.holds)]  # legal holds


def _ids(found: SubjectPage | SubjectHoldings) -> list[bytes | None]:
    if isinstance(found, SubjectPage):
        rows = [one for row in found.rows for one in (row.id, row.agent_id, row.project_id)]
        return [*rows, *(one for row in found.rows for one in row.goes_with), found.next]
    groups = [one for each in found.found.groups for one in (each.agent_id, each.project_id)]
    return [*groups, *(each.peer_id for each in found.found.copies)]
