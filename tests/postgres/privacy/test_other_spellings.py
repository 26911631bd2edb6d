"""An erasure names the other spellings of a user's id, to callers who may list those users."""

from __future__ import annotations

import json
import logging
from typing import Any

import pytest

from erasure import bundle
from storage.rows.deletion import erasures
from tests.support.commands import run
from tests.support.hostile_histories import stored_bytes
from tests.support.services import Edge, edge, served
from tests.support.user_erasures import ANN, BOB, WHOSE, ok, remember, texts

__all__ = ["edge", "served"]

pytestmark = [pytest.mark.postgres, pytest.mark.slow]

PEOPLE = (
    {"ann", "Ann", " ANN ", "a\N{ZERO WIDTH SPACE}nn", "\N{FULLWIDTH LATIN CAPITAL LETTER A}nn"},
    {"anna"},
    {"a_n"},
    {"zoë", "ZOË", "zoe\N{COMBINING DIAERESIS}"},
    {"zoe"},
    {"strauß", "STRAUSS", "STRAUẞ"},
    {"ilkay", "İlkay", "ILKAY", "\N{LATIN SMALL LETTER DOTLESS I}lkay"},
    {"σοφός", "ΣΟΦΌΣ"},
)


@pytest.fixture
async def shop(served: Edge) -> Edge:
    for name in ("support", "sales"):
        await served.services.registry.put(name)
    return served


async def named(shop: Edge, user: str, **options: Any) -> list[str]:
    """The spellings that a dry run names."""
    asked = WHOSE | {"user_id": user, "dry_run": True}
    return list((await ok(shop, "/api/erasures/user", asked, **options)).get("other_spellings", ()))


async def test_ids_that_differ_only_in_case_or_form_name_each_other(shop: Edge) -> None:
    for user in set().union(*PEOPLE):
        await remember(shop, user, "Likes tea")
    for spellings in PEOPLE:
        for user in spellings:
            assert await named(shop, user) == sorted(spellings - {user})
    found = await ok(shop, "/api/users/find", {"contains": "Strauss"})
    assert {each["user_id"] for each in found["users"]} == {"strauß", "STRAUSS", "STRAUẞ"}


@pytest.mark.parametrize("text", ["strauss@", "STRAUß@", "auẞ"])
async def test_a_part_of_an_id_finds_it_in_any_spelling(shop: Edge, text: str) -> None:
    spellings = {"eva.strauß@example.org", "EVA.STRAUSS@example.org", "STRAUẞ@example.org"}
    for user in (*spellings, "sträuße@example.org", "straus@example.org"):
        await remember(shop, user, "Likes tea")
    found = await ok(shop, "/api/users/find", {"contains": text})
    assert {each["user_id"] for each in found["users"]} == spellings


async def test_a_token_learns_only_of_users_that_it_may_list(shop: Edge) -> None:
    async def token(role: str, **fields: Any) -> str:
        asked = {"role": role, "scope": {"agent": "support"}} | fields
        return str((await ok(shop, "/api/auth/token", asked))["token"])

    await remember(shop, "Ann", "Likes tea")
    await remember(shop, "ANN", "Likes tea", agent_id="sales")
    await remember(shop, "aNN", "Likes tea")
    await ok(shop, "/api/users/restrict", WHOSE | {"user_id": "aNN"})
    assert await named(shop, "ann", token=shop.token("officer")) == ["ANN", "Ann", "aNN"]
    assert await named(shop, "ann", token=await token("officer")) == ["Ann", "aNN"]
    assert await named(shop, "ann", token=await token("agent", all_users=True)) == ["Ann"]
    assert await named(shop, "ann", token=await token("agent")) == []
    assert await named(shop, "ann", token=await token("agent", user_id="ann")) == []


async def test_the_other_spelling_stays_and_is_named_only_in_the_answer(
    shop: Edge, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    other = ANN.title()
    for user in (ANN, other, BOB):
        await remember(shop, user, "Likes tea")
    command = ("erase", "user", ANN, "--all-agents")
    for option in ("--dry-run", "--yes"):
        assert repr(other) in (await run(shop, *command, option)).stderr
    answer = json.loads((await run(shop, *command, "--yes", "--json")).stdout)
    assert answer["other_spellings"] == [other]
    assert await texts(shop, other) == ["Likes tea"]

    last = await ok(shop, "/api/erasures/user", WHOSE | {"user_id": other})
    assert "other_spellings" not in last
    documents = await shop.services.db.read(erasures.documents, answer["erasure_id"])
    signed = [bundle.content_of(each).predicate for each in documents]
    assert ANN not in f"{signed} {[vars(each) for each in caplog.records]}".lower()
    assert other.encode() not in await stored_bytes(shop.world)
