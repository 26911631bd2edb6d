"""Finds a phone number however it is written: `+49 30 1234 5678` is also `030/12345678`."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from phonenumbers import PhoneNumber

MIN_DIGITS: Final = 7
"""With fewer, a number would also match dates, amounts and parts of other numbers."""
_NUMBER: Final = re.compile(r"\(?[+0-9][0-9 ()./\u2010-\u2015-]*")
_DATE: Final = re.compile(r"[0-9]{1,2}[./-][0-9]{1,2}[./-][0-9]{4}|[0-9]{4}-[0-9]{2}-[0-9]{2}")
_MARKS: Final = "\u200e\u200f\u202a-\u202e\u2066-\u2069"
"""Invisible marks of direction, which address books put around a number."""
_GAP: Final = f"[ ()./\u00a0\u202f{_MARKS}\u2010-\u2015-]{{0,3}}"
_ABROAD: Final = "(?:[+]|00|011)"


def pattern_for(text: str) -> str | None:
    """A regular expression for Python and PostgreSQL, or None if the text is no phone number.

    A number with a country code matches its national forms. One without says nothing of its
    country, so it matches with any code.
    """
    text = re.sub(f"[{_MARKS}]", "", unicodedata.normalize("NFKC", text)).strip()
    digits = re.sub("[^0-9]", "", text)
    if len(digits) < MIN_DIGITS or not _NUMBER.fullmatch(text) or _DATE.fullmatch(text):
        return None
    if text.lstrip("(").startswith(("+", "00")):
        number = _parsed("+" + digits.removeprefix("00"))
        forms = [] if number is None else [*_forms(number)]
    else:
        any_country = f"(?:{_ABROAD}{_GAP}[0-9]{{1,3}}{_GAP})?(?:0{_GAP})?"
        forms = [any_country + _GAP.join(digits.removeprefix("0"))]
        forms += [form for number in _readings(digits) for form in _forms(number)]
    return f"(?<![0-9])(?:{'|'.join(dict.fromkeys(forms))})(?![0-9])" if forms else None


def _forms(number: PhoneNumber) -> Iterator[str]:
    """With or without the country code, and the digits that are dialled instead at home."""
    import phonenumbers  # its tables take a while to load, and few nodes need them

    region = phonenumbers.region_code_for_country_code(number.country_code or 0)
    trunk = phonenumbers.ndd_prefix_for_region(region, True) or ""
    significant = phonenumbers.national_significant_number(number)
    prefixes = f"(?:{_ABROAD}?{_GAP}{number.country_code}{_GAP})?(?:{trunk}{_GAP})?"
    yield prefixes + _GAP.join(significant)
    at_home = phonenumbers.format_number(number, phonenumbers.PhoneNumberFormat.NATIONAL)
    dialled = re.sub("[^0-9]", "", at_home)
    if not dialled.endswith(significant):  # a mobile in Argentina: +54 9 11 ... is 011 15 ...
        yield _GAP.join(dialled)


def _readings(digits: str) -> Iterator[PhoneNumber]:
    """The valid numbers that begin with a country code without its plus, or with Russia's 8."""
    import phonenumbers

    candidates = [_parsed("+" + digits)]
    if digits.startswith("8"):
        candidates.append(_parsed("+7" + digits[1:]))
    return (each for each in candidates if each and phonenumbers.is_valid_number(each))


def _parsed(international: str) -> PhoneNumber | None:
    import phonenumbers

    try:
        return phonenumbers.parse(international)
    except phonenumbers.NumberParseException:
        return None
