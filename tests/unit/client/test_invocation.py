"""The JSON of a call by name is the same whichever encoder makes it."""

from __future__ import annotations

import json
import math

import pytest

from mnemesh.client import InvalidArgument
from mnemesh.client.api_fields import input_json


@pytest.mark.parametrize(
    "value",
    ['"é\n\x00\\😀', True, 1 << 70, (), [{}], [{"role": "user", "content": "\t"}], [{None: "a"}]],
)
def test_a_field_is_compact_json(value: object) -> None:
    expected = json.dumps({"field": value}, ensure_ascii=False, separators=(",", ":"))
    assert input_json("any", {"field": value, "absent": None}) == expected.encode()


@pytest.mark.parametrize("value", [[{"a": math.nan}], [{"a": b"b"}], [{b"a": "b"}]])
def test_a_value_without_json_is_refused(value: object) -> None:
    with pytest.raises(InvalidArgument, match=r"^field: "):
        input_json("any", {"field": value})
