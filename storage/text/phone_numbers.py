"""Finds a phone number however it is written: `+49 30 1234 5678` is also `030/12345678`."""

from __future__ import annotations

import re
from typing import Final

MIN_DIGITS: Final = 7
"""With fewer, a number would also match dates, amounts and parts of other numbers."""
_NUMBER: Final = re.compile(r"\(?[+0-9][0-9 ()./\u2010-\u2015-]*")
_DATE: Final = re.compile(r"[0-9]{1,2}[./-][0-9]{1,2}[./-][0-9]{4}|[0-9]{4}-[0-9]{2}-[0-9]{2}")
_GAP: Final = "[ ()./\u00a0\u202f\u2010-\u2015-]{0,3}"
_ABROAD: Final = "(?:[+]|00|011)"


def pattern_for(text: str) -> str | None:
    """A regular expression for Python and PostgreSQL, or None if the text is no phone number.

    A number with a country code matches its national forms. One without says nothing of its
    country, so it matches with any code.
    """
    text = text.strip()
    digits = re.sub("[^0-9]", "", text)
    if len(digits) < MIN_DIGITS or not _NUMBER.fullmatch(text) or _DATE.fullmatch(text):
        return None
    if text.lstrip("(").startswith(("+", "00")):
        parts = _split("+" + digits.removeprefix("00"))
        if parts is None:
            return None
        country, trunk, national = parts
    else:
        country, trunk, national = "[0-9]{1,3}", "0", digits.removeprefix("0")
    prefixes = f"(?:{_ABROAD}?{_GAP}{country}{_GAP})?(?:{trunk}{_GAP})?"
    if not country.isdecimal():  # any three digits would do, so they need their sign
        prefixes = prefixes.replace(f"{_ABROAD}?", _ABROAD)
    return f"(?<![0-9]){prefixes}{_GAP.join(national)}(?![0-9])"


def _split(international: str) -> tuple[str, str, str] | None:
    """The country code, the digits that are dialled instead within the country, and the rest."""
    import phonenumbers  # its tables take a while to load, and few nodes need them

    try:
        number = phonenumbers.parse(international)
    except phonenumbers.NumberParseException:
        return None
    region = phonenumbers.region_code_for_country_code(number.country_code or 0)
    trunk = phonenumbers.ndd_prefix_for_region(region, True) or ""
    return str(number.country_code), trunk, phonenumbers.national_significant_number(number)
