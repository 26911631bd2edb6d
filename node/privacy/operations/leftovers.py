"""Where data under a user's id is or may be left after their erasure, and what removes it.

An erasure covers one agent or one project, and its receipts speak only of that. Whether it is
*complete* is therefore a separate check: this node searches its tables, and asks the members of the
project to search theirs. Former members cannot be asked, so each is named. The result is not
stored, so it always describes the present.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from erasure import requests, users
from erasure.erasure_context import State, reached
from erasure.issue import FINAL
from erasure.offline.schema import RecipientStatus
from erasure.progress import are_confirmed
from erasure.requests import ErasureStatus, Leftover, LeftoverCause
from erasure.user_holdings import UserHolder, UserHoldings, read_holdings
from gossip.drivers.deletions.officer_exchange import NotAnswered
from node.access.tokens import Permission
from node.api.operation import Call, project_label
from node.privacy.members import ask_holdings
from node.privacy.operations.names import agent_name, former_names, key_holder_names, node_names
from node.services import Services
from storage.model import NodeId, ProjectId
from storage.rows.deletion import erasures, user_scopes
from storage.rows.mesh import former_members
from storage.rows.mesh.former_members import FormerMember
from storage.user_scope import UserScope

EVERY_AGENT: Final = "all agents"
"""A choice of the erasure form."""


async def with_leftovers(
    call: Call,
    shown: ErasureStatus,
    begun: Sequence[ErasureStatus],
    scopes: Sequence[UserScope],
    *,
    for_whole_node: bool,
) -> ErasureStatus:
    """`shown` with `complete` and `leftovers`, for the erasures of one request and their scopes.

    `for_whole_node`: the request was meant for all agents, so it concerns all of their projects.
    """
    check = _Check(call, begun, scopes)
    leftovers = []
    for of_user in {each.digest: each for each in scopes}.values():  # a request can name several
        leftovers += await check.search(of_user, for_whole_node=for_whole_node)
    leftovers += check.unfinished()
    confirmed = are_confirmed(each.confirmed for each in begun)
    known_first = sorted(dict.fromkeys(leftovers), key=lambda each: not each.known)
    complete = None if confirmed is None else not leftovers  # each missing receipt is among them
    return replace(shown, complete=complete, leftovers=tuple(known_first))


class _Check:
    """Finds the leftovers of one request, and words them for its caller."""

    def __init__(
        self, call: Call, begun: Sequence[ErasureStatus], scopes: Sequence[UserScope]
    ) -> None:
        self._call = call
        self._services = call.services
        self._own = call.services.local.node_id
        self._names = node_names(call.services)
        self._scopes = scopes
        self._is_dry_run = any(each.plan for each in begun)
        recipients = [one for each in begun for one in each.recipients]
        self._expelled = {one for one, status in recipients if status == RecipientStatus.EXPELLED}
        self._unconfirmed = {one for one, status in recipients if status not in FINAL}
        self._online = {self._own}
        if any(each.erasure_id and not reached(each.state, State.CERTIFIED) for each in begun):
            self._unconfirmed.add(self._own)

    def unfinished(self) -> Iterator[Leftover]:
        """The nodes that have not finished their part; `search` finds out which are online."""
        for node_id in sorted(self._unconfirmed):
            name = self._name(node_id)
            if node_id in self._online:
                text = f"The node {name} is still erasing the data."
                yield Leftover("running", text, "Check the erasure again in a moment.", node_id)
            else:
                text = f"The node {name} has not confirmed the erasure yet."
                remedy = (
                    "Once it is online, it deletes what this erasure covers by itself; then check "
                    "the erasure again."
                )
                yield Leftover("unconfirmed", text, remedy, node_id)

    async def search(self, user: UserScope, *, for_whole_node: bool) -> list[Leftover]:
        """What this node and the members have under a user's id, or do not rule out."""
        services = self._services
        owner_id = _seen_owner(self._call, user)
        projects = await self._projects()
        every_project = services.access.current.projects
        former = await services.db.read(former_members.unwiped, every_project.values(), self._own)
        found: list[Leftover] = []
        if owner_id is None and (for_whole_node or not projects):
            projects = {*every_project}
        elif not projects and (former or _members(services, {*every_project})):
            found.append(_OUTSIDE_OF_TOKEN)
        members = _members(services, projects)
        answers = await ask_holdings(services.mesh, members, user.digest, owner_id)
        spooled = await services.store_waiting()
        here = await services.db.read(read_holdings, user.digest, spooled, owner_id=owner_id)
        for node_id, answer in {self._own: here, **answers}.items():
            is_outdated = node_id in services.mesh.links.outdated
            if isinstance(answer, UserHoldings):
                self._online.add(node_id)
            if not isinstance(answer, NotAnswered):
                found += self._of_answer(node_id, answer, user, is_limited=owner_id is not None)
            elif is_outdated or not self._erases_on_return(node_id, projects):
                found.append(self._unanswered(node_id, answer))
        for each in former:
            if each.project.project_id in projects or each.node_id in self._expelled:
                found.append(await self._revoked(each))
        return found

    def _erases_on_return(self, node_id: NodeId, projects: set[ProjectId]) -> bool:
        """Whether the erasures that wait for a node cover its agents, and not only its copies."""
        erased = {each.owner.id for each in self._scopes}
        shared = {each for each in projects if node_id in self._services.mesh.members.of(each)}
        return node_id in self._unconfirmed and shared <= erased

    async def _projects(self) -> set[ProjectId]:
        read = self._services.db.read
        return {one for each in self._scopes for one in await read(user_scopes.projects, each)}

    def _of_answer(
        self, node_id: NodeId, answer: UserHoldings, user: UserScope, *, is_limited: bool
    ) -> Iterator[Leftover]:
        is_still_to_erase = self._is_dry_run or node_id in self._unconfirmed
        owners = {each.owner.id for each in self._scopes if each.digest == user.digest}
        for holder in answer.holders:
            will_be_erased = is_still_to_erase and _is_covered(holder, owners)
            if holder.is_held or not will_be_erased:
                yield self._stored(node_id, holder)
        if answer.has_orphan_turns:
            yield self._orphan_turns(node_id)
        if answer.has_unseen_users and is_limited:
            yield _OUTSIDE_OF_TOKEN
        elif answer.has_unseen_users:
            name = self._name(node_id)
            text = (
                f"The node {name} also has users outside the projects that it shares with this "
                "node, and does not tell whether this user is one of them."
            )
            check = (
                f"This node can check that only if the operator of {name} lists it in "
                "`erasure.officer_nodes`."
            )
            by_call = f"{_on_its_node(name)} {check}"
            in_page = f"{_in_page(name, EVERY_AGENT)} {check}"
            yield Leftover("unseen", text, by_call, node_id, page_remedy=in_page)

    def _stored(self, node_id: NodeId, holder: UserHolder) -> Leftover:
        name = self._name(node_id)
        where = "this node" if node_id == self._own else f"the node {name}"
        project = project_label(self._services, holder.project_id)
        if holder.agent_id is None:
            agent = None
            text = f"A token for this user is recorded on {where}."
        else:
            agent = holder.agent_name or agent_name(self._services, holder.agent_id)
            text = f"The agent {agent} has data for this user on {where}."
        remedy, in_page = self._removal(node_id, agent, holder.project_id)
        if holder.is_held:
            text += " A legal hold keeps some of it."
            remedy = (
                f"Once its ground has ended, release the hold (`mnemesh hold list` on {where})."
            )
            in_page = f"Once its ground has ended, release the hold under “Holds” on {where}."
        cause: LeftoverCause = "held" if holder.is_held else "stored"
        return Leftover(cause, text, remedy, node_id, agent, project, page_remedy=in_page)

    def _orphan_turns(self, node_id: NodeId) -> Leftover:
        name = self._name(node_id)
        text = f"On the node {name}, turns of this user wait for an unknown or retired agent."
        remedy = (
            f"Create that agent on {name} and erase the user for it, or delete the user's files "
            "from `memory/spool` in that node's workspace."
        )
        return Leftover("stored", text, remedy, node_id)

    def _removal(
        self, node_id: NodeId, agent: str | None, project_id: ProjectId | None
    ) -> tuple[str, str]:
        """How to erase the user for an agent, or better for its project: by call, and by page."""
        project = self._services.access.current.projects.get(project_id or b"")
        if project is not None:
            holders = key_holder_names(self._services, project)
            is_here = self._name(self._own) in holders
            place = "this node" if is_here else " or ".join(holders) or "a holder of its key"
            name = project.name
            command = f"mnemesh erase user ID --project {shlex.quote(name)}"
            by_call = f"On {place}, call `erase_user` of the project {name}, or run `{command}`."
            return by_call, _in_page(place, f"all agents in {name}")
        place = "this node" if node_id == self._own else self._name(node_id)
        if agent is None:
            by_call = f"On {place}, run `mnemesh erase user ID --all-agents`."
            return by_call, _in_page(place, EVERY_AGENT)
        command = f"mnemesh erase user ID --agent {shlex.quote(agent)}"
        by_call = f"On {place}, call `erase_user` of the agent {agent}, or run `{command}`."
        return by_call, _in_page(place, f"the agent {agent}")

    def _unanswered(self, node_id: NodeId, error: NotAnswered) -> Leftover:
        name = self._name(node_id)
        if node_id in self._services.mesh.links.outdated:
            text = f"The node {name} may have data for this user: it runs another version."
            remedy = "Upgrade both nodes to the same version, and check the erasure again."
            return Leftover("outdated", text, remedy, node_id)
        text = f"The node {name} may have data for this user: {error}."
        remedy = "Check the erasure again when that node is online."
        return Leftover("unanswered", text, remedy, node_id)

    async def _revoked(self, former: FormerMember) -> Leftover:
        project, node_id = former
        name = (await former_names(self._services, project))[node_id]
        label = f"{name} ({node_id.hex()[:8]})" if name else node_id.hex()
        text = (
            f"The node {label} was revoked from the project {project.name}, so it cannot be asked, "
            "and may have data for this user."
        )
        command = f"mnemesh project wiped {shlex.quote(project.name)} {node_id.hex()}"
        remedy = (
            "If that node still runs, erase the user there with `mnemesh erase user ID "
            f"--all-agents`. Once its data is destroyed, with its backups, run `{command}` here."
        )
        return Leftover("revoked", text, remedy, node_id, project=project.name, former_name=name)

    def _name(self, node_id: NodeId) -> str:
        return self._names.get(node_id.hex(), node_id.hex()[:8])


