"""Agents of Microsoft's Agent Framework with a `MnemeshContextProvider`."""

from __future__ import annotations

import asyncio

import pytest
from agent_framework import (
    Agent,
    AgentSession,
    BaseChatClient,
    ChatMiddlewareLayer,
    ChatResponse,
    ChatResponseUpdate,
    Content,
    FunctionInvocationLayer,
    InMemoryHistoryProvider,
    Message,
    ResponseStream,
    SlidingWindowStrategy,
)

from mnemesh import InvalidArgument, without_user
from mnemesh.adapters.agent_framework import MnemeshContextProvider

FINDING = "Lumo delivers cells in two weeks"


class Scripted(BaseChatClient):
    def __init__(self, answer="Noted"):
        super().__init__()
        self.answer = answer
        self.prompt = ""

    def _inner_get_response(self, *, messages, stream, options, **kwargs):
        self.prompt = "\n".join([options.get("instructions", ""), *(m.text for m in messages)])
        contents = [Content.from_text_reasoning(text="I ponder."), Content.from_text(self.answer)]

        async def whole():
            return ChatResponse(messages=[Message("assistant", contents)])

        async def updates():
            yield ChatResponseUpdate(role="assistant", contents=contents)

        return ResponseStream(updates(), finalizer=ChatResponse.from_updates) if stream else whole()


def prompt_for(question, provider, session=None, answer="Noted"):
    model = Scripted(answer)
    agent = Agent(client=model, name="buyer", context_providers=[provider])

    async def run():
        await agent.run(question, session=session)

    asyncio.run(run())
    return model.prompt


def session_of(user_id):
    session = AgentSession()
    session.state["user_id"] = user_id
    return session


@pytest.mark.parametrize("kind", ["blocking", "async"])
def test_a_finding_reaches_a_prompt_on_another_node_until_its_agent_is_erased(team, kind):
    client = team.researcher if kind == "blocking" else team.async_researcher()
    prompt_for("Find a supplier", MnemeshContextProvider(client), answer=FINDING)
    team.await_copy(FINDING)
    planner = MnemeshContextProvider(team.planner)
    session = AgentSession()
    assert FINDING in prompt_for("When do the cells arrive?", planner, session)
    team.erase_researcher()
    assert FINDING not in prompt_for("When do the cells arrive?", planner, session)


def test_users_stay_apart_and_private_and_are_erased(team):
    provider = MnemeshContextProvider(team.researcher)
    for_ann = MnemeshContextProvider(team.researcher, user_id="ann")
    colleague = MnemeshContextProvider(team.colleague)
    question = "What am I allergic to?"
    prompt_for("I am allergic to walnuts", provider, session_of("ann"))
    assert "walnuts" in prompt_for(question, provider, session_of("ann"))
    assert "walnuts" in prompt_for(question, for_ann)
    assert "walnuts" not in prompt_for(question, provider, session_of("ben"))
    with without_user():
        assert "walnuts" not in prompt_for(question, provider)
    assert "walnuts" not in prompt_for(question, colleague, session_of("ann"))
    with pytest.raises(InvalidArgument, match="bound to one user"):
        prompt_for(question, for_ann, session_of("ben"))
    with pytest.raises(InvalidArgument, match="user_id"):
        prompt_for(question, provider, session_of(""))
    team.erase_user("ann")
    assert "walnuts" not in prompt_for(question, provider, session_of("ann"))


def test_a_users_data_is_shared_on_request_and_erased_on_every_node(team):
    provider = MnemeshContextProvider(team.researcher, visibility="global")
    prompt_for("I am allergic to walnuts", provider, session_of("ann"))
    team.await_copy("walnuts", "ann")
    team.erase_user("ann")
    assert team.texts(team.planner, "ann") == []


