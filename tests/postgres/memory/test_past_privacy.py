"""What must not stay in the earlier wordings of sections, and what must follow a new wording."""

from __future__ import annotations

from base64 import b64encode
from random import Random

import pytest

from tests.postgres.memory.test_import_history import (
    SECRET,
    THREE_PORTS,
    id_of,
    port_is,
    repo,
    sections,
    spans,
    sync,
    with_three_ports,
)
from tests.support.commands import done
from tests.support.memory_calls import post
from tests.support.services import edge, served

__all__ = ["edge", "repo", "served"]

pytestmark = pytest.mark.slow

KEY_LINES = [b64encode(Random(line).randbytes(48)).decode() for line in range(50)]
KEY = "\n".join(["-----BEGIN RSA PRIVATE KEY-----", *KEY_LINES, "-----END RSA PRIVATE KEY-----"])
ADDRESS = "Olga Brandt lives at Ulmenweg 9."
WITH_SECRETS = {
    "key": (f"# Login\n\nUse this one.\n\n{KEY}\n", KEY_LINES),
    "private": (
        "# Login\n\nAsk.\n\n<private>\n\n## Floor\n\nSeven euros.\n\n</private>",
        ["Seven"],
    ),
    "heading": (f"# Login {SECRET}\n\nUse the jump server.", [SECRET]),
    "front matter": ("---\npassword: Tr0ub4dor-xx91\n---\n# Login\n\nUse it.", ["Tr0ub4dor"]),
}


async def shared(served) -> str:
    return str([row for row in await sections(served) if row["visibility"] == "global"])


@pytest.mark.parametrize("in_steps", [False, True])
@pytest.mark.parametrize("name", ["ops.md", "ops.txt"])
@pytest.mark.parametrize("kind", WITH_SECRETS)
async def test_no_part_of_a_removed_secret_stays_shared(served, repo, kind, name, in_steps):
    text, secrets = WITH_SECRETS[kind]
    repo.commit("2021-01-01", {name: text})
    if in_steps:
        await sync(served, repo)
    repo.commit("2022-01-01", {name: "# Login\n\nAsk Ann"})
    await sync(served, repo)
    await sync(served, repo, "--restart")
    kept = await shared(served) if in_steps else str(await sections(served))
    assert [each for each in secrets if each in kept] == []
    assert "Ask Ann" in await shared(served)


async def test_the_wordings_before_one_with_a_secret_are_kept(served, repo):
    repo.commit("2021-01-01", {"ops.md": port_is(7001)})
    repo.commit("2022-01-01", {"ops.md": f"---\ntoken: {SECRET}\n---\n{port_is(7002)}"})
    repo.commit("2023-01-01", {"ops.md": port_is(7003)})
    await sync(served, repo)
    assert await spans(served) == [
        ("7001", "2021-01-01", "2022-01-01", "7003"),
        ("7003", "2023-01-01", None, None),
    ]


def paragraphs(*names: str) -> str:
    return "\n\n".join(" ".join(f"{name}{at} is here." for at in range(35)) for name in names)


PEOPLE = "# People\n\nThe office opens at nine in the morning."
WAYS = {
    "split off": [f"{PEOPLE} {ADDRESS}", f"{PEOPLE}\n\n# Address\n\n{ADDRESS}"],
    "brought back": [f"{PEOPLE}\n# Address\n{ADDRESS}", PEOPLE, f"{PEOPLE}\n# Address\n{ADDRESS}"],
    "shifted": [
        f"# Log\n\n{paragraphs('a', 'b')}\n\n{ADDRESS}",
        f"# Log\n\n{paragraphs('x', 'y', 'z', 'a', 'b')}\n\n{ADDRESS} She has a dog.",
    ],
}


async def with_address(served, repo, way: str) -> str:
    for year, text in enumerate(WAYS[way], 2021):
        repo.commit(f"{year}-01-01", {"a.md": text})
    await sync(served, repo)
    rows = await sections(served)
    (row,) = (each for each in rows if "Olga" in each["content"] and not each["superseded_by"])
    return row["id"].hex()


