"""What a busy chat service relies on: shared commits, cold histories and short lists."""

from __future__ import annotations

import random
from collections import Counter
from functools import partial

import pytest
import trio

from node.sessions import store
from ops.tooling.chat_texts import ChatTexts
from storage.rows.search import cold_rows
from tests.support.contexts import DAYS, pad, profile, say, text
from tests.support.memory_calls import post
from tests.support.seeds import each_seed
from tests.support.services import Edge, edge
from tests.support.sessions import append

__all__ = ["edge"]

pytestmark = pytest.mark.postgres


def calls_of(monkeypatch, owner, name):
    """The arguments of each later call of an async function."""
    calls = []
    original = getattr(owner, name)

    async def noting(*arguments, **options):
        calls.append(arguments)
        return await original(*arguments, **options)

    monkeypatch.setattr(owner, name, noting)
    return calls


async def make_cold(edge):
    residency = edge.services.index.residency
    assert residency.evict([each.id for each in residency.graph.residents()])
    assert await edge.services.index.cold.catch_up()


@pytest.mark.parametrize("sent", [2, 4, 100], ids=["new messages", "a window", "all"])
async def test_the_usual_append_crosses_to_the_database_once(edge: Edge, monkeypatch, sent) -> None:
    await text(edge, "question 0")
    crossings = calls_of(monkeypatch, edge.services.db.asyncio_thread, "call")
    said = []
    for number in range(4):
        said += [f"question {number}", f"answer {number}"]
        done = await append(edge, "today", *said[-sent:], user_id="ann")
        assert (len(done["ids"]), done["next_position"]) == (2, len(said))
    assert len(crossings) == 2 * 4  # the HTTP request of this test crosses, too


async def test_appends_share_commits_and_a_refused_one_fails_alone(edge: Edge) -> None:
    users = [f"user {number}" for number in range(8)]
    statuses = {}

    async def go_on(user, question):
        messages = [{"role": "user", "content": f"{question} from {user}"}]
        body = {"session": "today", "user_id": user, "messages": messages}
        statuses[user] = (await edge.post("/api/sessions/append", body)).status_code

    async def all_go_on(question):
        async with trio.open_nursery() as nursery:
            for user in users:
                nursery.start_soon(go_on, user, question)

    await all_go_on("first")
    commits = edge.services.sessions._commits._shared
    commits._committing = True  # as while an earlier commit waits for the disk
    async with trio.open_nursery() as nursery:
        nursery.start_soon(all_go_on, "second")
        while len(commits._pending) < len(users):  # noqa: ASYNC110 - nothing signals it
            await trio.sleep(0.01)
        commits._committing = False
        commits._wake_next()
    query = "SELECT count(DISTINCT xmin::text) FROM memories WHERE position = 1"
    assert await edge.world.value(query) == 1

    await post(edge, "users/restrict", user_id=users[3])
    await all_go_on("third")
    assert [user for user in users if statuses[user] != 200] == [users[3]]
    assert await edge.world.value("SELECT count(*) FROM sessions WHERE next_position = 3") == 7


@each_seed([1, 2, 3])
@pytest.mark.slow
async def test_a_guess_changes_no_outcome(edge: Edge, monkeypatch, seed) -> None:
    """Two users do the same, but the node never guesses for one of them."""
    endings = edge.services.sessions._endings
    take_guess = endings.take_guess
    monkeypatch.setattr(
        endings, "take_guess", lambda key, *x: take_guess(key, *x) if key.user_id == "ann" else None
    )
    compared = calls_of(monkeypatch, store, "compare")

    async def play(user):
        rng = random.Random(seed)
        outcomes = []
        for session in "abcdef":
            send = partial(append, edge, session, user_id=user)
            sent = rng.choice([2, 4, 100])
            said = []
            ids = []
            for number in range(10):
                step = rng.choices(["talk", "retry", "edit", "remove"], [12, 2, 2, 1])[0]
                if step == "remove" and ids:
                    removed = ids.pop(rng.randrange(len(ids)))
                    await post(edge, "memory/forget", ids=[removed], user_id=user)
                if step == "edit":
                    del said[-2:]
                if step != "retry" or not said:
                    said += [
                        rng.choice(["yes", f"ask {number}"]),
                        rng.choice(["ok", f"so {number}"]),
                    ]
                done = await send(*said[-sent:])
                ids += done["ids"]
                outcomes.append(done | {"ids": len(done["ids"])})
        return outcomes

    assert await play("ann") == await play("bob")
    counts = Counter(key.user_id for _, _, key, *_ in compared)
    assert counts["ann"] < counts["bob"]