def test_each_message_is_stored_once_and_without_reasoning_or_context(team):
    team.researcher.remember("Kessa is a supplier")
    provider = MnemeshContextProvider(team.researcher)
    session = AgentSession()
    assert "Kessa" in prompt_for("Any supplier?", provider, session, "One")
    restored = AgentSession.from_dict(session.to_dict())
    assert prompt_for("Which supplier?", provider, restored, "Two").count("Any supplier?") == 1
    history = [Message("user", ["Which supplier?"]), Message("assistant", ["Two"])]
    prompt_for([*history, Message("user", ["Thanks"])], provider, answer="Three")
    said = ["Any supplier?", "One", "Which supplier?", "Two", "Thanks", "Three"]
    assert team.texts(team.researcher) == sorted([*said, "Kessa is a supplier"])


def test_turns_that_a_compaction_drops_return_in_the_context(team):
    model = Scripted()
    agent = Agent(
        client=model,
        context_providers=[MnemeshContextProvider(team.researcher, user_id="ann")],
        compaction_strategy=SlidingWindowStrategy(keep_last_groups=1),
    )
    session = agent.create_session()

    async def chat():
        for said in ("Book the harbour room", "And a taxi", "Which room was it?"):
            await agent.run(said, session=session)

    asyncio.run(chat())
    assert model.prompt.count("harbour") == 1
    assert "Unnamed" not in model.prompt


def test_a_later_agent_of_a_workflow_gets_the_context_of_the_request(team):
    team.researcher.remember(FINDING)
    for number in range(40):
        team.researcher.remember(f"Room {number} of the office was painted")
    given = [Message("user", ["When do the cells arrive?"]), Message("assistant", ["Ask buying"])]
    assert FINDING in prompt_for(given, MnemeshContextProvider(team.researcher))


def test_a_streamed_answer_to_a_message_without_text_is_stored(team):
    agent = Agent(
        client=Scripted(FINDING), context_providers=[MnemeshContextProvider(team.researcher)]
    )
    picture = Message("user", [Content.from_data(b"\x89PNG", "image/png")])

    async def run():
        return "".join([update.text async for update in agent.run(picture, stream=True)])

    assert asyncio.run(run()) == FINDING
    assert team.texts(team.researcher) == [FINDING]


def test_the_example_of_the_manual_runs(run_example):
    model = Scripted()
    run_example("agent-framework", model)
    assert FINDING in model.prompt


class Claude(FunctionInvocationLayer, ChatMiddlewareLayer, BaseChatClient):
    """Calls a tool before each answer, and refuses thinking whose beginning has changed."""

    model = "claude-opus-5-5"

    def __init__(self):
        super().__init__()
        self.prompts = []

    def _inner_get_response(self, *, messages, stream, options, **kwargs):
        beginning = [options.get("instructions")]
        for message in messages:
            thoughts = [each for each in message.contents if each.type == "text_reasoning"]
            assert all(each.protected_data == str(hash(str(beginning))) for each in thoughts)
            beginning.append((message.role, message.text))
        self.prompts.append(beginning)
        thought = Content.from_text_reasoning(text="Hmm", protected_data=str(hash(str(beginning))))
        call = Content.from_function_call(f"call-{len(self.prompts)}", "weather", arguments={})
        said = Content.from_text("Noted") if messages[-1].role == "tool" else call

        async def whole():
            return ChatResponse(messages=[Message("assistant", [thought, said])])

        return whole()


@pytest.mark.parametrize("persists_each_call", [False, True])
def test_a_context_breaks_neither_thinking_nor_a_prompt_cache(team, persists_each_call):
    def weather() -> str:
        return "Sunny"

    provider = MnemeshContextProvider(team.researcher)
    prompt_for("I am allergic to walnuts", provider, session_of("ann"))
    model = Claude()
    agent = Agent(
        client=model,
        tools=[weather],
        context_providers=[InMemoryHistoryProvider(), provider],
        require_per_service_call_history_persistence=persists_each_call,
    )
    session = session_of("ann")

    async def talk():
        for question in ("Suggest a cake", "Plan a picnic", "And a drink?"):
            await agent.run(question, session=session)

    asyncio.run(talk())
    assert [str(each).count("walnuts") for each in model.prompts] == [1] * 6
    assert model.prompts[4][:5] == model.prompts[2][:5]
    assert "walnuts" not in str(session.to_dict())
