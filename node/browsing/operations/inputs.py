"""What the inputs of these operations have in common."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Annotated, Final, TypeAlias

from pydantic import Field

from node.api.inputs import (
    DIGITS,
    IncludeGeneral,
    Input,
    Name,
    User,
    converted,
)
from node.api.operation import Call
from node.browsing.budget import DEFAULT_TOKENS, MAX_TOKENS, MIN_TOKENS
from node.browsing.plain_names import with_stored_name
from node.search.operations.recall import HitFilters, resolve_filters
from storage.filters import Filters
from storage.model import AgentProfile, ReadPolicy

Tokens: TypeAlias = Annotated[int, Field(ge=MIN_TOKENS, le=MAX_TOKENS), DIGITS]
Offset: TypeAlias = Annotated[int, converted(Annotated[str, Field(pattern="^[0-9]{1,9}$")], int)]
"""A page cursor: how many entries the earlier pages had."""
INCOMPLETE: Final = "other nodes may have more, which only a recall finds"


@dataclass(slots=True, kw_only=True)
class BrowsingInput(Input):
    """Who looks around, and the budget for the text of the answer."""

    agent_id: Name | None = None
    user_id: User = None
    include_general: IncludeGeneral = True
    repository: Name | None = None
    max_tokens: Tokens = DEFAULT_TOKENS


def lacks_shared(call: Call, agent: AgentProfile) -> bool:
    """Whether colleagues may have shared memories of which this node keeps no copy."""
    reads_colleagues = agent.read_policy is not ReadPolicy.ISOLATED
    return reads_colleagues and call.services.search.lacks_copies(agent.project_id)


async def stored_filters(
    call: Call, agent: AgentProfile, given: HitFilters, repository: str | None
) -> Filters:
    """The filters of a list, with the stored name of a file. Raises as `resolve_filters`."""
    filters = resolve_filters(call, agent, given)
    if repository is not None:
        filters = replace(filters, repository=repository, unassigned=True)
    return await with_stored_name(call.services.index, agent, filters)