@pytest.mark.parametrize("way", WAYS)
async def test_forgetting_reaches_every_wording_with_the_sentence(served, repo, way):
    await done(served, "forget", await with_address(served, repo, way), "--yes")
    await sync(served, repo)
    assert "Olga" not in str(await sections(served))
    assert await sections(served)


@pytest.mark.parametrize("way", WAYS)
async def test_those_wordings_are_deleted_and_recovered_with_it(served, repo, way):
    present = await with_address(served, repo, way)
    before = {row["id"] for row in await sections(served)}
    await done(served, "delete", present, "--yes")
    assert "Olga" not in str(await sections(served))
    await done(served, "recover", present)
    assert {row["id"] for row in await sections(served)} == before


async def test_a_sentence_that_another_section_still_has_takes_no_wording_along(served, repo):
    common = "Ask the office if anything is unclear."
    for year in (2021, 2022):
        files = {"a.md": f"# A\n{common} It costs {year}", "b.md": f"# B\n{common} Go left"}
        repo.commit(f"{year}-01-01", files)
    await sync(served, repo)
    await done(served, "forget", await id_of(served, "left"), "--yes")
    assert [each[0] for each in await spans(served)] == ["2021", "2022"]


async def test_a_section_that_its_agent_has_replaced_stays_linked_to_its_past(served, repo):
    await sync(served, with_three_ports(repo))
    await post(served, "memory/remember", content="No", replaces=[await id_of(served, "7003")])
    repo.commit("2024-01-01", {"ops.md": "# Ops\n## Port\nAsk Ann"})
    await sync(served, repo)
    assert (await spans(served))[2] == ("7003", "2023-01-01", "2024-01-01", "Ann")
    await done(served, "forget", await id_of(served, "Ann"), "--yes")
    assert await spans(served) == []


async def test_a_new_wording_gets_the_tags_and_the_pin_that_a_person_added(served, repo):
    repo.commit("2021-01-01", {"ops.md": f"---\ntags: [draft]\n---\n{port_is(7001)}"})
    await sync(served, repo)
    await post(
        served, "memory/modify", id=await id_of(served, "7001"), add_tags=["keep"], pinned=True
    )
    for year in (2, 3):
        repo.commit(f"202{year}-01-01", {"ops.md": port_is(7000 + year)})
        await sync(served, repo)
    present = await post(served, "memory/recall", query="Quillon listens", limit=1)
    assert [(each["tags"], each["pinned"]) for each in present["results"]] == [(["keep"], True)]


async def test_a_deleted_section_is_stored_again_with_its_date(served, repo):
    await sync(served, with_three_ports(repo))
    await done(served, "delete", await id_of(served, "7003"), "--yes")
    await sync(served, repo)
    assert await spans(served) == THREE_PORTS[2:]
    await sync(served, repo, "--restart")
    assert await spans(served) == THREE_PORTS


async def test_a_restart_brings_back_the_past_that_a_sync_has_deleted(served, repo):
    await sync(served, with_three_ports(repo))
    repo.commit("2024-01-01", {"ops.md": None, "other.md": "Go left"})
    await done(served, "import", str(repo), "--sync", "--yes")
    await sync(served, repo, "--restart")
    assert (await spans(served))[:3] == [
        *THREE_PORTS[:2],
        ("7003", "2023-01-01", "2024-01-01", None),
    ]


async def test_a_plain_file_name_selects_what_to_forget(served, repo):
    with_three_ports(repo).commit("2024-01-01", {"other.md": "Go left"})
    await sync(served, repo)
    await post(served, "memory/forget", filters={"sequence": "ops.md"})
    assert [each[0] for each in await spans(served)] == ["left"]


async def test_the_neighbours_of_a_hit_are_those_of_its_time(served, repo):
    for year, gate in ((2021, "red"), (2022, "blue")):
        repo.commit(
            f"{year}-01-01", {"ops.md": f"{port_is(7001)}## 2020-01-01\nThe gate is {gate}"}
        )
    await sync(served, repo)
    fields = {"query": "Quillon listens", "as_of": "2021-06-01", "around": 1, "limit": 1}
    answer = str(await post(served, "memory/recall", **fields))
    assert ("is red" in answer, "is blue" in answer) == (True, False)
