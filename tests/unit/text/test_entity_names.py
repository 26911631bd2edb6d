"""Compared forms of names and keys, and names that entities cannot have."""

from __future__ import annotations

import pytest

from storage.errors import InvalidInput
from storage.text import entity_names
from storage.text.entity_names import canonical, refusal_of_name, slot_key, stored_name


def test_names_are_compared_without_case_and_runs_of_blanks() -> None:
    assert canonical("  My   App ") == "my app"
    assert canonical("Cafe\u0301") == canonical("CAFÉ")


@pytest.mark.parametrize(
    "given, key",
    [("Primary  DB", "primary_db"), ("Deploy-Target", "deploy-target"), ("   ", None)],
)
def test_keys_have_no_blanks(given: str, key: str | None) -> None:
    assert slot_key(given, "claim") == key


@pytest.mark.parametrize(
    "name, entity_type, reason",
    [
        ("npm", "unknown", "too_short"),
        ("npm", "tool", None),
        ("東京", "unknown", None),
        ("2024", "event", "numeric_only"),
        ("“Next steps”", "unknown", "generic_or_scaffolding_name"),
        ("assistant", "person", "metadata_role"),
        ("However", "unknown", "discourse_fragment"),
        ("user: ann", "person", "role_prefixed_scaffolding"),
        ("Current work on it", "unknown", "section_heading"),
        ("Mnemesh", "unknown", None),
    ],
)
def test_words_that_name_nothing_are_refused(
    name: str, entity_type: str, reason: str | None
) -> None:
    """And the reasons of the name gate."""
    assert refusal_of_name(name, entity_type) == reason


@pytest.mark.parametrize(
    "name, complaint",
    [
        ("a\x00b", "name contains a character that cannot be stored"),
        ("\ud800", "name contains a character that cannot be stored"),
        ("x" * 10_000, "name is longer than 256 characters"),
        (" \n ", "name is required"),
        ("0" * 32, "name must not look like an id"),
    ],
)
def test_a_name_that_cannot_be_stored_is_refused(name: str, complaint: str) -> None:
    with pytest.raises(InvalidInput, match=complaint):
        stored_name(name, "name")


def test_punctuation_inside_a_word_is_searched_in_linear_time() -> None:
    word = "a" + "!" * 500_000 + "b"
    assert entity_names._EDGES.sub("", f"({word}).") == word


@pytest.mark.parametrize(
    "word, name",
    [
        ("दिल्ली,", "दिल्ली"),
        ("(.NET).", ".net"),
        ("...Alice", "alice"),
        ("Alice\u2019s", "alice"),
        ("Alice\u2764\ufe0f", "alice"),
    ],
)
def test_a_word_loses_only_what_is_no_part_of_a_name(word: str, name: str) -> None:
    assert entity_names.names_in(f"{word} .") == [name]
