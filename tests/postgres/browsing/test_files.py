"""A file by its plain name: in order, at a date, searched for a string, and compared."""

from __future__ import annotations

import random
from typing import Any, Final

import pytest

from node.contexts.tokens import count_tokens
from storage.model import ReadPolicy
from tests.support.file_histories import store_history
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

SSL: Final = "advanced/ssl.md@k3j5x2"
HISTORY: Final = {
    "2018-01-01": {
        "Versions": "We test on Python 2.7.\nPyPy works too.\nAsk on the list.",
        "Proxies": "Set HTTP_PROXY.",
        "Keys": "Pass a path.",
    },
    "2020-01-01": {
        "Intro": "Certificates are verified.",
        "Versions": "We test on Python 2.7.\nPyPy works too.\nAsk on the forum.",
        "Proxies": "Set HTTP_PROXY.",
        "Keys": "Pass a path.",
    },
    "2022-01-01": {
        "Intro": "Certificates are verified.",
        "Versions": "We test on Python 3.7.\nPyPy works too.\nAsk on the forum.",
        "Keys": "Pass a path.",
    },
}


async def ask(edge: Edge, operation: str, **fields: Any) -> dict[str, Any]:
    folder = "memory" if operation in ("versions", "recall", "get") else "memories"
    found: dict[str, Any] = (await edge.post(f"/api/{folder}/{operation}", fields)).json()
    return found


async def listed(edge: Edge, **query: Any) -> list[str]:
    """The texts of all pages."""
    page = (await edge.get("/api/memories", params=query)).json()
    texts = [each["content"] for each in page["memories"]]
    if "nextCursor" in page:
        texts += await listed(edge, **query | {"cursor": page["nextCursor"]})
    return texts


@pytest.mark.parametrize(
    "name", [SSL, "advanced/ssl.md", "ssl.md", "./ssl.md", "docs/advanced/ssl.md"]
)
async def test_a_file_is_found_by_its_plain_name(edge: Edge, name: str) -> None:
    await store_history(edge, SSL, HISTORY)
    await store_history(edge, "advanced/other.md@aaaaaa", {"2020-01-01": {"Keys": "Pass a key."}})
    texts = await listed(edge, sequence=name, brief="true")
    assert [each.partition(":")[0] for each in texts] == ["Intro", "Versions", "Keys"]
    hits = (await ask(edge, "recall", query="keys pass", filters={"sequence": name}))["results"]
    assert {each["sequence"] for each in hits} == {SSL}
    wanted = {"query": "Which keys do I pass?", "filters": {"sequence": name}}
    text = (await edge.post("/api/context", wanted)).json()["text"]
    assert "Pass a path." in text
    assert "Pass a key." not in text


async def test_an_ambiguous_name_lists_the_files_that_the_agent_may_read(edge: Edge) -> None:
    await edge.world.agent("stranger", project_id=await edge.world.project("other"))
    for sequence in ("docs/index.md@aaaaaa", "docs/index.md@bbbbbb", "api/index.md@cccccc"):
        await store_history(edge, sequence, {"2020-01-01": {"Start": sequence}})
    await store_history(edge, "old/index.md@dddddd", {"2020-01-01": {"A": "b"}, "2021-01-01": {}})
    await store_history(edge, "hr/index.md@eeeeee", {"2020-01-01": {"Pay": "x"}}, "stranger")
    answer = await edge.get("/api/memories", params={"sequence": "index.md"})
    assert answer.json()["error"] == (
        "sequence matches 3 files; use one of these: "
        "api/index.md, docs/index.md@aaaaaa, docs/index.md@bbbbbb"
    )
    assert len(await listed(edge, sequence="api/index.md")) == 1
    assert await listed(edge, sequence="hr/index.md") == []
    assert await listed(edge, sequence="index.md", as_of="2010-01-01") == []
    assert await listed(edge, sequence="old/index.md", as_of="2020-06-01") == ["A\n\nb"]


async def test_a_thread_keeps_its_own_name(edge: Edge) -> None:
    await store_history(edge, SSL, HISTORY)
    for sequence in ("ssl.md", "ann@server"):
        await edge.post("/api/memory/remember", {"content": sequence, "sequence": sequence})
    assert await listed(edge, sequence="ssl.md") == ["ssl.md"]
    assert await listed(edge, sequence="ann") == []


