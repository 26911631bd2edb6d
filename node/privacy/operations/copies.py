"""The answer to an access request: a person's data from every node that allows this one.

An answer is a stream, so only its end can say which nodes were read: the last JSON lines do, and
the comment of a ZIP file.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Annotated, Any, ClassVar, Final

import msgspec
import trio
from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import Id, Input, NodeName, SequenceNumber, StorableText
from node.api.operation import Call, operation
from node.api.results import encode
from node.api.route import MAX_IMPORT, NDJSON, ZIP, Reply, Route
from node.memory.operations.exports import ExportLine
from node.privacy import copy_page
from node.privacy.mentions import Mentions
from node.privacy.operations import reach
from node.privacy.operations.collection import Collection
from node.privacy.operations.names import node_names
from node.privacy.operations.reach import MAX_LISTED, MatchesAt, NodeReached
from node.privacy.operations.user_lines import UserRecord
from node.privacy.operations.user_places import find_places
from node.privacy.operations.users import ExportUserInput, coverage_of
from node.privacy.zip_stream import ZipStream
from storage.errors import InvalidInput
from storage.model import NodeId, id_text
from storage.rows.mesh import former_members
from storage.rows.privacy.personal_texts import Entry, Text, TextFilter
from storage.rows.privacy.subject_requests import EXPORT

REVOKED: Final = "it was revoked from the project; see `mnemesh project wiped`"
MAX_NODES: Final = 1_000
MAX_WORDS: Final = 1_000

Stream = AsyncGenerator[bytes]


@dataclass(slots=True, kw_only=True)
class CopyUserInput(ExportUserInput):
    """A user of one agent, of all agents in a `project`, or of `all_agents` on all nodes.

    If an officer names no scope, it is the `default` of `locate_user`. `subject_request` is the
    number of a request in the register, which then records the export and the nodes that it missed.
    """

    subject_request: SequenceNumber = None


@dataclass(slots=True, kw_only=True)
class CopyMatchesInput(Input):
    """Matches of a search: the `memories` and logged questions here, and those `elsewhere`.

    A review shows only the present texts, so the copy has a tag, a field of metadata or an earlier
    text only if that contains one of the searched `words`. `not_searched` are nodes that can have
    more. `subject_request` is as for `copy_user`.
    """

    RULES: ClassVar[Mapping[str, Any]] = {
        "anyOf": [
            {"required": [name], "properties": {name: {"minItems": 1}}}
            for name in ("memories", "elsewhere")
        ]
    }

    memories: Annotated[list[Id], Field(max_length=MAX_LISTED)] = field(default_factory=list)
    elsewhere: Annotated[list[MatchesAt], Field(max_length=MAX_NODES)] = field(default_factory=list)
    not_searched: Annotated[list[NodeName], Field(max_length=MAX_NODES)] = field(
        default_factory=list
    )
    words: Annotated[list[StorableText], Field(max_length=MAX_WORDS)] = field(default_factory=list)
    subject_request: SequenceNumber = None


@operation(
    Permission.ERASE,
    Route("POST", "/api/users/collect", answers=(NDJSON,)),
    rate="admin",
    reach="exact",
    removes_nothing=True,
)
async def collect_user(call: Call, given: CopyUserInput) -> Reply[ExportLine | UserRecord]:
    """Export a user's memories and other records from every node that allows this one.

    The last lines name the nodes that were not read, if there are any, and say why.
    """
    job = await _of_user(call, given)
    return Reply(stream=job.noted(job.user_lines()), media_type=NDJSON)


@operation(
    Permission.ERASE,
    Route("POST", "/api/users/copy", answers=(ZIP,)),
    rate="admin",
    reach="exact",
    removes_nothing=True,
)
async def copy_user(call: Call, given: CopyUserInput) -> Reply[bytes]:
    """A ZIP file for the user, with a printable page and the lines of `collect_user`.

    The file's comment has the number of texts, and then a line for each node that was not read.
    """
    job = await _of_user(call, given)
    return Reply(stream=job.noted(job.archive(job.user_lines)), media_type=ZIP)


@operation(
    Permission.ERASE,
    Route("POST", "/api/subjects/copy", answers=(ZIP,), max_body=MAX_IMPORT),
    rate="admin",
    reach="exact",
    removes_nothing=True,
)
async def copy_matches(call: Call, given: CopyMatchesInput) -> Reply[bytes]:
    """A ZIP file as from `copy_user`, with reviewed matches of `search_subject`."""
    if not (given.memories or given.elsewhere):
        raise InvalidInput("memories or elsewhere is required")
    await reach.check_request(call, given.subject_request)
    owner = call.credential.bound
    listed = {call.services.local.node_id: {*given.memories}}
    listed |= reach.listed_by_node(call, given.elsewhere)
    asked = {node_id: TextFilter(owner=owner, ids=sorted(ids)) for node_id, ids in listed.items()}
    unasked = dict.fromkeys(map(call.member, given.not_searched), reach.NOT_SEARCHED)
    collection = Collection(call, asked, unasked)
    await collection.begin()
    job = _Job(
        call, collection, TextFilter(owner=owner), given.subject_request, Mentions(given.words)
    )
    return Reply(stream=job.noted(job.archive(job.text_lines)), media_type=ZIP)


async def _of_user(call: Call, given: CopyUserInput) -> _Job:
    services = call.services
    own = services.local.node_id
    owner, places = await coverage_of(call, given)
    await reach.check_request(call, given.subject_request)
    text_filter = TextFilter(given.user_id, owner)
    homes = reach.homes_of(call, owner)
    is_own_agent = owner is not None and services.local.keys.has_agent(owner.id)
    known = services.access.current.projects
    projects = [] if is_own_agent else [known[each] for each in reach.projects_of(call, owner)]
    former = await services.db.read(former_members.unwiped, projects, own)
    unasked: dict[NodeId, str | None] = {each.node_id: REVOKED for each in former}
    if places is not None:  # the scope stands for all agents, so it depends on every member
        others = {*reach.members_of(call, None)} - {*homes}
        unasked |= {each: places.unread.get(each) for each in others}
        unasked |= dict.fromkeys(places.partly_read, reach.PARTLY_SEEN)
    collection = Collection(call, dict.fromkeys([own, *homes], text_filter), unasked)
    await collection.begin()
    if collection.failed:  # a member that lets nobody read it still says whether it has the id
        answered = places or await find_places(call, given.user_id, owner)
        collection.leave_out([x for x in collection.failed if answered.has_nothing(x, owner)])
    step_for = text_filter if places is None else TextFilter(given.user_id)
    return _Job(call, collection, step_for, given.subject_request)


class _Job(msgspec.Struct, frozen=True):
    """One export, whose collection has begun."""

    call: Call
    collection: Collection
    text_filter: TextFilter
    request: int | None
    mentions: Mentions | None = None  # for the matches of a search

    async def noted(self, pieces: Stream) -> Stream:
        """The stream without empty pieces. The request learns of missing nodes before it ends."""
        self.call.set_database_caller()  # another task streams the response
        async with aclosing(pieces):
            async for piece in pieces:
                if piece:
                    yield piece
        collection = self.collection
        await reach.note_step(
            self.call,
            self.request,
            EXPORT,
            self.text_filter,
            collection.nodes,
            is_empty=collection.is_empty,
        )

    async def user_lines(self) -> Stream:
        async for lines in self.collection.memory_lines():
            yield lines
        async for lines in self.collection.record_lines():
            yield lines
        yield self._node_lines()

    async def text_lines(self) -> Stream:
        async for texts in self._texts():
            lines = []
            for entry, text, agent in texts:
                fields = msgspec.to_builtins(text) | {"agent": agent, "section": entry.section}
                fields |= {"id": id_text(text.id), "agent_id": id_text(text.agent_id)}
                lines.append(msgspec.json.encode(fields) + b"\n")
            yield b"".join(lines)
        yield self._node_lines()

    async def _texts(self) -> AsyncGenerator[list[tuple[Entry, Text, str]]]:
        async for texts in self.collection.texts():
            if self.mentions is None:
                yield texts
            else:
                yield [(entry, self.mentions.only(text), agent) for entry, text, agent in texts]

    def _node_lines(self) -> bytes:
        lines = b""
        for node in self._missing():
            record = UserRecord("node", _not_read(node), msgspec.json.decode(encode(node)))
            lines += encode(record) + b"\n"
        return lines

    async def archive(self, lines: Callable[[], Stream]) -> Stream:
        archive = ZipStream(self.call.services.local.wall())
        async for piece in archive.member(copy_page.LINES_NAME, lines()):
            yield piece
        async for piece in archive.member(copy_page.PAGE_NAME, self._page()):
            yield piece
        reasons = map(_not_read, self._missing())
        yield archive.end("\n".join([f"{self.collection.read_count} texts", *reasons]))

    async def _page(self) -> Stream:
        collection = self.collection
        user_id = self.text_filter.user_id
        now = self.call.services.local.wall()
        missing_at_first = [each.name for each in self._missing()]
        yield copy_page.beginning(user_id, now, collection.sections, missing_at_first).encode()
        writer = copy_page.TextWriter(user_id)
        async for texts in self._texts():
            yield (await trio.to_thread.run_sync(writer.write, texts)).encode(errors="replace")
        names = {bytes.fromhex(key): name for key, name in node_names(self.call.services).items()}
        places = [
            copy_page.Place(names.get(each.node_id, each.node_id.hex()[:8]), each.descriptions)
            for each in collection.sources
        ]
        missing_since = [each.name for each in self._missing() if each.name not in missing_at_first]
        yield copy_page.ending(places, names, missing_since).encode()

    def _missing(self) -> list[NodeReached]:
        return [each for each in self.collection.nodes if not each.reached]


def _not_read(node: NodeReached) -> str:
    extent = "only partly read" if node.why == reach.PARTLY_SEEN else "not read"
    return f"The node {node.name} was {extent}, because {node.why}."
