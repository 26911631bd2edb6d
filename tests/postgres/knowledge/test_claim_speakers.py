"""The user's word replaces the assistant's, but not the other way round."""

from __future__ import annotations

import pytest

from tests.support.chat_server import ChatServer, chat
from tests.support.memory_calls import post
from tests.support.model_claims import current_claims, fact, proposals, store, tell, tick, turn_on
from tests.support.services import Edge, edge

__all__ = ["chat", "edge"]

pytestmark = pytest.mark.slow

ACME = fact("work at Acme", "employer", "The user works at Acme.")
GLOBEX = fact("work at Globex", "employer", "The user works at Globex.")
ASSISTANT_SAYS_ACME = ["Check my file.", "You work at Acme."]


@pytest.mark.parametrize(
    "dated", [{}, {"quote": "work at Globex since May 2025", "date": "2025-05-01"}]
)
async def test_the_user_corrects_the_assistant(
    edge: Edge, chat: ChatServer, dated: dict[str, str]
) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, ASSISTANT_SAYS_ACME, ACME)
    assert await current_claims(edge) == [ACME["value"]]
    await tell(edge, chat, "I work at Globex since May 2025.", GLOBEX | dated)
    assert await current_claims(edge) == [GLOBEX["value"]]


async def test_a_correction_in_the_same_request_prevails(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, [*ASSISTANT_SAYS_ACME, "No, I work at Globex."], GLOBEX, ACME)
    assert await current_claims(edge) == [GLOBEX["value"]]


async def test_the_assistant_neither_repeats_nor_replaces_what_the_user_said(
    edge: Edge, chat: ChatServer
) -> None:
    await turn_on(edge, chat, profiles=True)
    says_globex = ["Who employs me?", "You work at Globex."]
    await tell(edge, chat, says_globex, GLOBEX)
    await tell(edge, chat, "I do work at Globex.", GLOBEX)
    await tell(edge, chat, says_globex, GLOBEX)
    await tell(edge, chat, ASSISTANT_SAYS_ACME, ACME)
    assert await current_claims(edge) == [GLOBEX["value"]]


@pytest.mark.parametrize(("reply", "current"), [("Yes, I do.", ACME), ("No.", GLOBEX)])
async def test_what_the_user_confirms_is_their_own_word(
    edge: Edge, chat: ChatServer, reply: str, current: dict[str, str]
) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, "I work at Globex.", GLOBEX)
    await tell(edge, chat, ["Update my file.", "Do you work at Acme?", reply], ACME)
    assert await current_claims(edge) == [current["value"]]


async def test_a_turn_corrects_a_note(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat, profiles=True)
    await store(edge, "I work at Acme.", user_id="ann")
    chat.script.append({"claims": [ACME]})
    await tick(edge)
    await tell(edge, chat, "These days I work at Globex.", GLOBEX)
    assert await current_claims(edge) == [GLOBEX["value"]]


async def test_other_metadata_keeps_values_apart(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, ASSISTANT_SAYS_ACME, ACME, metadata={"shop": "north"})
    await tell(edge, chat, "I work at Globex.", GLOBEX, metadata={"shop": "south"})
    assert await current_claims(edge) == [ACME["value"], GLOBEX["value"]]


async def test_restoring_the_assistants_value_ends_the_users(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, ASSISTANT_SAYS_ACME, ACME)
    (first,) = await proposals(edge, "applied", user_id="ann")
    await tell(edge, chat, "I work at Globex.", GLOBEX)
    payload = {"attribute": first["result"]["attributeId"]}
    await post(
        edge,
        "ontology/operations/apply",
        operation="restore_claim_version",
        payload=payload,
        user_id="ann",
    )
    assert await current_claims(edge) == [ACME["value"]]
