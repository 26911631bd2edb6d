"""A model reads and corrects what its colleagues stored."""

from __future__ import annotations

import re
import sys
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

import pytest
import trio

from node.mcp.memory_views import authorship
from storage.model import ReadPolicy
from tests.support.mcp_calls import over_stdio, tool, tool_text
from tests.support.services import Edge, edge, served
from tests.support.sessions import call

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

ROOT: Final = Path(__file__).parents[3]
BUYER: Final = "/mcp?agent=buyer"
ID: Final = re.compile(r"\[([0-9a-f]{8})\]")
ROWS: Final = [f"Row {number} lists a supplier of screws and washers." for number in range(900)]
CATALOGUE: Final = "\n".join(
    [*ROWS[:500], "Tarn sells brakes for 14 euros.", *ROWS[500:], "So we order on Monday."]
)


async def found_team(edge: Edge) -> None:
    project = await edge.world.project("team")
    for name in ("scout", "buyer", "checker"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)


async def say(edge: Edge, agent: str, text: str, **message: Any) -> None:
    """Add a turn to the run, a second after the one before."""
    edge.world.now[0] += timedelta(seconds=1)
    messages = [{"role": "assistant", "name": agent, "content": text} | message]
    await call(edge, "append", agent_id=agent, session="run-1", messages=messages, only_new=True)


async def note(edge: Edge, agent: str, text: str, **fields: Any) -> str:
    answer = await edge.post("/api/memory/remember", {"agent_id": agent, "content": text} | fields)
    memory_id: str = answer.json()["id"]
    return memory_id


async def both(edge: Edge, name: str, **arguments: Any) -> tuple[dict[str, Any], str]:
    """The fields and the text that the buyer gets from a tool that can be repeated."""
    text = await tool_text(edge, name, arguments, place=BUYER)
    return await tool(edge, name, arguments, place=BUYER), text


@pytest.mark.parametrize("budget", [{}, {"max_tokens": 150}])
async def test_a_long_hit_is_quoted_where_it_matches(edge: Edge, budget: dict[str, int]) -> None:
    await found_team(edge)
    await note(edge, "scout", CATALOGUE)
    found, text = await both(edge, "recall", query="What do brakes cost at Tarn?", **budget)
    (hit,) = found["memories"]
    assert "Tarn sells brakes for 14 euros." in hit["content"]
    assert len(hit["content"]) < 800
    assert (hit["passage"], hit["characters"]) == (True, len(CATALOGUE))
    assert hit["content"] in text
    assert f"a passage from {len(CATALOGUE)} characters; use get_memory" in text
    assert budget or hit["content"].endswith("So we order on Monday.")


@pytest.mark.parametrize(
    ("rows", "tokens", "is_whole"), [(30, 4_000, True), (100, 4_000, False), (100, 20_000, True)]
)
async def test_a_hit_stays_whole_if_it_is_small_beside_the_budget(
    edge: Edge, rows: int, tokens: int, is_whole: bool
) -> None:
    await found_team(edge)
    content = "\n".join(ROWS[:rows])
    await note(edge, "scout", content)
    found, _ = await both(edge, "recall", query="supplier of screws", max_tokens=tokens)
    (hit,) = found["memories"]
    assert (hit["content"] == content) is is_whole
    assert ("characters" not in hit) is is_whole


@pytest.mark.parametrize("ending", ["```\nprint(total)\n```", "QUJD" * 500])
async def test_a_passage_does_not_end_with_a_piece_of_code_or_data(edge: Edge, ending: str) -> None:
    await found_team(edge)
    await note(edge, "scout", f"{CATALOGUE}\n{ending}")
    found, _ = await both(edge, "recall", query="What do brakes cost at Tarn?")
    (hit,) = found["memories"]
    assert "14 euros" in hit["content"]
    assert ending[-3:] not in hit["content"]


async def test_neighbours_have_their_authors_and_stay_short(edge: Edge) -> None:
    await found_team(edge)
    long = "\n".join([*ROWS[:100], "The ferry takes bicycles.", *ROWS[100:200]])
    await say(edge, "checker", "Good morning")
    await say(edge, "checker", long)
    await say(edge, "scout", "Does the ferry leave at noon?")
    await say(edge, "checker", "No, an hour later.", role="user", name=None)
    found, text = await both(edge, "recall", query="ferry leave at noon", limit=1, around=1)
    (hit,) = found["memories"]
    before, after = hit["neighbours"]
    assert hit["after"] == ["No, an hour later."]
    assert "The ferry takes bicycles." in hit["before"][0]
    assert (before["side"], before["agent"], before["characters"]) == (
        "before",
        "checker",
        len(long),
    )
    assert (after["side"], after["who"]) == ("after", "user")
    assert "before, from checker: " in text
    assert f"use get_memory for the full text; id {before['id'][:8]})" in text
    assert text.endswith("after, from checker, said by user: No, an hour later.")
    assert len(text) < 1_300


