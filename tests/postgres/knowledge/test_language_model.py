"""The language model on a scripted server: what it is sent, and what is kept of its answers."""

from __future__ import annotations

import base64
import json
import socket
from typing import Any, Final

import pytest

from erasure import driver
from node.knowledge.model.extraction import EXTRACT
from node.knowledge.model.gateway import SourceChanged
from node.knowledge.model.passages import MAX_CHARACTERS
from node.memory.forget import forget
from node.privacy.restriction import lift, restrict
from storage.health import TaskKind
from tests.support.chat_server import TOKENS, ChatServer, Status, chat
from tests.support.commands import done
from tests.support.knowledge_calls import apply, read
from tests.support.memory_calls import post
from tests.support.model_claims import EMPLOYER, WORKS, proposals, raw, store, tick, turn_on
from tests.support.services import Edge, edge, served

__all__ = ["chat", "edge", "served"]

pytestmark = pytest.mark.slow

TODAY: Final = "2026-08-01 Saturday"
REPORTS: Final = "She reports to Jon Beck, and I doubt that he will stay."
MANAGER: Final = EMPLOYER | {
    "quote": "She reports to Jon Beck",
    "key": "manager",
    "value": "Mira Holt reports to Jon Beck",
    "date": "2019-05-05",
}


async def texts(edge: Edge, kind: str) -> list[str]:
    rows = await edge.world.rows(f"SELECT content FROM live_rows WHERE type = '{kind}' ORDER BY 1")
    return [row[0] for row in rows]


async def test_only_facts_that_the_texts_support_are_proposed(edge: Edge, chat: ChatServer) -> None:
    await store(edge, "Stored before the model was configured.")
    await turn_on(edge, chat)
    first, second = await store(edge, WORKS), await store(edge, REPORTS, who="Ada")
    link = {"quote": WORKS, "source": "Mira Holt", "type": "works_at", "target": "Acme"}
    doubt = {"quote": "I doubt that he will stay", "entity": "Jon Beck", "predicate": "questions"}
    answer = {
        "entities": [{"quote": WORKS, "name": "Acme", "type": "organization"}, "junk"],
        "claims": [
            EMPLOYER,
            MANAGER,
            EMPLOYER | {"quote": "Mira Holt owns a sailing boat"},
            EMPLOYER | {"entity": "Nora Lind"},
            EMPLOYER | {"key": "pet", "value": "Mira Holt keeps three parrots"},
        ],
        "links": [link, link | {"target": "Globex"}],
        "assertions": [doubt | {"content": "Ada doubts that Jon Beck will stay"}],
    }
    chat.script.append(f"Here you are:\n```json\n{json.dumps(answer)}\n```")
    await tick(edge)
    assert chat.prompts == [f"[1] {TODAY}: {WORKS}\n[2] {TODAY} Ada: {REPORTS}"]
    made = await proposals(edge)
    assert [(each["operation"], each["sourceId"]) for each in made] == [
        ("create_entity", first),
        ("create_entity", second),
        ("create_link", first),
        ("set_claim_value", first),
        ("add_claim_value", second),
        ("create_assertion", second),
    ]
    assert made[3]["evidence"] == [{"quote": WORKS[:-1]}]
    assert made[3]["payload"]["created_at"].startswith("2024-03-01")
    assert made[4]["payload"]["created_at"].startswith("2026-08-01")
    assert "holds_from" not in made[4]["payload"]
    assert (await read(edge, "stats"))["entityCount"] == 0

    for each in made:
        await post(edge, f"ontology/proposals/{each['id']}/apply")
    assert await texts(edge, "semantic") == [MANAGER["value"], EMPLOYER["value"]]
    await post(edge, "memory/forget", id=first)  # the second claim took its name from this text
    assert await texts(edge, "semantic") == []
    await tick(edge)
    assert chat.prompts[1:] == [f"[1] {TODAY} Ada: {REPORTS}"]


