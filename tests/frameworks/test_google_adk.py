"""Agents of Google's ADK with a `MnemeshMemoryService`."""

from __future__ import annotations

import asyncio
import time

import pytest
from google.adk import Agent, Runner
from google.adk.events import Event, EventActions
from google.adk.memory.memory_entry import MemoryEntry
from google.adk.models import BaseLlm, LlmResponse
from google.adk.sessions import InMemorySessionService, Session
from google.adk.tools import preload_memory
from google.genai.types import Content, Part, Transcription

from mnemesh import Refused, without_user
from mnemesh.adapters.google_adk import MnemeshMemoryService

FINDING = "Lumo delivers cells in two weeks"


class Scripted(BaseLlm):
    prompt: str = ""

    async def generate_content_async(self, llm_request, stream=False):
        said = [part.text for each in llm_request.contents for part in each.parts]
        self.prompt = "\n".join([str(llm_request.config.system_instruction), *said])
        parts = [Part(text="I will ponder.", thought=True), Part(text=self.model)]
        yield LlmResponse(content=Content(role="model", parts=parts))


async def save(callback_context):
    await callback_context.add_session_to_memory()


def prompt_for(questions, service, user_id="team", answer="Noted", **options):
    """The last prompt of a new session with one or several questions."""
    model = Scripted(model=answer)
    options |= {"tools": [preload_memory], "after_agent_callback": save}
    agent = Agent(name="buyer", model=model, **options)
    sessions = InMemorySessionService()
    runner = Runner(app_name="shop", agent=agent, session_service=sessions, memory_service=service)
    session_id = str(time.time_ns())
    asyncio.run(runner.run_debug(questions, user_id=user_id, session_id=session_id, quiet=True))
    return model.prompt


def exchange(question, answer):
    """Two events of one invocation."""
    return [
        Event(author=author, invocation_id=question[:9], content=Content(parts=[Part(text=text)]))
        for author, text in (("user", question), ("buyer", answer))
    ]


def add_session(service, events):
    session = Session(id="monday", app_name="shop", user_id="ann", events=events)
    asyncio.run(service.add_session_to_memory(session))


def add_events(service, events, session_id="monday"):
    where = {"app_name": "shop", "user_id": "ann", "session_id": session_id}
    asyncio.run(service.add_events_to_memory(**where, events=events))


@pytest.mark.parametrize("kind", ["blocking", "async"])
def test_a_finding_reaches_a_prompt_on_another_node_until_its_agent_is_erased(team, kind):
    client = team.researcher if kind == "blocking" else team.async_researcher()
    prompt_for("Find a supplier", MnemeshMemoryService(client, team_user="team"), answer=FINDING)
    team.await_copy(FINDING)
    planner = MnemeshMemoryService(team.planner)
    assert FINDING in prompt_for("When do the cells arrive?", planner, "ann")
    team.erase_researcher()
    assert FINDING not in prompt_for("When do the cells arrive?", planner, "ann")


def test_users_stay_apart_and_private_and_are_erased(team):
    service = MnemeshMemoryService(team.researcher, team_user="team")
    question = "What am I allergic to?"
    prompt_for("I am allergic to walnuts", service, "ann")
    assert "walnuts" in prompt_for(question, service, "ann")
    assert "walnuts" not in prompt_for(question, service, "ben")
    with without_user():
        assert "walnuts" not in prompt_for(question, service, "team")
    assert "walnuts" not in prompt_for(question, MnemeshMemoryService(team.colleague), "ann")
    team.erase_user("ann")
    assert "walnuts" not in prompt_for(question, service, "ann")


def test_a_users_data_is_shared_on_request_and_erased_on_every_node(team):
    service = MnemeshMemoryService(team.researcher, visibility="global")
    prompt_for("I am allergic to walnuts", service, "ann")
    team.await_copy("walnuts", "ann")
    team.erase_user("ann")
    assert team.texts(team.planner, "ann") == []


def test_a_chat_is_stored_once_and_without_reasoning_or_preloaded_memories(team):
    team.researcher.remember("Kessa is a supplier")
    questions = ["Any supplier?", "Any supplier?", "Which supplier?"]
    assert "Kessa" in prompt_for(questions, MnemeshMemoryService(team.researcher), "ann")
    stored = sorted([*questions, "Kessa is a supplier", *["Noted"] * 3])
    assert team.texts(team.researcher, "ann") == stored


def test_sessions_and_their_events_can_be_added_again_in_any_order(team):
    service = MnemeshMemoryService(team.researcher)
    first, second, third = exchange("a", "b"), exchange("c", "d"), exchange("e", "f")
    add_events(service, first)
    add_events(service, first)
    add_session(service, first + second)
    add_events(service, second)
    add_events(service, third)
    add_events(service, first)
    add_session(service, first + second + third)
    add_session(service, first)
    assert team.texts(team.researcher, "ann") == [*"abcdef"]


@pytest.mark.parametrize("session_id", ["monday", None])
def test_events_that_repeat_earlier_words_replace_nothing(team, session_id):
    service = MnemeshMemoryService(team.researcher)
    said = [("next", "a"), ("next", "b"), ("next", "b"), ("next", "c")]
    for question, answer in said:
        add_events(service, exchange(question, answer), session_id)
    assert team.texts(team.researcher, "ann") == sorted(text for pair in said for text in pair)