async def test_every_memory_names_its_author_and_its_session(edge: Edge) -> None:
    await found_team(edge)
    await say(edge, "scout", "Lumo delivers the cells in two weeks.")
    own = await note(edge, "buyer", "The budget is tight")
    (turn,) = (await tool(edge, "list_memories", {"agent": "scout"}, place=BUYER))["memories"]
    for name, given in (
        ("recall", {"query": "Lumo cells", "limit": 1}),
        ("list_memories", {"sequence": "run-1"}),
        ("get_memory", {"id": turn["id"]}),
    ):
        text = await tool_text(edge, name, given, place=BUYER)
        assert f", turn, from scout, session run-1; id {turn['id'][:8]})" in text, name
    version = (await tool(edge, "get_memory", {"id": own}, place=BUYER))["version"]
    assert (await tool_text(edge, "get_memory", {"id": own}, place=BUYER)).endswith(
        f", fact, version {version}; id {own[:8]})"
    )


@pytest.mark.parametrize(
    ("memory", "named"),
    [
        ({"agent": "buyer", "who": "user"}, ["said by user"]),
        ({"agent": "scout", "who": "Scout"}, ["from scout"]),
        ({"agent": "buyer", "node": "laptop", "who": "buyer"}, ["from buyer on laptop"]),
        ({"node": "laptop", "who": "eve"}, ["from an agent on laptop", "said by eve"]),
    ],
)
def test_an_author_is_named_once(memory: dict[str, str], named: list[str]) -> None:
    assert authorship(memory, "buyer") == named


@pytest.mark.parametrize("agents", [("scout",), ("scout", "checker")])
async def test_a_run_of_long_turns_is_listed_once_and_in_order(
    edge: Edge, agents: tuple[str, ...]
) -> None:
    await found_team(edge)
    for number in range(7):
        await say(edge, agents[number % len(agents)], f"{number} " + " ".join(ROWS[:250]))
    given: dict[str, Any] = {"sequence": "run-1", "max_tokens": 10_000}
    pages = []
    for _ in range(7):
        page = await tool(edge, "list_memories", given, place=BUYER)
        pages.append("".join(each["content"][0] for each in page["memories"]))
        if "next_cursor" not in page:
            break
        given["cursor"] = page["next_cursor"]
    assert pages == ["01", "23", "45", "6"]


async def test_changing_a_colleagues_memory_names_its_owner(edge: Edge) -> None:
    await found_team(edge)
    theirs = await note(edge, "scout", "Kessa has motors in stock")
    own = await note(edge, "buyer", "The budget is tight")
    refusal = {
        "code": "not_found",
        "error": f"memory {theirs} belongs to the agent scout, and only its author can change or "
        "forget it; to correct it, remember the right statement with its id in `replaces`",
    }
    assert await tool(edge, "update_memory", {"id": theirs, "content": "x"}, place=BUYER) == refusal
    assert await tool(edge, "forget", {"ids": [own, theirs]}, place=BUYER) == refusal
    for verb in ("delete", "forget"):
        answer = await edge.post(f"/api/memory/{verb}", {"agent_id": "buyer", "ids": [own, theirs]})
        assert (answer.status_code, answer.json()) == (404, refusal)
    assert "error" not in await tool(edge, "get_memory", {"id": own}, place=BUYER)
    await note(edge, "checker", "Kessa has no motors", replaces=[theirs])
    late = await tool(edge, "forget", {"ids": [theirs]}, place=BUYER)
    assert late["error"].endswith("forget it; it has been replaced already")


