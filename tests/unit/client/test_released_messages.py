"""A released message of the agent port keeps its length, since its readers refuse a longer array.

A new field needs a message with a new tag. `omit_defaults` does not shorten the array.
"""

from __future__ import annotations

from typing import get_args

import pytest

from mnemesh.client.wire import messages

REQUESTS = {
    1: 3, 2: 3, 3: 2, 4: 12, 5: 2, 6: 3, 7: 2, 8: 1, 9: 3, 10: 2, 11: 1, 12: 4, 13: 4, 14: 3,
    15: 2, 16: 2, 17: 3, 18: 3, 19: 3, 20: 2, 21: 7, 22: 6, 23: 3, 24: 2, 25: 2,
}  # fmt: skip
REPLIES = {
    1: 6, 2: 5, 3: 2, 4: 4, 5: 2, 6: 3, 7: 2, 8: 1, 9: 2, 10: 3, 11: 4, 12: 3, 13: 3, 14: 3,
    15: 5, 16: 2, 17: 3, 18: 2, 19: 5, 20: 7, 21: 8, 22: 2, 23: 3, 24: 9, 25: 7, 26: 5,
}  # fmt: skip
"""The number of fields by tag, in release 0.6."""


@pytest.mark.parametrize(
    ("kinds", "released"), [(messages.Request, REQUESTS), (messages.Reply, REPLIES)]
)
def test_a_released_message_has_no_new_field(kinds, released):
    found = {each.__struct_config__.tag: len(each.__struct_fields__) for each in get_args(kinds)}
    assert {tag: found.get(tag) for tag in released} == released
