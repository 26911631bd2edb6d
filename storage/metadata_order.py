"""Labels of metadata values that sort as the values do, so that an index can serve a range.

A label is a signed 64-bit number. Its high bits are a hash of the key, and its low bits are the
rank of the value. Values that lie close together can have one rank, and keys can have one hash. A
range of labels therefore has every value that satisfies a comparison, and perhaps a few others.
"""

from __future__ import annotations

import struct
from decimal import Decimal
from itertools import accumulate
from typing import Final, NamedTuple
from zlib import crc32

from storage.metadata import ORDERS, Scalar, ordered_comparisons, scalar_values

RANK_BITS: Final = 44
"""Enough for nine significant digits of a number, the day of an ISO date, or four letters."""
_RANKS: Final = 1 << RANK_BITS
_KEY_BITS: Final = 64 - RANK_BITS
_KEY_HASHES: Final = (1 << _KEY_BITS) - 1
_SIGN: Final = 1 << 63
_DOUBLE: Final = struct.Struct(">d")
_WEIGHTS_IN_DATES: Final = {**dict.fromkeys(b"0123456789", 60), ord("-"): 120}
_BYTE_WEIGHTS: Final = [_WEIGHTS_IN_DATES.get(byte, 1) for byte in range(256)]
_WEIGHTS_BELOW: Final = [0, *accumulate(_BYTE_WEIGHTS)]
_TOTAL_WEIGHT: Final = sum(_BYTE_WEIGHTS)


class LabelRange(NamedTuple):
    """Both ends are included."""

    lowest: int
    highest: int


def ordered_labels(metadata: str) -> list[int]:
    """The labels of the numbers and strings at the top level of an object."""
    return [
        _first_label(key, value) + _rank(value)
        for key, value in scalar_values(metadata)
        if not isinstance(value, bool)
    ]


def required_ranges(conditions: str) -> list[LabelRange]:
    """An object that satisfies the conditions has a label in each of these ranges."""
    ranges = []
    for key, comparison, bound in ordered_comparisons(conditions):
        first = _first_label(key, bound)
        at_bound = first + _rank(bound)
        wants_greater = 1 in ORDERS[comparison]
        last = first + _RANKS - 1
        ranges.append(LabelRange(at_bound, last) if wants_greater else LabelRange(first, at_bound))
    return ranges


def _first_label(key: str, value: Scalar) -> int:
    """Numbers and strings never compare, so each kind has its own labels."""
    key_hash = crc32(key.encode(), isinstance(value, str)) % _KEY_HASHES
    # The lowest number is left out, since the cold index uses it as a placeholder.
    return ((key_hash + 1) << RANK_BITS) - _SIGN


def _rank(value: Scalar) -> int:
    return _rank_of_text(value) if isinstance(value, str) else _rank_of_number(value)


def _rank_of_number(number: int | Decimal) -> int:
    """The bits of a positive float ascend with it, and those of a negative one descend."""
    rounded = float(Decimal(number))  # a very large int becomes infinite, instead of an error
    magnitude = int.from_bytes(_DOUBLE.pack(abs(rounded)))
    ascending = _SIGN - magnitude if rounded < 0 else _SIGN + magnitude
    return ascending >> _KEY_BITS


def _rank_of_text(text: str) -> int:
    """Arithmetic coding: each byte narrows an interval down to its own share of it.

    The characters of dates have large shares, so that more of them fit.
    """
    lowest = 0
    width = 1 << 64  # finer than the ranks, so that rounding costs no precision
    for byte in text[:RANK_BITS].encode():
        share = width // _TOTAL_WEIGHT
        lowest += share * _WEIGHTS_BELOW[byte]
        width = share * _BYTE_WEIGHTS[byte]
        if not width >> _KEY_BITS:
            break
    return lowest >> _KEY_BITS
