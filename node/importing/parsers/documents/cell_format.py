"""A cell of a workbook as text: its exact value, with what its format adds to the meaning.

Units, currencies, percent signs and leading zeros are kept. Digits are never rounded away.
"""

from __future__ import annotations

import re
from datetime import datetime, time, timedelta
from functools import lru_cache
from typing import Any, Final

_TOKEN: Final = re.compile(r'"[^"]*"|\\.|[_*].|\[[^\]]*\]|General|E[+-]|.', re.IGNORECASE)


def shown(value: Any, form: str) -> str:
    """The text of a value with this number format."""
    if isinstance(value, datetime):
        codes = {token.lower() for token in _TOKEN.findall(form)}
        if value.time() != time():
            return value.isoformat(" ")
        return value.date().isoformat()[: 7 if value.day == 1 and "d" not in codes else 10]
    if isinstance(value, timedelta):
        minutes, seconds = divmod(round(abs(value.total_seconds())), 60)
        return f"{'-' * (value.days < 0)}{minutes // 60}:{minutes % 60:02}:{seconds:02}"
    if isinstance(value, bool):
        return str(value).lower()
    if not isinstance(value, int | float):
        return str(value)
    before, digits, after, is_percent = _parts(form)
    if is_percent:
        value *= 100
    elif digits.endswith(",") and after:  # in thousands or millions, which the unit names
        value /= 1_000 ** (len(digits) - len(digits.rstrip(",")))
    text = str(abs(value)) if isinstance(value, int) else f"{abs(value):.15g}"
    if text.isdigit() and re.fullmatch(r"[0#][-0#() /]*", digits):  # postal codes, phone numbers
        text, places = text.zfill(digits.count("0")), len(re.findall("[0#]", digits))
        if len(text) == places and "/" not in digits:
            text = re.sub("[0#]", "{}", digits).format(*text)
    return f"{'-' * (value < 0)}{before}{text}{after}".strip()


@lru_cache(maxsize=1_024)
def _parts(form: str) -> tuple[str, str, str, bool]:
    """The text before the digits, their pattern, the text after them, and whether it is in %."""
    tokens = _TOKEN.findall(form)
    tokens = tokens[: tokens.index(";")] if ";" in tokens else tokens
    places = [at for at, each in enumerate(tokens) if each.lower() in (*"0#?,", "general")]
    if not places or any(each.startswith(("[<", "[>", "[=")) for each in tokens):
        places, tokens = [0], ["#", *(["%"] * ("%" in tokens))]  # the unit depends on the value
    texts = [*map(_literal, tokens)]
    first, end = places[0], places[-1] + 1
    before, digits, after = map("".join, (texts[:first], texts[first:end], texts[end:]))
    return before.lstrip().rstrip("."), digits, after.rstrip().lstrip("."), "%" in tokens


def _literal(token: str) -> str:
    if token.startswith("[$"):
        return token[2:-1].partition("-")[0]
    return "" if token[0] in "[_*@" else token[1:] if token[0] == "\\" else token.strip('"')
