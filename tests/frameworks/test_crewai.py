"""CrewAI's agents, crews and flows with a `MnemeshMemory`."""

from __future__ import annotations

import asyncio
import contextvars
from copy import copy
from datetime import UTC, datetime, timedelta
from importlib.metadata import version

import pytest
from crewai import Agent, BaseLLM, Crew, Task
from crewai.agents.agent_builder.base_agent_executor import BaseAgentExecutor
from crewai.events.types.agent_events import LiteAgentExecutionStartedEvent
from crewai.flow.flow import Flow, start
from crewai.lite_agent import LiteAgent
from crewai.tools.memory_tools import create_memory_tools

import mnemesh
from mnemesh import InvalidArgument, NodeUnavailable, UserRequired, without_user
from mnemesh.adapters.crewai import MnemeshMemory

FINDING = "Lumo delivers cells in two weeks"
TAKES_CALLS = "dict[str, str]" not in str(LiteAgentExecutionStartedEvent.model_fields["messages"])
"""Earlier versions of CrewAI refuse a message with calls of tools."""
prompts = []  # CrewAI copies its models


class Scripted(BaseLLM):
    def call(self, messages, *args, **kwargs):
        prompts.append(str(messages))
        return f"Thought: I will ponder.\nFinal Answer: {self.model}"


