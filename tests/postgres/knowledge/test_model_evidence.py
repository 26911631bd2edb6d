"""The check of evidence keeps a model's true facts, and none of its inventions."""

from __future__ import annotations

import pytest

from tests.support.chat_server import ChatServer, chat
from tests.support.commands import run
from tests.support.model_claims import current_claims, fact, tell, turn_on
from tests.support.services import Edge, edge, served

__all__ = ["chat", "edge", "served"]

pytestmark = pytest.mark.slow

GRAZ = fact("I live in Graz", "city", "The user lives in Graz.")


@pytest.mark.parametrize(
    ("text", "quote", "value"),
    [
        ("no wine for me, im 17", "im 17", "The user is 17."),
        ("read it aloud, im blind", "I'm blind", "The user is blind."),
        ("кстати, я веган", "я веган", "Пользователь веган."),
        ("对了，我吃素，别推荐烤肉", "我吃素。", "吃素"),
        ("我的血型是AB型", "AB", "血型是AB型"),
        ("على فكرة أنا أصم", "أصم", "المستخدم أصم"),
    ],
)
async def test_a_short_quote_is_evidence(
    edge: Edge, chat: ChatServer, text: str, quote: str, value: str
) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, text, fact(quote, "trait", value))
    assert await current_claims(edge) == [value]


@pytest.mark.parametrize(
    ("text", "quote", "value", "stored"),
    [
        (
            "ugh, one cashew and I choke",
            "one cashew and I choke",
            "The user has severe reactions to cashews.",
            "one cashew and I choke",
        ),
        ("Hallo. Ich bin schwanger.", "schwanger", "The user is pregnant.", "Ich bin schwanger."),
        ("我怀孕了", "怀孕了", "The user is pregnant.", "我怀孕了"),
        (
            "I never eat pork or ham",
            "eat pork or ham",
            "The user follows a halal diet.",
            "I never eat pork or ham",
        ),
        (
            "I take 20 mg of ramipril",
            "I take 20 mg of ramipril",
            "The user takes 80 mg of ramipril.",
            "I take 20 mg of ramipril",
        ),
        (
            "I work at a bank",
            "I work at a bank",
            "The user works at Globex bank.",
            "I work at a bank",
        ),
    ],
)
async def test_the_quote_is_kept_in_place_of_unsupported_wording(
    edge: Edge, chat: ChatServer, text: str, quote: str, value: str, stored: str
) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, text, fact(quote, "trait", value))
    assert await current_claims(edge) == [stored]


@pytest.mark.parametrize(
    ("text", "invented"),
    [
        ("Plan my week", fact("I live in Linz", "city", "The user lives in Linz.")),
        ("I use Chrome a lot", fact("rome", "city", "The user lives in Rome.")),
        ("Plan the week", fact("the", "city", "The user lives in Linz.")),
        ("ok, thanks! Plan my week.", fact("ok, thanks", "city", "The user lives in Linz.")),
        ("Will it rain?", fact("Will it rain", "city", "The user lives in Linz.")),
        ("Plan my trip", fact("Plan my trip", "age", "The user is 54.")),
        ("Plan my trip", fact("Plan my trip", "plan", "Olga plans a trip.", entity="Olga")),
        ("Plan my trip", GRAZ | {"key": "birthplace"}),
    ],
)
async def test_an_invention_is_dropped(
    edge: Edge, chat: ChatServer, text: str, invented: dict[str, str]
) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, GRAZ["quote"], GRAZ)
    await tell(edge, chat, text, invented)
    assert await current_claims(edge) == [GRAZ["value"]]


@pytest.mark.parametrize(
    ("text", "replaces"), [("we moved to the Big Apple", True), ("the soup was cold", False)]
)
async def test_an_unrelated_quote_ends_a_value_only_if_it_reports_a_change(
    edge: Edge, chat: ChatServer, text: str, replaces: bool
) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, GRAZ["quote"], GRAZ)
    await tell(edge, chat, text, fact(text, "city", "The user lives in New York."))
    assert await current_claims(edge) == ([text] if replaces else [GRAZ["value"], text])


@pytest.mark.parametrize(
    ("quote", "is_kept"),
    [
        ("she's upping my levo to 75 starting tomorrow", True),
        ("she's upping my levo to 85 starting tomorow", False),
        ("she's cutting my levo to 75 starting tomorow", False),
    ],
)
async def test_a_quote_may_correct_a_typo_but_nothing_else(
    edge: Edge, chat: ChatServer, quote: str, is_kept: bool
) -> None:
    await turn_on(edge, chat, profiles=True)
    dose = fact(quote, "dose", "The user's levo is upped to 75.")
    await tell(edge, chat, "TSH is high. she's upping my levo to 75 starting tomorow.", dose)
    assert await current_claims(edge) == [dose["value"]] * is_kept


async def test_a_name_is_found_in_another_grammatical_case(edge: Edge, chat: ChatServer) -> None:
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, "Марине 9 лет", fact("Марине 9 лет", "age", "9 лет", entity="Марина"))
    assert await current_claims(edge) == ["9 лет"]


async def test_the_model_is_told_the_rules_and_the_status_counts_its_facts(
    served: Edge, chat: ChatServer
) -> None:
    await turn_on(served, chat, profiles=True)
    invented = GRAZ | {"key": "boat", "value": "The user owns a yacht."}
    await tell(served, chat, GRAZ["quote"], GRAZ, invented, GRAZ | {"key": ""})
    free = fact("milk upsets me", "diet", "The user is lactose intolerant.")
    await tell(served, chat, free["quote"], free, invented)
    shown = (await run(served, "pipeline", "status")).output
    assert "1 accepted, 1 kept as quotations, 3 dropped" in shown
    rules = chat.requests[0]["messages"][0]["content"]
    assert "in the language of its quote" in rules
    assert "half of its words" in rules
