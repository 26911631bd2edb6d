"""The language model sees the current claims that it may see, and builds on them."""

from __future__ import annotations

import pytest

from node.knowledge.model.known_claims import MAX_KNOWN_BYTES
from node.privacy.restriction import restrict
from tests.support.chat_server import ChatServer, Choice, chat
from tests.support.knowledge_calls import apply
from tests.support.memory_calls import post
from tests.support.model_claims import (
    current_claims,
    fact,
    proposals,
    raw,
    store,
    tell,
    tick,
    turn_on,
)
from tests.support.services import Edge, edge

__all__ = ["chat", "edge"]

pytestmark = pytest.mark.slow

DOSE = fact("I take 5 mg of ramipril", "medication", "The user takes 5 mg of ramipril.")
OTHER_DRUG = fact("I take 40 mg of statin", "medication", "The user takes 40 mg of statin.")


def known(chat: ChatServer) -> list[str]:
    """The known claims in the last request, without their labels and days."""
    lines = chat.prompts[-1].split("\n")
    return [each.partition(" ")[2].rpartition(" | ")[0] for each in lines if each.startswith("[K")]


@pytest.mark.parametrize(
    "slot", [{}, {"key": "dose", "replaces": "K1"}, {"values": "many", "replaces": "[k1]"}]
)
async def test_a_new_dose_ends_only_the_old_one(
    edge: Edge, chat: ChatServer, slot: dict[str, str]
) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, DOSE["quote"], DOSE)
    await tell(edge, chat, OTHER_DRUG["quote"], OTHER_DRUG)
    ten = fact("ramipril went to 10", "medication", "The user takes 10 mg of ramipril.") | slot
    twenty = ten | {"quote": "make that 20", "value": "The user takes 20 mg of ramipril."}
    await tell(edge, chat, [ten["quote"], "Noted.", twenty["quote"]], ten, twenty)
    assert known(chat)[0] == f"The user | personal | medication | {DOSE['value']}"
    assert await current_claims(edge) == [twenty["value"], OTHER_DRUG["value"]]
    await tell(edge, chat, "Plan my week")
    assert len(known(chat)) == 2


async def test_one_drug_does_not_end_another(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, DOSE["quote"], DOSE)
    await tell(edge, chat, OTHER_DRUG["quote"], OTHER_DRUG | {"replaces": "K1"})
    assert await current_claims(edge) == [OTHER_DRUG["value"], DOSE["value"]]


@pytest.mark.parametrize("text", ["Ines teaches in Ulm", "my sister teaches in Ulm"])
async def test_a_known_person_stays_one_entity(edge: Edge, chat: ChatServer, text: str) -> None:
    await turn_on(edge, chat, profiles=True)
    sister = fact(
        "Ines Roth is my sister", "relation", "Ines Roth is the user's sister.", entity="Ines Roth"
    )
    await tell(edge, chat, sister["quote"], sister)
    job = fact(text, "job", "Ines Roth teaches in Ulm.", entity="Ines Roth")
    await tell(edge, chat, text, job)
    assert await current_claims(edge) == [sister["value"], job["value"]]
    assert await edge.world.value("SELECT count(*) FROM entities") == 1


@pytest.mark.parametrize(
    ("text", "borrows"), [("they upped it to 10", True), ("ramipril is at 10", False)]
)
async def test_a_value_is_forgotten_with_the_claim_that_lent_it_a_word(
    edge: Edge, chat: ChatServer, text: str, borrows: bool
) -> None:
    await turn_on(edge, chat, profiles=True)
    (first,) = await tell(edge, chat, DOSE["quote"], DOSE)
    new = fact(text, "medication", "The user takes 10 mg of ramipril.")
    (second,) = await tell(edge, chat, text, new)
    entries = (await edge.get("/api/profile", params={"user_id": "ann"})).json()["entries"]
    sources = {x["content"]: x["source_id"] for x in entries if x["kind"] == "claim"}
    assert sources == {new["value"]: second}
    await post(edge, "memory/forget", id=first, user_id="ann")
    assert await current_claims(edge) == ([] if borrows else [new["value"]])


async def test_claims_that_are_barred_or_belong_elsewhere_are_not_sent(
    edge: Edge, chat: ChatServer
) -> None:
    await turn_on(edge, chat, profiles=True)

    async def secret(name: str, **fields: object) -> str:
        text = f"the secret is {name}"
        source = await store(edge, text, **{"user_id": "ann"} | fields)
        chat.script.append({"claims": [fact(text, name, text)]})
        await tick(edge)
        return source

    await edge.world.agent("other")
    await secret("agent", agent_id="other")
    await secret("neighbour", user_id="bob")
    await secret("general", user_id=None, general=True, who="user")
    await secret("scope", scope="work")
    await secret("metadata", metadata={"shop": "north"})
    await secret("expired", ttl_seconds=600)
    ids = [await secret(name) for name in ("forgotten", "deleted", "archived", "restricted")]
    assert await edge.world.value("SELECT count(*) FROM entity_attributes") == 10
    await post(edge, "memory/forget", id=ids[0], user_id="ann")
    await post(edge, "memory/delete", id=ids[1], user_id="ann")
    await post(edge, "memory/modify", id=ids[2], user_id="ann", visibility="archived")
    await restrict(edge.world.context, [raw(ids[3])], actor="officer")
    await tell(edge, chat, DOSE["quote"], DOSE)
    await tell(edge, chat, "What is the secret?")
    assert known(chat) == [f"The user | personal | medication | {DOSE['value']}"]


