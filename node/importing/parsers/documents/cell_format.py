"""A cell of a workbook as text: its exact value, with what its format adds to the meaning.

Units, currencies, percent signs and leading zeros are kept. Digits are never rounded away.
"""

from __future__ import annotations

import re
from datetime import datetime, time, timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final

_TOKEN: Final = re.compile(r'"[^"]*"|\\.|[_*].|\[[^\]]*\]|General|E[+-]|.', re.IGNORECASE)
_CONDITION: Final = re.compile(r"\[([<>=]{1,2})(-?\d+(?:\.\d+)?)\]")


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
    tokens, is_signed = _section(value, form)
    before, digits, after = _parts(tokens)
    if not digits:  # a word for the number, such as `Yes` or `nil`
        return f"{before} ({value})" if any(map(str.isalpha, before)) else str(value)
    if "%" in tokens:
        value *= 100
    elif digits.endswith(",") and after.strip(
        ")"
    ):  # in thousands or millions, which the unit names
        value /= 1_000 ** (len(digits) - len(digits.rstrip(",")))
    text = str(abs(value)) if isinstance(value, int) else f"{Decimal(f'{abs(value):.15g}'):f}"
    if decimals := re.search(r"\.(0+)[#,]*$", digits):
        whole, _, fraction = text.partition(".")
        text = f"{whole}.{fraction.ljust(len(decimals[1]), '0')}"
    elif text.isdigit() and re.fullmatch(r"[0#][-0#() /]*", digits):  # postal codes, phone numbers
        places = re.sub("[^0#]", "", digits)
        text = text.zfill(len(places.lstrip("#")))
        if len(text) == len(places) and "/" not in digits:
            text = re.sub("[0#]", "{}", digits).format(*text)
    if value < 0 and not is_signed:  # the format has its own sign: a minus, brackets or a word
        before = re.sub("[-−(]", "", before)
        after = re.sub("[-−)]", "", after)
        if re.findall(r"\w+", after) not in ([], re.findall(r"\w+", _parts(_sections(form)[0])[2])):
            return f"{before}{text}{after}"
    elif before.endswith("(") and ")" in digits and ")" not in text:
        before = before[:-1]
    return f"{'-' * (value < 0)}{before}{text}{after}".strip()


def is_blanked(form: str) -> bool:
    """Whether a format hides every value, as `;;;` does."""
    return len(form) > 1 and not form.strip(';"')


def _section(value: float, form: str) -> tuple[tuple[str, ...], bool]:
    """The part of a format that applies to a value, and whether it leaves the sign to the value."""
    sections = _sections(form)
    if not _CONDITION.search(form):
        at = 1 if value < 0 else 2 if value == 0 else 0
        return (sections[at], False) if at and any(sections[at:][:1]) else (sections[0], True)
    for tokens in sections:
        found = _CONDITION.search("".join(tokens))
        if (
            not found
            or ("<" if value < (limit := float(found[2])) else ">" if value > limit else "=")
            in found[1]
        ):
            return tokens, value >= 0
    return ("#",), True


@lru_cache(maxsize=1_024)
def _sections(form: str) -> list[tuple[str, ...]]:
    sections: list[tuple[str, ...]] = [()]
    for token in _TOKEN.findall(form[:255]):
        sections[-1:] = [sections[-1], ()] if token == ";" else [(*sections[-1], token)]
    return sections


@lru_cache(maxsize=1_024)
def _parts(tokens: tuple[str, ...]) -> tuple[str, str, str]:
    """The text before the digits, their pattern, and the text after them."""
    places = [at for at, each in enumerate(tokens) if each.lower() in (*"0#?,", "general")]
    texts = [*map(_literal, tokens)]
    first, end = (places[0], places[-1] + 1) if places else (len(texts), len(texts))
    before, digits, after = map("".join, (texts[:first], texts[first:end], texts[end:]))
    if tokens[first - 1 : first] == (".",):  # a decimal point, unlike a quoted one
        before = before[:-1]
    return (
        before.lstrip(),
        digits,
        after.rstrip().removeprefix("." * (tokens[end : end + 1] == (".",))),
    )


def _literal(token: str) -> str:
    if token.startswith("[$"):
        return token[2:-1].partition("-")[0]
    return "" if token[0] in "[_*@" else token[1:] if token[0] == "\\" else token.strip('"')