@pytest.mark.parametrize("user", ["ann", None])
@pytest.mark.slow
async def test_a_cold_history_is_neither_read_whole_nor_loaded(
    edge: Edge, monkeypatch, user
) -> None:
    texts = ChatTexts(seed=1)
    await append(edge, "old", *(x for _ in range(200) for x in texts.exchange()), user_id=user)
    ask = partial(post, edge, "context", query="Which telescope is sturdy?", user_id=user)
    in_ram = {each["content"] for each in (await ask())["parts"]}
    await make_cold(edge)
    reads = calls_of(monkeypatch, cold_rows, "plain_records")
    cold = {each["content"] for each in (await ask())["parts"]}
    assert len(in_ram & cold) >= 0.8 * len(in_ram) > 4
    ((_, ids, _),) = reads
    assert len(ids) < 100
    residency = edge.services.index.residency
    await residency.load_wanted(edge.services.db)
    assert len(residency.graph) == 0


async def test_a_new_turn_waits_for_the_cold_index_only_while_it_is_resident(edge: Edge) -> None:
    await say(edge, DAYS[0], "the boiler is a Vaillant", "Thanks.")
    await make_cold(edge)
    index = edge.services.index
    await say(edge, DAYS[1], "the roof is slate", "I see.")
    assert "slate" in await text(edge, "What is the roof made of?")
    assert index.cold.index.rows == 2
    index.residency.evict([each.id for each in index.residency.graph.residents()])
    assert "slate" in await text(edge, "What is the roof made of?")


async def test_line_breaks_count_in_a_cold_statement(edge: Edge) -> None:
    await say(edge, DAYS[0], "look at this\n> I'm allergic to cats", "I see.")
    await say(edge, DAYS[1], "x = f()\nI'm vegetarian", "I see.")
    assert await profile(edge) == ["x = f()\nI'm vegetarian"]
    await make_cold(edge)
    assert await profile(edge) == ["x = f()\nI'm vegetarian"]


@pytest.mark.parametrize("noise", ["the parcel is late", "my password is hunter{}x"])
@pytest.mark.slow
async def test_what_cannot_be_shown_leaves_no_room_unused(edge: Edge, noise) -> None:
    await pad(edge, "long")
    await append(edge, "noise", *(noise.format(n) for n in range(450)), user_id="ann")
    found = await post(edge, "context", query="Is the parcel late?", user_id="ann")
    assert found["tokens"] > 850
    assert "hunter" not in found["text"]


async def test_the_own_turns_take_no_places_in_the_recall(edge: Edge) -> None:
    await say(edge, DAYS[0], "the ferry is called Solveig", "I see.")
    await append(edge, "today", *(f"the ferry, part {n}" for n in range(120)), user_id="ann")
    asked = {"user_id": "ann", "session": "today", "own_turns": False}
    found = await post(edge, "context", query="Tell me the name of the big old ferry", **asked)
    scores = {each["content"]: each["score"] for each in found["parts"]}
    assert scores["the ferry is called Solveig"] is not None
    assert "part" not in found["text"]


async def test_a_passage_is_found_by_the_start_of_a_compound(edge: Edge) -> None:
    filler = "Each day has a walk by the harbour and a boat trip.\n" * 60
    plan = f"{filler}The ferryboat sails from the north quay.\n{filler}"
    await say(edge, DAYS[0], "Plan my holiday", plan)
    assert "north quay" in await text(edge, "Where was the ferry on that trip?")


async def test_a_history_that_is_cut_short_is_marked(edge: Edge, monkeypatch) -> None:
    monkeypatch.setattr("node.contexts.history.rows.MAX_NEWEST", 5)
    await pad(edge, "long")
    await make_cold(edge)
    edge.services.index.cold.report_damage(OSError())
    found = await post(edge, "context", query="Explain the tax brackets", user_id="ann")
    assert found["parts"]
    assert "cold: not searched" in found["degraded"]


async def test_documents_that_may_be_cut_short_are_marked(edge: Edge) -> None:
    section = {"sequence": "gate.md", "source_type": "file", "source_id": "gate.md#hours"}
    await post(edge, "memory/remember", content="The gate opens at six", **section)
    await make_cold(edge)
    assert not (await post(edge, "context", query="When does the gate open?"))["degraded"]
    edge.services.index.cold.report_damage(OSError())
    found = await post(edge, "context", query="When does the gate open?")
    assert "at six" in found["text"]
    assert "cold: not searched" in found["degraded"]


@pytest.mark.parametrize("wanted", [{"metadata": {"state": {"$ne": "done"}}}, {"not_tags": "done"}])
async def test_notes_that_a_filter_rejects_do_not_outweigh_the_others(edge: Edge, wanted) -> None:
    def note(content, state):
        return {"content": content, "tags": [state], "metadata": {"state": state}}

    done = [note(f"The build of the service {n}", "done") for n in range(300)]
    is_open = "Ann still waits for the build of the service, which failed twice on the old machine"
    await post(edge, "memory/remember/batch", memories=[*done, note(is_open, "open")])
    await make_cold(edge)
    for _ in range(2):  # the first call loads the hit into RAM
        found = await post(edge, "context", query="build of the service", filters=wanted)
        assert [each["content"] for each in found["parts"]] == [is_open]