async def test_what_must_not_leave_the_node_is_never_sent(edge: Edge, chat: ChatServer) -> None:
    await edge.world.agent("bob")
    await turn_on(edge, chat, agents=["default"])
    await store(edge, "hidden: private", visibility="private")
    await store(edge, "hidden: another agent's", agent_id="bob")
    await store(edge, "hidden: expires", ttl_seconds=60)
    later = [await store(edge, f"hidden: withdrawn {number}") for number in range(4)]
    await store(edge, "Open <private>hidden: tagged</private> text")
    await store(edge, "hidden: a user's", user_id="u1")
    edge.configure(language_model=chat.settings(agents=["default"], daily_tokens=4096))
    await edge.world.change("INSERT INTO model_usage VALUES ('2026-08-01', 4000)")
    await tick(edge, 1)  # queues them, but has no budget left
    await post(edge, "memory/forget", id=later[0])
    await post(edge, "memory/delete", id=later[1])
    await post(edge, "memory/modify", id=later[2], visibility="private")
    await restrict(edge.world.context, [raw(later[3])], actor="officer")
    await tick(edge, 86_400)
    assert len(chat.prompts) == 1
    assert "Open" in chat.prompts[0]
    assert "hidden" not in chat.prompts[0]
    found = await post(edge, "ontology/extract", source=later[2], use_model=True)
    assert (found["textCount"], found["modelTextCount"], len(chat.requests)) == (1, 0, 1)


async def test_each_user_gets_a_request_and_a_graph(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat, private=True, apply=True)
    await store(edge, WORKS, user_id="u1")
    await store(edge, "I live in Graz.", user_id="u2")
    home = {"quote": "I live in Graz", "entity": "The user", "value": "The user lives in Graz"}
    chat.script += [{"claims": [EMPLOYER]}, {"claims": [EMPLOYER, home | {"key": "home"}]}]
    await tick(edge)
    assert [("Acme" in each, "Graz" in each, "u2" in each) for each in chat.prompts] == [
        (True, False, False),
        (False, True, False),
    ]
    rows = await edge.world.rows(
        "SELECT user_id, content, visibility FROM memories WHERE type = 'semantic' ORDER BY 1"
    )
    assert [tuple(row) for row in rows] == [
        ("u1", EMPLOYER["value"], "private"),
        ("u2", home["value"], "private"),
    ]