@pytest.fixture(autouse=True)
def _own_storage(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    prompts.clear()


def crew_of(task, answer, *, of_agent=None, of_crew=False):
    llm = Scripted(model=answer)
    agent = Agent(role="buyer", goal="Buy", backstory="Careful", llm=llm, memory=of_agent)
    tasks = [Task(description=task, expected_output="A sentence", agent=agent)]
    return Crew(agents=[agent], tasks=tasks, memory=of_crew)


def prompt_for(task, memory, answer="Noted"):
    prompts.clear()
    crew_of(task, answer, of_agent=memory).kickoff()
    (prompt,) = prompts  # the memory calls no model
    return prompt


def contents(matches):
    return sorted(each.record.content for each in matches)


def test_a_finding_reaches_a_prompt_on_another_node_until_its_agent_is_erased(team):
    prompt_for("Find a supplier", MnemeshMemory(team.researcher), FINDING)
    team.await_copy(FINDING)
    assert FINDING in prompt_for("When do the cells arrive?", MnemeshMemory(team.planner))
    team.erase_researcher()
    assert FINDING not in prompt_for("When do the cells arrive?", MnemeshMemory(team.planner))


def test_users_stay_apart_and_private_and_are_erased(team):
    ann, ben = (MnemeshMemory(team.researcher, user_id=name) for name in ("ann", "ben"))
    unbound = MnemeshMemory(team.researcher)
    prompt_for("I am allergic to walnuts", ann)
    unbound.remember("Also allergic to pecans", source="ann")
    prompt = prompt_for("What am I allergic to?", ann)
    assert "walnuts" in prompt
    assert "pecans" in prompt
    for other in (ben, MnemeshMemory(team.colleague, user_id="ann"), unbound):
        with mnemesh.without_user():  # a memory with a user keeps her
            prompt = prompt_for("What am I allergic to?", other)
        assert "walnuts" not in prompt
        assert "pecans" not in prompt
    assert "pecans" in str(contents(unbound.recall("allergic", source="ann")))
    assert "pecans" in str(contents(unbound.recall("allergic", include_private=True)))
    with pytest.raises(InvalidArgument, match="bound to one user"):
        ben.recall("allergic", source="ann")
    team.erase_user("ann")
    prompt = prompt_for("What am I allergic to?", ann)
    assert "walnuts" not in prompt
    assert "pecans" not in prompt


def test_a_users_data_is_shared_on_request_and_erased_on_every_node(team):
    memory = MnemeshMemory(team.researcher, user_id="ann", visibility="global")
    memory.remember("Keeps bees", private=True)
    memory.remember("Allergic to walnuts")
    team.await_copy("walnuts", "ann")
    assert team.texts(team.colleague, "ann") == ["Allergic to walnuts"]
    team.erase_user("ann")
    assert team.texts(team.planner, "ann") == []


def test_a_task_is_stored_once_and_without_reasoning_or_recalled_memories(team):
    team.researcher.remember("Kessa is a supplier")
    for _ in range(2):
        assert "Kessa" in prompt_for("Find a supplier", MnemeshMemory(team.researcher), FINDING)
    stored = [f"Find a supplier\nResult: {FINDING}", "Kessa is a supplier"]
    assert team.texts(team.researcher) == stored


@pytest.mark.parametrize("scope", [None, "/parts"])
@pytest.mark.parametrize("owner", ["of_agent", "of_crew"])
def test_copies_of_a_crew_keep_the_memory(team, owner, scope):
    memory = MnemeshMemory(team.researcher)
    crew = crew_of("Find {part}", FINDING, **{owner: memory.scope(scope) if scope else memory})
    crew.kickoff_for_each([{"part": "cells"}, {"part": "cables"}])
    assert [FINDING in prompt for prompt in prompts] == [False, True]
    assert len(team.texts(team.researcher)) == 2


def test_an_agent_without_a_crew_and_a_flow_use_the_memory(team):
    memory = MnemeshMemory(team.researcher)
    llm = Scripted(model=FINDING)
    Agent(role="buyer", goal="Buy", backstory="Careful", llm=llm, memory=memory).kickoff("Who?")

    class Purchase(Flow):
        @start()
        def look_up(self):
            self.remember(["Cells cost 4 euros"])
            return contents(self.recall("cells"))

    assert Purchase(memory=memory).kickoff() == ["Cells cost 4 euros", FINDING, "Who?"]


@pytest.mark.parametrize(
    "task",
    [
        "File this call.\nCustomer: Hello\nAgent: How can I help?\nCustomer: Order 7731 is broken",
        "Task: one\nAgent: buyer\nExpected result: two\nResult: three\nFinal Answer: four",
    ],
)
def test_a_task_that_looks_like_a_finished_one_is_stored_whole(team, task):
    prompt_for(task, MnemeshMemory(team.researcher), "Agent: done\nResult: filed")
    assert team.texts(team.researcher) == [f"{task}\nResult: Agent: done\nResult: filed"]


@pytest.mark.parametrize("kind", [Agent, LiteAgent])
def test_of_a_list_of_messages_only_the_request_is_searched_and_stored(team, kind):
    team.researcher.remember("An account is looked up by its number")
    role = "A buyer\nwith a long role. " * 20
    memory = MnemeshMemory(team.researcher)
    agent = kind(role=role, goal="Buy", backstory="Kind", llm=Scripted(model="Done"), memory=memory)
    call = {"id": "1", "type": "function", "function": {"name": "look_up", "arguments": "{}"}}
    agent.kickoff(
        [
            {"role": "system", "content": "Our floor price is 40 euros"},
            {"role": "user", "content": "Hello"},
            {"role": "assistant", "content": "Good morning"},
            {"role": "user", "content": "Look up my account"},
            *([{"role": "assistant", "content": "", "tool_calls": [call]}] if TAKES_CALLS else []),
            {"role": "tool", "tool_call_id": "1", "content": "IBAN DE02 1203"},
            {"role": "user", "content": "Thanks"},
        ]
    )
    assert "<mnemesh-context>" in prompts[0]
    said = ["An account is looked up by its number", "Done", "Look up my account\n\nThanks"]
    assert team.texts(team.colleague) == said


def test_a_users_chat_is_a_record_of_its_scope_until_a_reset(team):
    memory = MnemeshMemory(team.researcher, user_id="ann")
    team.researcher.append_turns("own", [{"role": "user", "content": "Hello"}], user_id="ann")
    prompt_for("I am vegetarian", memory.scope("/food"))
    assert "vegetarian" in team.researcher.profile("ann").text
    records = memory.list_records("/food")
    assert sorted((each.content, each.scope) for each in records) == [
        ("I am vegetarian", "/food"),
        ("Noted", "/food"),
    ]
    memory.update(records[0].id, metadata={"checked": True})
    memory.reset()
    assert team.texts(team.researcher, "ann") == ["Hello"]


def test_the_scopes_of_a_slice_share_the_budget_and_a_search_gives_whole_hits(team):
    memory = MnemeshMemory(team.researcher, max_tokens=600)
    scopes = ["/a", "/b", "/c"]
    for scope in scopes:
        notes = [f"Cell type {n} from {scope} costs {n} euros in a box of ten" for n in range(40)]
        memory.remember_many(notes, scope=scope)
    memory.remember("Cell type 1 from /d costs nothing", scope="/d")
    prompt = prompt_for("What does a cell cost?", memory.slice(scopes))
    assert [f"from {scope}" in prompt for scope in (*scopes, "/d")] == [True, True, True, False]
    assert len(prompt) - len(prompt_for("What does a cell cost?", memory.slice(["/e"]))) < 4 * 600
    assert len(memory.recall("What does a cell cost?", limit=30)) == 30


def test_during_an_outage_no_call_claims_to_have_saved_or_removed_anything(own_node):
    memory = MnemeshMemory(own_node.client(connect_timeout_s=1))
    _, save = create_memory_tools(memory)
    with own_node.stopped(), without_user():  # other tests make this agent serve users
        assert memory.remember(FINDING) is None
        assert memory.recall(FINDING) == []
        for call in (lambda: save.run(contents=[FINDING, "Cables are free"]), memory.reset):
            with pytest.raises(NodeUnavailable):
                call()
    own_node.await_spool()
    assert {FINDING, "Cables are free"} <= {*contents(memory.recall("cells and cables"))}


def test_the_memory_tools_save_and_search(team):
    search, save = create_memory_tools(MnemeshMemory(team.researcher))
    assert "Saved" in save.run(contents=[FINDING])
    save.run(contents=["Cells cost 4 euros", "Cables are free"])
    found = search.run(queries=["delivery of cells", "cables"])
    assert FINDING in found
    assert "Cables are free" in found


def test_scopes_and_categories_narrow_recalls_and_lists(team):
    memory = MnemeshMemory(team.researcher)
    memory.remember("price one", scope="/parts/cells", categories=["cost"], metadata={"n": 1})
    memory.scope("/parts").remember("price two", categories=["risk"])
    memory.remember("price three", scope="/Parts")
    memory.remember("price four", scope="/partsmen", categories=["other"])
    both = ["price one", "price two"]
    assert contents(memory.scope("/parts").recall("price")) == both
    assert contents(memory.recall("price", categories=["cost", "risk"])) == both
    assert contents(memory.slice(["/parts/cells", "/Parts"]).recall("price", limit=40)) == [
        "price one",
        "price three",
    ]
    assert memory.list_scopes() == ["/Parts", "/parts", "/partsmen"]
    assert memory.list_categories("/parts") == {"cost": 1, "risk": 1}
    assert "/parts/cells (1 records)" in memory.tree()
    (record,) = memory.list_records("/parts", offset=1)
    assert (record.scope, record.metadata) == ("/parts/cells", {"n": 1})
    memory.update(record.id, content="price five", metadata={"n": 5})
    assert contents(memory.recall("price", scope="/parts/cells")) == ["price five"]
    with pytest.raises(InvalidArgument, match="scope cannot be changed"):
        memory.update(record.id, scope="/other")
    assert memory.recall(" ") == []
    assert len(memory.recall("price " * 50_000)) == 4


def test_forget_and_reset_remove_only_what_the_adapter_stored(team):
    team.researcher.remember("a note of the program")
    MnemeshMemory(team.colleague).remember("a note of a colleague")
    memory = MnemeshMemory(team.researcher)
    first, _ = memory.remember_many(["first", "second"], scope="/a")
    memory.remember("third", categories=["old"])
    memory.remember("fourth", metadata={"n": 4})
    memory.remember("fifth")
    assert MnemeshMemory(team.researcher, read_only=True).remember("sixth") is None
    assert memory.forget(record_ids=[]) == 0
    assert memory.forget(older_than=datetime.now(UTC).replace(tzinfo=None) - timedelta(1)) == 0
    assert memory.forget(record_ids=[first.id]) == 1
    assert memory.forget(scope="/a") == 1
    assert memory.forget(categories=["old", "unused"]) == 1
    assert memory.forget(metadata_filter={"n": 4}) == 1
    crew_of("Rest", "Done", of_crew=memory).reset_memories("memory")
    assert team.texts(team.researcher) == ["a note of a colleague", "a note of the program"]


def run_with_renamed_methods(client):
    memory = MnemeshMemory(client)
    memory.remember(FINDING)
    assert FINDING in prompt_for("When do the cells arrive?", memory)
    messages = [{"role": "system", "content": "Our floor price"}, {"role": "user", "content": "Hi"}]
    for kind in (Agent, LiteAgent):
        llm = Scripted(model="Done")
        kind(role="buyer", goal="Buy", backstory="Kind", llm=llm, memory=memory).kickoff(messages)
    assert memory.extract_memories("A text of the program") == ["A text of the program"]


def test_renamed_private_methods_are_warned_of_and_no_reasoning_is_stored(team):
    warnings = team.in_new_process(run_with_renamed_methods, first="rename_in_crewai")
    missing = [
        each for each in warnings.splitlines() if f"crewai {version('crewai')} has no" in each
    ]
    assert sum("are not stored" in each for each in missing) == 3
    assert sum("in place of a context" in each for each in missing) == 3
    assert team.texts(team.researcher) == [FINDING]


def test_a_run_that_is_saved_past_the_wrapper_is_not_stored(team, monkeypatch, caplog):
    memory = MnemeshMemory(team.researcher)
    crew = crew_of("Find a supplier", FINDING, of_agent=memory)
    save = BaseAgentExecutor._save_to_memory.__wrapped__
    for executor in BaseAgentExecutor.__subclasses__():
        monkeypatch.setattr(executor, "_save_to_memory", save, raising=False)
    crew.kickoff()
    assert team.texts(team.researcher) == []
    assert f"crewai {version('crewai')} saves a run in a way" in caplog.text


def create_first_memory_in_a_flow(client):
    class Purchase(Flow):
        @start()
        def buy(self):
            prompt_for("Find a supplier", MnemeshMemory(client, user_id="ann"), FINDING)

    Purchase().kickoff()


def test_the_first_memory_can_be_created_in_the_middle_of_a_run(team):
    assert "mnemesh:" not in team.in_new_process(create_first_memory_in_a_flow)
    assert team.texts(team.researcher, "ann") == ["Find a supplier", FINDING]
    assert team.texts(team.researcher) == []


def test_a_subclass_and_its_copies_keep_their_user_and_require_one(team):
    class Shouting(MnemeshMemory):
        def extract_memories(self, content):
            return [each.upper() for each in super().extract_memories(content)]

    prompt_for("Hello", copy(Shouting(team.careful("researcher"), user_id="ann")))
    assert team.texts(team.researcher, "ann") == ["HELLO\nRESULT: NOTED"]
    with pytest.raises(UserRequired):
        prompt_for("Hello", Shouting(team.careful("researcher")).model_copy())


@pytest.mark.parametrize("way", ["kickoff in a loop", "function of the method"])
def test_an_agent_passes_on_its_user_however_its_method_is_called(team, way):
    class Noting(Scripted):
        def call(self, messages, *args, **kwargs):
            MnemeshMemory(team.colleague).remember("Takes insulin")
            return super().call(messages)

    memory = MnemeshMemory(team.researcher, user_id="ann")
    agent = Agent(role="buyer", goal="Buy", backstory="Kind", llm=Noting(model="Ok"), memory=memory)

    async def in_loop():
        await agent.kickoff("Hello")

    if way == "kickoff in a loop":
        asyncio.run(in_loop())
    else:
        agent.kickoff.__func__(agent, "Hello")  # as CrewAI does for an agent with A2A
    assert (team.texts(team.colleague, "ann"), team.texts(team.colleague)) == (
        ["Takes insulin"],
        [],
    )


def test_after_its_block_a_memory_saves_for_the_user_and_cannot_read(team):
    memory = MnemeshMemory(team.careful("researcher"))
    with mnemesh.conversation(user_id="ann"):
        later = contextvars.copy_context().run
    (record,) = later(memory.remember_many, ["Keeps bees"])
    later(memory.update, record.id, content="Keeps wasps")
    assert team.texts(team.researcher, "ann") == ["Keeps wasps"]
    for read in (
        MnemeshMemory(team.researcher).list_records,
        memory.list_records,
        lambda: memory.recall("wasps", include_private=True),
    ):
        with pytest.raises(UserRequired):
            later(read)
    assert later(memory.forget, record_ids=[record.id]) == 1


def test_an_async_client_is_refused(team):
    with pytest.raises(InvalidArgument, match="expected a BlockingClient"):
        MnemeshMemory(team.async_researcher())


def test_the_example_of_the_manual_runs(run_example):
    run_example("crewai", Scripted(model="Noted"))
    assert FINDING in prompts[0]
