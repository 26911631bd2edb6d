"""Which statements plainly correct an earlier one."""

from __future__ import annotations

import pytest

from storage.text.compare.corrections import corrects


@pytest.mark.parametrize(
    ("key", "old", "new"),
    [
        ("city", "lives in Nantes", "now lives in Graz"),
        ("note", "Ada lives in New York", "She lives in São Paulo now."),
        ("home", "lives in Nantes", "moved to Graz last month"),
        ("city", "Nantes", "now lives in Graz"),
        ("city", "Nantes", "now Graz"),
        ("city", "is based in Nantes", "has moved from Nantes to Graz"),
        ("work", "works at Acme", "now works for Globex Corp"),
        ("work", "works at Acme", "no longer works at Acme"),
        ("job", "is a nurse", "is now a doctor"),
        ("car", "drives a Volvo", "currently drives a Skoda"),
        ("", "Her favourite colour is blue", "Her favourite colour is now green"),
        ("food", "eats meat", "doesn't eat meat anymore"),
        ("food", "eats meat", "no longer eats meat, but eats fish"),
        ("allergy", "is allergic to peanuts", "is not allergic to peanuts"),
        ("pet", "has a dog", "does not have a dog"),
        ("drink", "drinks coffee", "drinks tea instead of coffee"),
        ("tools", "uses Vim", "switched from Vim to Emacs"),
        ("editor", "uses Vim", "switched to Emacs"),
        ("", "project uses sqlite for storage", "project now uses postgres for storage"),
        ("medication", "takes 10 mg of ramipril", "takes 5 mg of ramipril"),
        ("", "The rent is €1,900.50", "The rent is €950"),
        ("rent", "900", "950"),
        ("", "has tried three korean restaurants", "has tried four korean restaurants"),
        ("", "The stand-up is at 9:30", "The stand-up is at 10:00"),
        ("runtime", "runs on Python 3.11", "now runs on Python 3.12"),
        ("", "Dark mode is enabled", "Dark mode is now disabled"),
        ("deadline", "The deadline is Friday", "The deadline was postponed to Monday"),
    ],
)
def test_a_plain_correction_is_recognised(key: str, old: str, new: str) -> None:
    assert corrects(new, old, key, "Ada")


@pytest.mark.parametrize(
    ("key", "old", "new"),
    [
        ("allergy", "is allergic to peanuts", "is not allergic to shellfish"),
        ("allergy", "is allergic to peanuts", "is now allergic to shellfish"),
        ("allergy", "is allergic to peanuts", "is no longer allergic to shellfish"),
        ("medication", "takes 10 mg of ramipril", "takes 500 mg of metformin"),
        ("medication", "takes 10 mg of ramipril", "now takes 10 mg of metformin"),
        ("medication", "takes 10 mg in the morning", "takes 20 mg in the evening"),
        ("medication", "takes aspirin for pain", "now takes ibuprofen for pain"),
        ("skill", "knows how to sail", "knows how to ski"),
        ("skill", "knows how to sail", "now knows how to ski"),
        ("language", "speaks French", "now speaks German"),
        ("city", "lives in Nantes", "lives in Graz"),
        ("city", "lives in Nantes", "now also lives in Graz"),
        ("city", "lives in Nantes", "now lives in Graz too"),
        ("city", "lives in Nantes", "now works in Graz"),
        ("city", "lives in Nantes", "her sister now lives in Graz"),
        ("city", "Bob lives in Nantes", "Eva now lives in Graz"),
        ("city", "Bob lives in Graz", "Eva lives in Graz now"),
        ("city", "lives in Nantes", "does not live in Graz"),
        ("city", "lives in Nantes", "now lives in Graz?"),
        ("city", "lives in Nantes", "previously lived in Graz"),
        ("city", "lives in Nantes in summer", "now lives in Graz in winter"),
        ("roles", "is a mother", "is now a doctor"),
        ("", "owns flat 1", "owns flat 2"),
        ("", "Ticket 4471 is open", "Ticket 4417 is open"),
        ("status", "Ticket 4471 is open", "Ticket 4417 is now open"),
        ("", "Room 12 has a projector", "Room 14 has a projector"),
        ("status", "Order 12 shipped", "Order 14 shipped"),
        ("", "visited Rome in 2019", "visited Rome in 2021"),
        ("", "ran 5 km", "ran 10 km"),
        ("", "has a child aged 5", "has a child aged 8"),
        ("", "has a 5 year old son", "has a 8 year old son"),
        ("", "takes the 12 bus", "takes the 14 bus"),
        ("", "has 2 cats", "has 3 dogs"),
        ("rent", "rent in 2023", "rent in 2024"),
        ("phone", "can be reached at 555-0100", "can be reached at 555-0199"),
        ("drink", "is allergic to coffee", "drinks tea instead of coffee"),
        ("", "drinks coffee", "does not drink coffee after noon"),
        ("", "likes C", "does not like C++"),
        ("", "住在南特", "现在住在格拉茨"),
    ],
)
def test_in_doubt_a_statement_is_no_correction(key: str, old: str, new: str) -> None:
    assert not corrects(new, old, key, "Ada")