@pytest.mark.parametrize("seed", range(3))
async def test_a_file_has_the_order_that_it_had_at_each_date(edge: Edge, seed: int) -> None:
    rng = random.Random(seed)
    sections = [(f"First {number}", "text") for number in range(4)]
    versions = {}
    for year in range(2010, 2017):
        del sections[rng.randrange(len(sections))]
        edited = rng.randrange(len(sections))
        sections[edited] = (sections[edited][0], f"edited in {year}")
        for number in range(rng.randint(1, 2)):
            sections.insert(rng.randint(0, len(sections)), (f"New {year} {number}", "text"))
        versions[f"{year}-01-01"] = dict(sections)
    await store_history(edge, SSL, versions)
    for day, then in versions.items():
        expected = [f"{heading}\n\n{body}" for heading, body in then.items()]
        assert await listed(edge, sequence="ssl.md", as_of=day, limit=3) == expected, day


async def test_a_list_ends_at_its_budget_and_goes_on(edge: Edge) -> None:
    releases = {f"1.{number}": "We have fixed a fault. " * 40 for number in range(8)}
    await store_history(edge, "app/CHANGELOG.md@aaaaaa", {"2020-01-01": releases})
    query = {"sequence": "CHANGELOG.md", "max_tokens": 700}
    assert len((await edge.get("/api/memories", params=query)).json()["memories"]) == 2
    assert len(await listed(edge, **query)) == 8
    brief = (await edge.get("/api/memories", params=query | {"brief": "true"})).json()["memories"]
    assert len(brief) == 8
    assert brief[0]["content"] == f"1.0: {'We have fixed a fault. ' * 3}We have…"


async def test_a_search_shows_the_lines_with_their_file_and_heading(edge: Edge) -> None:
    ids = await store_history(edge, SSL, HISTORY)
    found = await ask(edge, "find", text="PYTHON 3.")
    assert found["text"] == (
        f"advanced/ssl.md > Versions (2022-01-01; id {ids['Versions'][2]})\n"
        "  We test on Python 3.7."
    )
    assert (await ask(edge, "find", text="python 2.7"))["text"] == "nothing found"
    (then,) = (await ask(edge, "find", text="2.7", filters={"as_of": "2019-01-01"}))["entries"]
    assert (then["id"], then["held_until"][:10]) == (ids["Versions"][0], "2020-01-01")


async def test_a_section_that_is_older_than_its_place_has_both_dates(edge: Edge) -> None:
    await store_history(edge, "app/CHANGELOG.md@aaaaaa", {"2020-01-01": {"1.0": "A fix."}})
    await edge.world.change("UPDATE memories SET held_from = '2021-01-01T00:00Z'")
    found = await ask(edge, "find", text="fix")
    assert "1.0 (2020-01-01, in place from 2021-01-01; id " in found["text"]


async def test_a_search_of_all_wordings_says_when_a_line_came_and_went(edge: Edge) -> None:
    ids = await store_history(edge, SSL, HISTORY)
    found = await ask(edge, "find", text="on python", include_superseded=True, short_ids=True)
    assert found["text"].splitlines() == [
        f"advanced/ssl.md > Versions (2018-01-01 until 2022-01-01; id {ids['Versions'][1][:8]})",
        "  We test on Python 2.7.",
        f"advanced/ssl.md > Versions (2022-01-01; id {ids['Versions'][2][:8]})",
        "  We test on Python 3.7.",
    ]


@pytest.mark.parametrize(
    ("text", "is_found"),
    [("100%", True), ("a_b", True), ("a%b", False), ("C:\\tmp", True), ("GRÜN", True)],
)
async def test_a_string_is_no_pattern(edge: Edge, text: str, is_found: bool) -> None:
    line = f"{'Straße ' * 200}100% of a_b are grün in c:\\tmp{' and so on' * 50}"
    await edge.post("/api/memory/remember", {"content": line})
    found = await ask(edge, "find", text=text)
    assert (text.lower() in found["text"]) is is_found
    assert len(found["text"]) < 400


@pytest.mark.parametrize("text", ["", " ", "two\nlines", "\x00", "x" * 257])
async def test_a_search_refuses_what_is_no_line(edge: Edge, text: str) -> None:
    assert (await ask(edge, "find", text=text))["error"].startswith("text ")