async def test_a_claim_that_is_restricted_just_before_the_request_is_not_sent(
    edge: Edge, chat: ChatServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    await turn_on(edge, chat, profiles=True)
    (source,) = await tell(edge, chat, DOSE["quote"], DOSE)
    model = edge.services.workers.model_worker.model
    ask = model.ask

    async def restrict_and_ask(*arguments):
        monkeypatch.setattr(model, "ask", ask)
        await restrict(edge.world.context, [raw(source)], actor="officer")
        return await ask(*arguments)

    monkeypatch.setattr(model, "ask", restrict_and_ask)
    await tell(edge, chat, "Plan my week")
    assert (len(chat.requests), known(chat)) == (2, [])


async def test_of_many_claims_the_relevant_ones_are_sent_first(
    edge: Edge, chat: ChatServer
) -> None:
    slot = {"entity": "Harbour", "aspect": "runtime", "group_key": "live", "claim_key": "database"}
    await apply(edge, ("set_claim_value", slot | {"value": "Postgres"}))
    racks = [
        {
            "entity": "Harbour",
            "aspect": f"hall {n % 5}",
            "claim_key": f"rack_{n}",
            "value": f"Rack {n} is full.",
        }
        for n in range(150)
    ]
    await apply(edge, *(("set_claim_value", each) for each in racks))
    hidden = {"entity": "Harbour", "aspect": "runtime", "claim": "database", "value": "hidden"}
    await store(edge, "hidden", visibility="private", facts={"claims": [hidden], "apply": True})
    await turn_on(edge, chat, apply=True)
    text = "The database of Harbour is SQLite"
    await store(edge, text)
    chat.script.append(
        {"claims": [fact(text, "live.database", "SQLite", entity="Harbour", aspect="runtime")]}
    )
    await tick(edge)
    assert known(chat)[0] == "Harbour | runtime | live.database | Postgres"
    assert MAX_KNOWN_BYTES / 2 < len("".join(known(chat))) <= MAX_KNOWN_BYTES
    assert "hidden" not in chat.prompts[-1]
    rows = await edge.world.rows(
        "SELECT content FROM claims WHERE group_key = 'live' AND status = 'active'"
    )
    assert [content for (content,) in rows] == ["SQLite"]


async def test_the_main_facts_about_the_user_are_sent_whatever_the_text(
    edge: Edge, chat: ChatServer
) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, "I live in Graz", fact("I live in Graz", "city", "lives in Graz"))
    leases = [f"lease {number} is signed" for number in range(200)]
    await tell(edge, chat, leases[0], *(fact(leases[0], x, "lease is signed") for x in leases))
    await tell(edge, chat, "We signed a lease for a townhouse")
    assert len(known(chat)) < len(leases)
    assert "The user | home | city | lives in Graz" in known(chat)


async def test_a_drug_is_recognised_by_its_short_name(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, DOSE["quote"], DOSE)
    new = fact("rami goes up to 10", "medication", "The user's rami goes up to 10.", replaces="K1")
    await tell(edge, chat, new["quote"], new)
    assert await current_claims(edge) == [new["value"]]


async def test_a_claim_that_the_provider_refuses_holds_up_no_later_text(
    edge: Edge, chat: ChatServer
) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, DOSE["quote"], DOSE)
    refusal = Choice({"content": None, "refusal": "I cannot help."})
    chat.script += [lambda: refusal if known(chat) else {"claims": [OTHER_DRUG]}] * 3
    await store(edge, OTHER_DRUG["quote"], user_id="ann")
    for _ in range(3):
        await tick(edge)
    assert OTHER_DRUG["value"] in await current_claims(edge)


@pytest.mark.parametrize(("key", "replaces"), [("childcare_provider", ""), ("pet", "K1")])
async def test_the_model_decides_that_a_key_has_one_value(
    edge: Edge, chat: ChatServer, key: str, replaces: str
) -> None:
    await turn_on(edge, chat, profiles=True)
    old = fact("We have Mimi", key, "The user has Mimi.")
    new = fact("It is Lulu", key, "It is Lulu for the user.", replaces=replaces)
    await tell(edge, chat, old["quote"], old)
    await tell(edge, chat, new["quote"], new)
    assert await current_claims(edge) == [new["value"]]
    assert await proposals(edge) == []