_OUTSIDE_OF_TOKEN = Leftover(
    "unseen",
    "Agents that this token may not check can have data for the same user.",
    "Repeat the erasure with the token of an admin or officer of the whole node.",
)


def _seen_owner(call: Call, user: UserScope) -> bytes | None:
    """The agent or project about which the caller may learn; None for all."""
    if call.credential.permissions.isdisjoint((Permission.ERASE, Permission.AUDIT)):
        return user.owner.id
    bound = call.credential.bound
    return None if bound is None else bound.id


def _members(services: Services, project_ids: set[ProjectId]) -> list[NodeId]:
    return sorted({one for each in project_ids for one in services.mesh.members.of(each)})


def _is_covered(holder: UserHolder, owners: set[bytes]) -> bool:
    """Whether an erasure for one of the owners removes it. Each revokes a token for all agents."""
    is_of_node = holder.agent_id is None and holder.project_id is None
    return is_of_node or not owners.isdisjoint((holder.agent_id, holder.project_id))


def _in_page(place: str, choice: str) -> str:
    return (
        f"In the page of {place}, click “Erase this user”, and choose “{choice}” under “Erase for”."
    )


def _on_its_node(name: str) -> str:
    return f"To erase for all of its agents, run `mnemesh erase user ID --all-agents` on {name}."


async def checked_again(call: Call, shown: ErasureStatus, ids: Sequence[str]) -> ErasureStatus:
    """`with_leftovers` for the erasures of a request, by their ids, if it has erased a user.

    It is `shown` as it is on a peer, which does not know who has confirmed.
    """
    context = call.services.erasure
    scopes = await context.db.read(users.erased_users, context.node, ids)
    if not scopes or shown.confirmed is None:
        return shown
    statuses = [await requests.status(context, each) for each in ids]
    row = await context.db.read(erasures.get, ids[0])
    for_whole_node = row is not None and "group" in row.config
    return await with_leftovers(call, shown, statuses, scopes, for_whole_node=for_whole_node)