@pytest.mark.parametrize(
    "subsets",
    [
        [[0, 1, 2, 3, 4, 5], [0, 1, 6, 7]],
        [[0, 1, 2, 3, 4, 5], [0, 2, 4, 6]],
        [[7, 3], [1], [3, 4]],
        [[0, 2, 4], [0]],
    ],
)
def test_each_event_of_any_subsets_is_stored_once(team, subsets):
    service = MnemeshMemoryService(team.researcher)
    events = [*exchange("a", "b"), *exchange("c", "d"), *exchange("e", "f"), *exchange("g", "h")]
    for subset in subsets:
        add_events(service, [events[at] for at in subset])
    given = {"abcdefgh"[at] for subset in subsets for at in subset}
    assert team.texts(team.researcher, "ann") == sorted(given)
    add_session(service, events)
    assert team.texts(team.researcher, "ann") == [*"abcdefgh"]


def test_text_parts_stay_apart_and_speech_is_stored(team):
    parts = [Part(text=text) for text in ("Ship to Ely", "Gate 4", "\nThanks")]
    heard = Transcription(text="Make it gate five", finished=True)
    events = [
        Event(author="user", content=Content(parts=parts)),
        Event(author="user", input_transcription=heard),
    ]
    add_events(MnemeshMemoryService(team.researcher), events)
    assert team.texts(team.researcher, "ann") == ["Make it gate five", "Ship to Ely Gate 4\nThanks"]


@pytest.mark.parametrize("contents", ["default", "none"])
def test_a_prompt_has_an_earlier_turn_of_its_session_once(team, contents):
    questions = ["Book the harbour room", "Which room was it?"]
    service = MnemeshMemoryService(team.researcher)
    assert prompt_for(questions, service, "ann", include_contents=contents).count("harbour") == 1


def test_a_session_that_exceeds_a_request_is_stored_once(team):
    service = MnemeshMemoryService(team.researcher)
    events = [each for n in range(12) for each in exchange(f"{n} " + "word " * 40_000, f"ok {n}")]
    add_session(service, events)
    add_session(service, events + exchange("last", "bye"))
    assert (
        team.researcher.api.get_session("shop/monday", user_id="ann", limit=1).next_position == 26
    )
    found = team.researcher.list({"who": "buyer"}, user_id="ann").memories
    assert {each.content for each in found} == {*(f"ok {n}" for n in range(12)), "bye"}
    team.erase_user("ann")
    add_session(service, events + exchange("again", "hello"))
    assert team.texts(team.researcher, "ann") == ["again", "hello"]


def test_erased_forgotten_and_rewound_turns_do_not_come_back(team):
    service = MnemeshMemoryService(team.researcher)
    events = exchange("walnuts", "noted")
    add_session(service, events)
    team.erase_user("ann")
    with pytest.raises(Refused, match="eras"):
        add_session(service, events)
    events += exchange("pecans", "fine") + exchange("almonds", "good")
    add_session(service, events)
    ann = {"app_name": "shop", "user_id": "ann"}
    best = asyncio.run(service.search_memory(**ann, query="pecans")).memories[0]
    asyncio.run(service.delete_memory(**ann, memory_id=best.id))
    events.append(Event(author="user", actions=EventActions(rewind_before_invocation_id="almonds")))
    add_session(service, events + exchange("apples", "great"))
    assert team.texts(team.researcher, "ann") == ["apples", "fine", "great"]


def test_an_entry_comes_back_with_its_author_time_and_metadata(team):
    service = MnemeshMemoryService(team.researcher)
    ann = {"app_name": "shop", "user_id": "ann"}
    fields = {
        "author": "ann",
        "timestamp": "2026-03-01T10:00:00+00:00",
        "custom_metadata": {"n": 1},
    }
    entry = MemoryEntry(content=Content(parts=[Part(text="Keeps bees")]), **fields)
    asyncio.run(service.add_memory(**ann, memories=[entry, entry]))
    (found,) = asyncio.run(service.search_memory(**ann, query="bees " * 9_000)).memories
    assert found == entry.model_copy(update={"id": found.id})
    assert asyncio.run(service.search_memory(**ann, query="")).memories == []
    assert team.texts(team.colleague, "ann") == []


def test_the_example_of_the_manual_runs(run_example):
    model = Scripted(model="Noted")
    run_example("google-adk", model)
    assert FINDING in model.prompt


class Thinking(BaseLlm):
    thoughts: int = 0

    async def generate_content_async(self, llm_request, stream=False):
        self.thoughts += sum(bool(x.thought) for each in llm_request.contents for x in each.parts)
        parts = [Part(text="Hmm", thought=True, thought_signature=b"bound"), Part(text="Noted")]
        yield LlmResponse(content=Content(role="model", parts=parts))


@pytest.mark.parametrize(("name", "replayed"), [("claude-opus-5-5", 0), ("gemini-4", 1)])
def test_claude_gets_no_thinking_from_before_a_preloaded_context(team, name, replayed):
    model = Thinking(model=name)
    runner = Runner(
        app_name="shop",
        agent=Agent(name="buyer", model=model, tools=[preload_memory]),
        session_service=InMemorySessionService(),
        memory_service=MnemeshMemoryService(team.researcher),
    )
    asyncio.run(runner.run_debug(["Any cake?", "Any tea?"], user_id="ann", quiet=True))
    assert model.thoughts == replayed
