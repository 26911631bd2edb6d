"""Forgets what a user has said in a chat, with all that repeats it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import Input, Name, User
from node.api.operation import Call, operation
from node.api.results import Result
from node.api.route import Route
from node.memory.forget import MAX_IDS, forget_found
from node.memory.operations.deletion import tell_hooks
from node.memory.reads import present_ids
from node.sessions.exchanges import exchange_that_awaits_consent, rest_of_exchanges
from node.sessions.operations.sessions import Key
from node.sessions.store import session_key
from storage.errors import InvalidInput
from storage.model import MemoryId, find_id, id_text
from storage.postgres.pool import Tx
from storage.rows.memory import memories


@dataclass(slots=True, kw_only=True)
class ExchangesInput(Input):
    """The `ids` of a user's memories, as a model has named them.

    `consent_in` names the session in which the user may just have agreed. Its last exchange goes
    too, if the assistant has asked there whether to forget.
    """

    ids: Annotated[list[Name], Field(max_length=MAX_IDS)]
    consent_in: Key | None = None
    agent_id: Name | None = None
    user_id: User = None


class ForgottenExchanges(Result):
    """A legal hold keeps those `held`. The `unknown` ids name no memory of this agent and user."""

    forgotten: list[str]
    held: list[str]
    unknown: list[str]


@operation(
    Permission.FORGET,
    Route("POST", "/api/sessions/forget-exchanges"),
    rate="forget",
    counted=True,
    reach="within",
    idempotent=True,
)
async def forget_exchanges(call: Call, given: ExchangesInput) -> ForgottenExchanges:
    """Forget a user's memories, each message with its repetitions and their replies."""
    agent = call.agent(given.agent_id)
    if agent.user_id is None:
        raise InvalidInput("user_id is required")
    context = call.services.writing
    # A model may make an id up, which must not keep the others from being forgotten.
    named = {text: each for text in given.ids if (each := find_id(text))}
    present = await present_ids(call.services.index, agent, [*named.values()])
    consent_in = None if given.consent_in is None else session_key(agent, given.consent_in)
    own: set[MemoryId] = set()

    async def find(tx: Tx) -> list[MemoryId]:
        rows = [row for row in await memories.by_ids(tx, present) if agent.owns(row)]
        own.update(row.id for row in rows)
        found = [row.id for row in rows] + await rest_of_exchanges(tx, rows, context.now())
        if consent_in is not None:
            found += await exchange_that_awaits_consent(tx, consent_in, context.now())
        return found

    tell_hooks(call, agent)
    done = await forget_found(context, agent, find, actor=call.credential.actor)
    known = {text for text, each in zip(named, present, strict=True) if each in own}
    return ForgottenExchanges(
        [id_text(each) for each in done.gone if each not in done.kept],
        [*map(id_text, done.kept)],
        [text for text in given.ids if text not in known],
    )