async def test_a_hidden_memory_is_refused_like_an_unknown_one(edge: Edge) -> None:
    await found_team(edge)
    await edge.world.agent("stranger", project_id=await edge.world.project("other"))
    hidden = [
        "0" * 32,
        await note(edge, "scout", "My own doubts", visibility="private"),
        await note(edge, "scout", "Ada's address", user_id="ada", visibility="global"),
        await note(edge, "stranger", "Another team's plan"),
    ]
    plain = {"error": "memory not found", "code": "not_found"}
    for each in hidden:
        assert await tool(edge, "update_memory", {"id": each, "pinned": True}, place=BUYER) == plain
        assert await tool(edge, "forget", {"ids": [each]}, place=BUYER) == plain


async def test_a_correction_confirms_what_it_replaced(edge: Edge) -> None:
    await found_team(edge)
    theirs = await note(edge, "scout", "Kessa has motors in stock")
    own = await note(edge, "buyer", " ".join(ROWS[:9]))
    found, text = await both(edge, "remember", content="Kessa has no motors", replaces=[theirs])
    assert text.splitlines() == [
        f"stored: {found['id'][:8]}",
        f"   replaced {theirs[:8]} from scout: Kessa has motors in stock",
    ]
    assert found["replaces"] == [
        {"id": theirs, "agent": "scout", "content": "Kessa has motors in stock"}
    ]
    items = [
        {"content": "Kessa is closed", "replaces": [theirs]},
        {"content": "We need no screws", "replaces": [own]},
        {"content": "Lumo sells cells"},
    ]
    found, text = await both(edge, "remember_many", memories=items)
    assert ["replaces" in each for each in found["results"]] == [False, True, False]
    (confirmed,) = (line for line in text.splitlines() if line.startswith(" "))
    assert confirmed == f"   replaced {own[:8]}: {' '.join(ROWS)[:100]}…"


async def test_a_correction_that_the_author_does_not_read_is_not_called_a_replacement(
    edge: Edge,
) -> None:
    project = await edge.world.project("team")
    await edge.world.agent("buyer", ReadPolicy.SHARED, project_id=project)
    await edge.world.agent("hermit", ReadPolicy.ISOLATED, project_id=project)
    theirs = await note(edge, "hermit", "Kessa has motors in stock")
    found, text = await both(edge, "remember", content="Kessa has no motors", replaces=[theirs])
    assert found["replaces"][0]["still_current"] is True
    assert f"recorded as a correction of {theirs[:8]} from hermit, which stays current here" in text
    assert "error" not in await tool(edge, "get_memory", {"id": theirs}, place=BUYER)


@pytest.mark.slow
@pytest.mark.parametrize("is_repository", [False, True])
async def test_an_entry_of_a_context_is_corrected_by_the_id_that_it_shows(
    served: Edge, tmp_path: Path, is_repository: bool
) -> None:
    await found_team(served)
    await say(served, "scout", "Lumo delivers the cells in two weeks.")
    folder = tmp_path / "work"
    folder.mkdir()
    if is_repository:
        await trio.run_process(["git", "init", "--quiet", str(folder)])
    command = [sys.executable, "-m", "node.cli.main", "mcp", "--agent", "buyer"]
    environment = served.environment | {"PYTHONPATH": str(ROOT)}
    async with over_stdio(command, environment, "legacy", folder) as client:

        async def said(name: str, **arguments: Any) -> str:
            answer = await client.call_tool(name, arguments)
            assert not answer.is_error, answer
            return answer.content[0].text  # type: ignore[union-attr]

        context = await said("context", query="When does Lumo deliver the cells?")
        (entry,) = (line for line in context.splitlines() if "two weeks" in line)
        (old,) = ID.findall(entry)
        done = await said("remember", content="Lumo delivers the cells in May.", replaces=[old])
        assert f"replaced {old} from scout" in done
        context = await said("context", query="When does Lumo deliver the cells?")
        assert "in May" in context
        assert "two weeks" not in context


async def test_an_edit_of_a_version_that_has_changed_is_refused(edge: Edge) -> None:
    note = {"id": (await tool(edge, "remember", {"content": "Checklist: tag"}))["id"]}
    reads = {"get_memory": note, "recall": {"query": "checklist"}, "list_memories": {}}
    shown = [await tool_text(edge, name, given) for name, given in reads.items()]
    (version,) = {text.partition(", version ")[2].partition(";")[0] for text in shown}
    first, second = [
        await tool(edge, "update_memory", note | {"content": text, "if_version": version})
        for text in ("Checklist: tag, sign", "Checklist: tag, warm")
    ]
    assert (second["code"], second["version"]) == ("version_conflict", first["version"])
    assert (await tool(edge, "get_memory", note))["content"] == "Checklist: tag, sign"
