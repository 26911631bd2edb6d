"""A person's copy of their data as a page."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Any

import pytest
from selectolax.lexbor import LexborHTMLParser

from node.privacy import copy_page
from storage.rows.privacy.personal_texts import Entry, Section, Text

NOW = datetime(2026, 3, 4, 5, 6, tzinfo=UTC)
MARKUP = '<script a="b">&amp;</script>'


def stored(section: Section, text: str = "Tea", **fields: Any) -> tuple[Entry, Text, str]:
    entry = Entry(b"id", section, b"chat", NOW, 0, len(text), True)
    return entry, Text(b"id", b"agent", NOW, text, "live", **fields), "ida"


def texts_of(page: str, selector: str) -> list[str]:
    return [each.text() for each in LexborHTMLParser(page).css(selector)]


@pytest.mark.parametrize(
    ("text", "author"),
    [
        (stored("conversations", who="ann"), "You"),
        (stored("conversations"), "Assistant ida"),
        (stored("conversations", who="tool"), "Result of a tool of the assistant ida"),
        (stored("conversations", who="bob"), "bob"),
        (stored("notes", who="bob"), "Note by the assistant ida, from bob"),
        (stored("notes", "{}", item_key="cart"), "Record “cart” of the assistant ida"),
        (stored("facts", entity="Ann", claim_key="home_town"), "About you (home town)"),
        (stored("facts", entity="Lisbon"), "About Lisbon"),
        (stored("facts", is_summary=True), "Summary of a conversation"),
        (stored("queries"), "Search by the assistant ida"),
    ],
)
def test_a_text_has_its_author_and_time(text: tuple[Entry, Text, str], author: str) -> None:
    page = copy_page.TextWriter("ann").write([text])
    assert texts_of(page, ".about") == [f"{author}, 4 March 2026, 05:06"]


def test_a_conversation_that_is_written_in_pieces_has_its_headings_once() -> None:
    writer = copy_page.TextWriter("ann")
    page = writer.write([stored("conversations", "one")])
    page += writer.write([stored("conversations", "two\n  lines"), stored("notes", "three")])
    assert texts_of(page, "h2, h3, .text") == [
        "Conversations",
        "Conversation of 4 March 2026",
        "one",
        "two\n  lines",
        "Notes",
        "three",
    ]


def test_no_stored_text_or_name_becomes_markup() -> None:
    details = json.dumps({"key": MARKUP})
    note = stored("notes", MARKUP, who=MARKUP, tags=[MARKUP], metadata=details, earlier=[MARKUP])
    page = copy_page.beginning(MARKUP, NOW, {"notes": 1}, [MARKUP])
    page += copy_page.TextWriter(MARKUP).write([note])
    page += copy_page.ending([], {}, [MARKUP])
    assert texts_of(page, "script") == []
    assert texts_of(page, "main")[0].count(MARKUP) == 8