async def test_a_text_that_is_forgotten_around_a_request_leaves_nothing(
    edge: Edge, chat: ChatServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    await turn_on(edge, chat)
    model, context = edge.services.workers.model_worker.model, edge.world.context
    (memory,) = await model.read([raw(await store(edge, WORKS))])
    ask = model.ask

    async def ask_and_forget(*arguments: Any) -> Any:
        answer = await ask(*arguments)
        await forget(context, context.agents.resolve("default"), [memory.id])
        return answer

    monkeypatch.setattr(model, "ask", ask_and_forget)
    chat.script.append({"claims": [EMPLOYER]})
    await tick(edge)
    assert await edge.world.value("SELECT count(*) FROM ontology_proposals") == 0
    with pytest.raises(SourceChanged):
        await ask(EXTRACT, [WORKS], [memory])
    assert len(chat.requests) == 1


async def test_a_user_who_is_being_erased_is_not_sent(
    edge: Edge, chat: ChatServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    await turn_on(edge, chat, private=True)
    model = edge.services.workers.model_worker.model
    ids = [raw(await store(edge, WORKS, user_id=user)) for user in ("u1", "u2")]
    monkeypatch.setattr("node.privacy.operations.waiting.WAIT_S", 0.0)
    await post(edge, "erasures/user", user_id="u1", wait=False)  # nothing drives it yet
    assert [each.user_id for each in await model.read(ids)] == ["u2"]


async def test_an_outage_a_429_and_bad_json_lose_nothing(edge: Edge, chat: ChatServer) -> None:
    with socket.socket() as closed:  # bound but not listening
        closed.bind(("127.0.0.1", 0))
        await turn_on(edge, chat, base_url=f"http://127.0.0.1:{closed.getsockname()[1]}/v1")
        await store(edge, WORKS)
        for _ in range(4):
            await tick(edge)
    failing = edge.world.node.health.failing(TaskKind.WORKER)
    assert failing["language model"].cause == "the language model could not be reached"
    edge.configure(language_model=chat.settings())
    await edge.world.restart()
    chat.script += [
        Status(429, retry_after=900),
        Status(500),
        '{"claims": [',
        {"claims": [EMPLOYER]},
    ]
    await tick(edge)
    await tick(edge, 899)
    assert len(chat.requests) == 1
    for _ in range(3):
        await tick(edge)
    assert (
        await edge.world.value("SELECT payload->>'value' FROM ontology_proposals")
        == (EMPLOYER["value"])
    )
    assert edge.world.node.health.failing(TaskKind.WORKER) == {}


async def test_after_three_bad_answers_the_rules_read_the_text(
    edge: Edge, chat: ChatServer
) -> None:
    await turn_on(edge, chat)
    await store(edge, "Atlas uses Redis.")
    chat.script += ["no", "[]", {"other": 1}]
    for _ in range(4):
        await tick(edge)
    assert [(each["operation"], each["createdBy"]) for each in await proposals(edge)] == [
        ("create_link", "rules")
    ]
    state = (await edge.get("/api/pipeline")).json()
    assert [each["error"] for each in state["dead"]] == ["model_bad_answer"]
    assert state["language_model"]["tokensToday"] == 3 * TOKENS
    await post(edge, "pipeline/retry")
    await tick(edge)
    assert len(chat.requests) == 4


async def test_a_long_text_is_read_in_passages_within_the_daily_budget(
    edge: Edge, chat: ChatServer
) -> None:
    await turn_on(edge, chat, max_output_tokens=64, daily_tokens=3_500)
    sentences = [f"Sentence number {number} is here." for number in range(500)]
    await store(edge, " ".join(sentences))
    await tick(edge)
    await tick(edge)
    assert len(chat.requests) == 2
    await tick(edge, 86_400)
    assert max(map(len, chat.prompts)) < MAX_CHARACTERS + 20
    assert [sum(each in prompt for prompt in chat.prompts) for each in sentences] == [1] * 500


async def test_parameters_that_a_server_refuses_are_dropped(
    edge: Edge, chat: ChatServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MODEL_KEY", "k-1")
    source = await store(edge, WORKS)
    refused = await edge.post("/api/ontology/extract", {"source": source, "use_model": True})
    assert (refused.status_code, "language_model" in refused.text) == (400, True)
    await turn_on(edge, chat, api_key_env="MODEL_KEY", background=False)
    complaints = ("use max_completion_tokens", "temperature", "json_schema", "response_format")
    chat.script += [*(Status(400, each) for each in complaints), {"claims": [EMPLOYER]}]
    for _ in range(2):
        found = await post(edge, "ontology/extract", source=source, use_model=True, propose=True)
    assert (len(await proposals(edge)), found["modelTextCount"]) == (1, 1)
    assert chat.requests[0]["response_format"]["type"] == "json_schema"
    assert set(chat.requests[5]) == {"model", "messages", "max_completion_tokens"}
    assert chat.keys == ["Bearer k-1"] * 6
    await store(edge, REPORTS)
    await tick(edge)
    assert len(chat.requests) == 6


async def test_certificates_name_a_provider_that_is_no_longer_configured(
    edge: Edge, chat: ChatServer
) -> None:
    await edge.world.agent("bob")
    await turn_on(edge, chat, apply=True)
    await store(edge, WORKS, agent_id="bob")
    chat.script.append({"claims": [EMPLOYER]})
    await tick(edge)
    edge.configure()
    erasure = (await post(edge, "erasures", scope={"kind": "agent", "id": "bob"}))["erasure_id"]
    await driver.drive(edge.services.erasure, erasure)
    envelope = (await edge.get(f"/api/erasures/{erasure}/certificate")).json()
    stated = json.loads(base64.b64decode(envelope["payload"]))["predicate"]
    host = chat.url.split("/")[2]
    assert f"copies kept by the recipient {host} (language model scripted)" in stated["not_covered"]
    assert await edge.world.value("SELECT count(*) FROM memory_jobs") == 0


async def test_a_sessions_summary_goes_with_any_of_its_turns(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat)
    said = [{"role": "user", "content": WORKS}, {"role": "assistant", "content": REPORTS}]
    ids = (await post(edge, "sessions/append", session="s", messages=said))["ids"]
    await post(edge, "sessions/end", session="s")
    sentences = [
        {"quote": "worked at Acme", "sentence": "Mira is at Acme."},
        {"quote": "not in any turn", "sentence": "Jon will stay."},
        {"quote": "worked at Acme", "sentence": "Mira edits a Norwegian newspaper."},
    ]
    chat.script += [{"sentences": sentences, "claims": []}] * 2
    await tick(edge)

    async def summary() -> tuple[str, str]:
        (session,) = (await edge.get("/api/sessions")).json()["sessions"]
        return session["summary_kind"], session["summary"]

    assert await summary() == ("model", "Mira is at Acme.")
    (logged,) = await proposals(edge, "applied")
    assert (logged["operation"], logged["evidence"]) == (
        "write_summary",
        [{"quote": "worked at Acme"}],
    )
    context = edge.world.context
    await restrict(context, [*map(raw, ids)], actor="officer")
    await lift(context, [raw(ids[0])], actor="officer")
    assert await texts(edge, "summary") == []
    await lift(context, [raw(ids[1])], actor="officer")
    assert await texts(edge, "summary") == ["Mira is at Acme."]
    await post(edge, "memory/forget", id=ids[1])
    assert (await summary())[0] == "extractive"
    assert not await edge.world.rows("SELECT FROM memories WHERE type = 'summary'")
    assert not await edge.world.rows("SELECT FROM ontology_proposals WHERE payload::text ~ 'Mira'")


async def test_a_dreaming_pass_summarises_and_proposes_corrections(
    edge: Edge, chat: ChatServer
) -> None:
    slot = {"entity": "Mira Holt", "aspect": "life"}
    await apply(edge, ("add_claim_value", slot | {"claim_key": "flat", "value": "rents in Oslo"}))
    edge.world.pass_time(seconds=1)
    made = await apply(
        edge, ("add_claim_value", slot | {"claim_key": "house", "value": "bought in Bergen"})
    )
    secret = {"claims": [slot | {"claim": "health", "value": "hidden illness"}], "apply": True}
    await store(edge, "hidden illness", visibility="private", facts=secret)
    await store(edge, "Mira called.", facts={"entities": [{"name": "Mira"}], "apply": True})
    chat.script.append(
        lambda: {
            "sentences": [{"quote": "bought in Bergen", "sentence": "Mira has bought in Bergen."}],
            "supersessions": [
                {"old": number("Oslo"), "new": number("Bergen")},
                {"old": number("Bergen"), "new": number("Oslo")},
                {"old": 77, "new": 1},
            ],
            "merges": [{"keep": "Mira Holt", "merge": "Mira"}, {"keep": "Mira", "merge": "Eve"}],
        }
    )

    def number(word: str) -> int:
        return next(at for at, line in enumerate(chat.prompts[-1].split("\n"), 1) if word in line)

    await turn_on(edge, chat, dream_interval="1h", apply=True)
    await tick(edge, 7_200)
    assert len(chat.requests) == 1
    assert "hidden" not in str(chat.prompts)
    drawn = await read(edge, "constellation")
    assert [(each["kind"], each["content"]) for each in drawn["summaries"]] == [
        ("dreaming", "Mira has bought in Bergen."),
        ("entity", "Mira has bought in Bergen."),
    ]
    found = await post(edge, "knowledge/expand", entity="Mira Holt")
    assert found["summary"] == "Mira has bought in Bergen."
    assert found["entity"]["lastSynthesizedAt"] == drawn["metadata"]["dreaming"]["lastPassAt"]
    waiting = await proposals(edge)
    assert [each["operation"] for each in waiting] == ["supersede_claim_value", "merge_entities"]
    for each in waiting:
        await post(edge, f"ontology/proposals/{each['id']}/apply")
    totals = await read(edge, "stats")
    assert (totals["entityCount"], totals["attributeCount"]) == (1, 2)
    await post(edge, "memory/modify", id=made["items"][0]["result"]["memoryId"], content="sold")
    assert (await read(edge, "constellation"))["summaries"] == []
    await post(edge, "ontology/consolidate", use_model=True)
    assert len(chat.requests) == 1  # one sendable claim is nothing to compare


async def test_the_command_asks_the_model(served: Edge, chat: ChatServer) -> None:
    source = await store(served, WORKS)
    served.configure(network={"port": 0}, language_model=chat.settings(background=False))
    chat.script.append({"claims": [EMPLOYER]})
    found = await done(served, "ontology", "extract", source, "--model")
    assert (found["counts"], found["modelTextCount"]) == ({"set_claim_value": 1}, 1)
