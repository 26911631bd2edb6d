"""The context and the result of one MCP tool call inside the node."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime, tzinfo
from typing import Any, Final

import msgspec

from node.access.authority import Authority, Credential
from node.access.refusals import AccessDenied
from node.access.tokens import Permission
from node.admin.operations.status import status
from node.api.inputs import int_if_integral, parse
from node.api.operation import Call, Operation
from node.memory.writing.scrubbing import place_of
from node.services import Services
from node.validation import not_allowed
from storage.errors import InvalidInput
from storage.filters import REPOSITORY
from storage.model import AgentProfile, short_id
from storage.users import check_user_id

DAY_S: Final = 86_400


class ToolAnswer(msgspec.Struct, frozen=True):
    """The result of a tool, as structured fields and as readable text."""

    fields: Mapping[str, Any]
    text: str
    failed: bool = False

    def scrubbed_if(self, is_scrubbed: bool) -> ToolAnswer:
        """The answer, which tells the model if something was removed from what it wrote."""
        if not is_scrubbed:
            return self
        text = f"{self.text}\ncredentials or private text were removed"
        return ToolAnswer({**self.fields, "scrubbed": True}, text)


class ToolCall(msgspec.Struct, frozen=True):
    """One tool call: the caller's credential, and the agent named in the URL, if any."""

    services: Services
    authority: Authority
    credential: Credential
    agent: str | None
    size: int
    """Bytes of the request."""
    user_id: str | None = None
    """The end user named in the URL, or with `any_user` by the model."""
    repository: str | None = None
    """The code repository in which the caller works."""
    now: datetime | None = None
    """The caller's time, if it has stated one."""
    any_user: bool = False
    """Whether the operator lets the model name the user."""
    is_general: bool = False
    """Whether the operator has marked all that the model stores as general."""

    @property
    def zone(self) -> tzinfo | None:
        """The zone in which the caller reads dates; None stands for UTC."""
        return None if self.now is None else self.now.tzinfo

    @property
    def may_read(self) -> bool:
        """Whether the caller may read memories, and can thus use short ids."""
        return Permission.RECALL in self.credential.permissions

    def shown_id(self, memory_id: str) -> str:
        """The id of a memory on this node, as the text of an answer has it."""
        return short_id(memory_id) if self.may_read else memory_id

    def for_user(self, user_id: object) -> ToolCall:
        """The call for the user that a model names. Raises InvalidInput, AccessDenied."""
        if user_id is None:
            return self
        if not isinstance(user_id, str):
            raise InvalidInput("user_id must be a string")
        bound = self.user_id or self.credential.user_id
        if bound not in (None, check_user_id(user_id)):
            raise AccessDenied("this server is bound to one user; leave out user_id")
        if bound is None and not self.any_user:
            raise AccessDenied(
                "a tool call cannot choose the user. The operator sets it with `mnemesh mcp --user "
                "ID` or `/mcp?user=ID`, or leaves it to the model with `--any-user` or "
                "`/mcp?any_user=true`"
            )
        return msgspec.structs.replace(self, user_id=user_id)

    async def run(self, operation: Operation[Any, Any], given: Mapping[str, Any]) -> Any:
        """Run an operation with these input fields as the caller; returns its result."""
        call = self._call(operation)
        call.admit(size=self.size)
        if operation is not status:  # it describes the node, whoever the user is
            call = call.for_user(self.user_id)
        named: dict[str, Any] = {}
        if "agent_id" in operation.input_type.__dataclass_fields__:
            self._check_agent()
            call.agent(self.agent)  # raises for an erased agent, instead of an empty result
            named = {} if self.agent is None else {"agent_id": self.agent}
        fields = operation.input_type.__dataclass_fields__
        if self.now is not None and "now" in fields and not _names_a_moment(given):
            named["now"] = self.now
        if "short_ids" in fields:
            named["short_ids"] = True
        if self.repository is not None:
            here = {"repository": self.repository, "include_unassigned": True}
            named |= {name: value for name, value in here.items() if name in fields}
        return await call.run(parse(operation.input_type, {**given, **named}, zone=self.zone))

    def caller(self, operation: Operation[Any, Any]) -> AgentProfile:
        """The agent as which the call runs an operation. Raises as `Call.agent`."""
        return self._call(operation).for_user(self.user_id).agent(self.agent)

    def admitted(self, operation: Operation[Any, Any]) -> AgentProfile:
        """As `caller`, after the checks of a call, but without counting as one."""
        self._call(operation).admit(calls=0)
        self._check_agent()
        return self.caller(operation)

    def _call(self, operation: Operation[Any, Any]) -> Call:
        return Call(
            self.services, self.authority, self.credential, operation, is_general=self.is_general
        )

    @property
    def remedy_for_missing_user(self) -> str:
        """In place of the text of UserRequired, whose advice a model cannot follow."""
        if self.any_user:
            return "this agent serves users, so nothing was stored; add user_id"
        return (
            "this agent serves users, and this connection has none, so nothing was stored. The "
            "operator must set one with `mnemesh mcp --user ID` or `/mcp?user=ID`, or allow "
            "memories without a user with `--general` or `/mcp?general=true`"
        )

    async def scrub(
        self, operation: Operation[Any, Any], given: dict[str, Any], *names: str
    ) -> bool:
        """Scrub these arguments of an operation in place; returns whether something was removed."""
        written = {name: given[name] for name in names if name in given}
        if not written:
            return False
        scrubbed = await self.services.scrubbing.fields(place_of(self.admitted(operation)), written)
        given |= scrubbed
        return bool(scrubbed != written)

    def in_repository(self, given: Mapping[str, Any]) -> dict[str, Any]:
        """The input of a write, with the caller's repository in its metadata."""
        metadata = given.get("metadata") or {}
        if self.repository is None or not isinstance(metadata, dict):
            return dict(given)
        return {**given, "metadata": {REPOSITORY: self.repository} | metadata}

    def _check_agent(self) -> None:
        """Raises InvalidInput when neither the URL nor the credential names an agent."""
        bound = self.credential.bound  # the agent or project that it is restricted to
        has_agent = self.agent is not None or (bound is not None and bound.agent_id is not None)
        if not has_agent and not self.credential.is_admin:
            raise InvalidInput(
                "no agent specified: add ?agent=NAME to the URL, or use an agent-scoped token"
            )


def _names_a_moment(given: Mapping[str, Any]) -> bool:
    """Whether an input says from when "yesterday" counts."""
    filters = given.get("filters")
    return "now" in given or (isinstance(filters, dict) and "as_of" in filters)


def with_ttl_seconds(given: Mapping[str, Any]) -> dict[str, Any]:
    """The arguments with a tool's `ttl_days` converted to the field of its operation."""
    fields = dict(given)
    days = int_if_integral(fields.pop("ttl_days", None))
    if days is None:
        return fields
    if isinstance(days, bool) or not isinstance(days, int) or days < 1:
        raise not_allowed("ttl_days", "a positive integer", days)
    return fields | {"ttl_seconds": days * DAY_S}
