"""A phone number is found in its other spellings, and in no other number."""

from __future__ import annotations

import re

import pytest

from storage.text.phone_numbers import pattern_for


@pytest.mark.parametrize(
    ("searched", "text", "matches"),
    [
        ("+49 30 1234 5678", "call 030/12345678.", True),
        ("+49 30 1234 5678", "+49 (0)30 123 456-78", True),
        ("+49 30 1234 5678", "4930 12345678@s.whatsapp.net", True),
        ("0049 30 12345678", "(030) 12 34 56 78", True),
        ("030/12345678", "+493012345678", True),
        ("+1 415 555 0132", "(415) 555-0132", True),
        ("415-555-0132", "+1 (415) 555 0132", True),
        ("+7 495 123-45-67", "8 (495) 123 45 67", True),
        ("8 (912) 345-67-89", "+7 912 345 67 89", True),
        ("1-415-555-2671", "(415) 555-2671", True),
        ("493012345678", "030/12345678", True),
        ("+54 9 11 2345-6789", "011 15-2345-6789", True),
        ("\u202a+49\u00a030\u00a01234\u00a05678\u202c", "030/12345678", True),
        ("+49 30 1234 5678", "+49 \u200e30 1234 5678", True),
        ("\uff10\uff13\uff10 1234 5678", "030/12345678", True),
        ("+39 06 1234 5678", "06.12345678", True),
        ("+49 30 1234 5678", "030/123456789", False),
        ("+49 30 1234 5678", "order 773012345678", False),
        ("030/12345678", "order 773012345678", False),
    ],
)
def test_a_number_matches_its_spellings(searched, text, matches):
    assert (re.search(pattern_for(searched), text) is not None) == matches


@pytest.mark.parametrize("text", ["Marta", "4711", "2026-11-30", "30.11.2026", "+999 1234567"])
def test_other_texts_are_no_numbers(text):
    assert pattern_for(text) is None
