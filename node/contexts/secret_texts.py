"""Recognises card numbers and credentials, which a context shows only when it is asked for them."""

from __future__ import annotations

import re
from typing import Final

from mnemesh.credentials import without_credentials
from storage.text.terms import verdict_cache

_THREE_DIGITS: Final = re.compile(r"\d[ -]?\d[ -]?\d")
"""Every card number and short code begins with them, and most texts have none."""
_LABEL_CHARS: Final = 40
"""The most that `_SHORT_CODE` matches before its digits."""
# These two look behind only after their first digit, so that `re` can skip to that digit.
_GROUPED_CARD: Final = re.compile(r"[2-6](?<!\d.)\d{3}(?:(?:[ .-]\d{4}){3}|[ .-]\d{6}[ .-]\d{4,5})")
_LONG_NUMBER: Final = re.compile(r"[2-6](?<![\d+.].)(?:[ -]?\d){12,18}(?!\d)")
_CARD_WORD: Final = re.compile(r"(?i)card|visa|amex|karte|cart[aeã]|tarjeta|kaart|карт|卡|カード")
_SHORT_CODE: Final = re.compile(
    r"(?i)\b(?:pin|cvv|cvc|passcode|security code|geheimzahl|pincode)\b[^\d.\n]{0,25}\d{3,8}\b"
)
_ASKS_FOR_PASSWORD: Final = re.compile(r"(?i)passwor[dt]|mot de passe|contraseña|senha|wachtwoord")


@verdict_cache
def has_secret(text: str, question: str | None = None, /) -> bool:
    """Whether a text, which may answer a `question`, has a card number or a credential."""
    question = question or ""
    if _has_secret_number(text, question):
        return True
    if _ASKS_FOR_PASSWORD.search(question) and 0 < len(text.split()) <= 3:
        text = f"my password is {text.split()[-1]}"
    return without_credentials(text) != text


def _has_secret_number(text: str, question: str) -> bool:
    exchange = f"{question} {text}"
    first = _THREE_DIGITS.search(exchange)
    if first is None:
        return False
    if _SHORT_CODE.search(exchange, max(first.start() - _LABEL_CHARS, 0)):
        return True
    if _GROUPED_CARD.search(text):
        return True
    numbers = _LONG_NUMBER.findall(text)
    return bool(numbers and (_CARD_WORD.search(exchange) or any(map(_has_card_checksum, numbers))))


def _has_card_checksum(number: str) -> bool:
    """The Luhn check of ISO/IEC 7812."""
    digits = [int(each) for each in reversed(number) if each.isdigit()]
    doubled = [sum(divmod(2 * digit, 10)) for digit in digits[1::2]]
    return (sum(digits[::2]) + sum(doubled)) % 10 == 0
