"""The kinds of keys that a language model gives its claims."""

from __future__ import annotations

import pytest

from node.knowledge.model.claim_keys import has_one_value, kind_of


@pytest.mark.parametrize(
    "key",
    [
        *("childcare_provider", "likely_start", "air_conditioning", "carpet", "allergist"),
        *("car_condition", "child_school", "medication_reminder", "favourite_hobby", "address"),
    ],
)
def test_the_models_word_stands(key: str) -> None:
    assert has_one_value(key, "One")
    assert not has_one_value(key, "many")


@pytest.mark.parametrize(
    "key",
    [
        *("allergy", "Food Allergies", "allergic_to", "allergy_to_food", "intolerance_type"),
        *("current_medications", "medical-condition"),
    ],
)
def test_no_allergy_drug_or_illness_ends_another(key: str) -> None:
    assert not has_one_value(key, "one")


@pytest.mark.parametrize(
    ("key", "is_one"),
    [("new_address", True), ("child_shoe_size", True), ("hobbies", False), ("emphasize", False)],
)
def test_the_key_decides_if_the_model_does_not(key: str, is_one: bool) -> None:
    assert has_one_value(key, "") == is_one


def test_only_whole_words_make_a_key_one_that_often_changes() -> None:
    keys = ["city", "ethnicity", "partner_name", "electricity_plan", "car_model", "career", "pets"]
    changing = [key for key in keys if kind_of(key).often_changes]
    assert changing == ["city", "partner_name", "car_model", "pets"]