async def test_a_search_stays_within_its_budget_and_skips_nothing(edge: Edge) -> None:
    texts = [f"Note {number} is about the gate" for number in range(12)] + ["gate " * 50 + "\n"] * 1
    texts.append("\n".join(f"Line {number}: {'the gate ' * 30}" for number in range(12)))
    await edge.post("/api/memory/remember/batch", {"memories": [{"content": x} for x in texts]})
    given: dict[str, Any] = {"text": "gate", "max_tokens": 150}
    ids = []
    while given.get("cursor", "") is not None:
        page = await ask(edge, "find", **given)
        assert count_tokens(page["text"]) <= 150
        ids += [each["id"] for each in page["entries"]]
        given["cursor"] = page.get("nextCursor")
        if given["cursor"]:
            assert page["text"].endswith(f"\n{page['omitted']} more with cursor {len(ids)}")
    assert len({*ids}) == len(ids) == len(texts)


async def test_a_diff_has_the_added_changed_and_removed_sections(edge: Edge) -> None:
    ids = await store_history(edge, SSL, HISTORY)
    found = await ask(edge, "diff", sequence="ssl.md", since="2019-01-01")
    assert found["text"].splitlines() == [
        f"added Intro (2020-01-01; id {ids['Intro'][0]})",
        "  Certificates are verified.",
        f"changed Versions (2022-01-01; id {ids['Versions'][2]})",
        "  - We test on Python 2.7.",
        "  + We test on Python 3.7.",
        "  - Ask on the list.",
        "  + Ask on the forum.",
        f"removed Proxies (2018-01-01 until 2022-01-01; id {ids['Proxies'][0]})",
        "  Set HTTP_PROXY.",
    ]
    between = {"sequence": "ssl.md", "since": "2020-01-01", "until": "2022-01-01"}
    changes = [each["change"] for each in (await ask(edge, "diff", **between))["entries"]]
    assert changes == ["added", "changed"]
    assert (await ask(edge, "diff", sequence="ssl.md", since="2023-01-01"))["text"] == "no changes"


async def test_a_diff_of_an_unknown_file_names_those_that_exist(edge: Edge) -> None:
    await store_history(edge, SSL, HISTORY)
    refused = await ask(edge, "diff", sequence="ssl.rst", since="2019-01-01")
    assert refused["error"] == "no such file or thread; there are: advanced/ssl.md"
    backwards = await ask(edge, "diff", sequence="ssl.md", since="2020-01-01", until="2019-01-01")
    assert backwards["error"] == "until must be after since"


async def test_each_version_leads_to_all_for_the_author_and_a_colleague(edge: Edge) -> None:
    project = await edge.world.project("team")
    for name in ("ann", "bob"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    ids = (await store_history(edge, SSL, HISTORY, "ann"))["Versions"]
    answers = [
        await ask(edge, "versions", id=each, agent_id=agent)
        for each in ids
        for agent in ("ann", "bob")
    ]
    assert all(each == answers[0] for each in answers)
    periods = [(x["id"], x["held_from"][:4], x.get("held_until")) for x in answers[0]["entries"]]
    assert periods == [
        (ids[0], "2018", "2020-01-01T00:00:00.000Z"),
        (ids[1], "2020", "2022-01-01T00:00:00.000Z"),
        (ids[2], "2022", None),
    ]
    assert (await ask(edge, "versions", id=ids[0]))["code"] == "not_found"


async def test_a_superseded_memory_is_read_only_on_request(edge: Edge) -> None:
    (old,) = (await store_history(edge, SSL, HISTORY))["Proxies"]
    assert (await edge.get(f"/api/memory/{old}")).status_code == 404
    found = (await edge.get(f"/api/memory/{old}", params={"include_superseded": "true"})).json()
    assert (found["superseded_at"][:10], found["superseded_by"]) == ("2022-01-01", None)
    assert (await ask(edge, "get", ids=[old]))["missing"] == [old]
    assert (await ask(edge, "get", ids=[old], include_superseded=True))["memories"] == [found]
    assert len((await ask(edge, "versions", id=old))["entries"]) == 1


async def test_a_context_of_an_earlier_time_says_until_when_a_wording_held(edge: Edge) -> None:
    await store_history(edge, SSL, HISTORY)
    wanted = {"query": "How do I set proxies?", "as_of": "2019-01-01"}
    text = (await edge.post("/api/context", wanted)).json()["text"]
    assert "2018-01-01 [held until 2022-01-01] Proxies\n  Set HTTP_PROXY." in text
