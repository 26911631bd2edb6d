"""Whether an edited text still supports a fact that was derived from it."""

from __future__ import annotations

import pytest

from storage.text.compare.evidence import TextEdit


@pytest.mark.parametrize(
    ("old", "new", "value", "is_kept"),
    [
        ("Ada lives in Nantes", "Ada lives in Graz", "lives in Nantes", False),
        ("Ada lives in Nantes", "Bob lives in Nantes", "lives in Nantes", False),
        ("Ada lives in Nantes", "Ada never lives in Nantes", "Nantes", False),
        ("Ada lives in Nantes", "Ada moved from Nantes to Graz", "Nantes", False),
        ("Ada pays 900. Ada sings.", "Ada sings.", "900", False),
        ("Ada eats no meat", "Ada eats meat", "is vegetarian", False),
        ("Ada eats tofu only", "Ada eats steak only", "is vegetarian", False),
        ("阿达住在南特", "阿达住在格拉茨", "南特", False),
        ("Ada lives in Nantes", "Ada lives in Nantes with Bob!", "lives in Nantes", True),
        ("Ada lives in Nantes and rows", "Ada lives in Nantes and sails", "Nantes", True),
        ("Ada movd to Nantes", "Ada moved to Nantes", "lives in Nantes", True),
        ("Ada pays 900. Ada sings.", "Ada pays 900. Ada does not sing.", "900", True),
    ],
)
def test_a_fact_survives_only_edits_that_leave_it_said(
    old: str, new: str, value: str, is_kept: bool
) -> None:
    assert TextEdit(old, new).keeps(value, "Ada") is is_kept
