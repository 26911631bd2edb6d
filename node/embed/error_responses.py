"""Reads the error responses of servers with an OpenAI interface.

Servers give many causes the same status, so their words must decide. Those words may quote the
text that was sent, and are therefore only searched, never shown.
"""

from __future__ import annotations

import json
import re
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Final

import httpx

_OWN_FIELDS: Final = ("error", "errors", "message", "msg", "detail", "code", "type", "param", "loc")
"""The fields of an error in which servers speak for themselves; others quote input or output."""
RATE_LIMIT: Final = re.compile(
    rb"rate[ _-]?limit|quota|throttl|per (?:sec|min|hour|day)|\btpm\b|please wait|\bbusy\b"
)
"""Some servers and gateways report a rate limit with another status than 429."""
_QUOTED_BYTES: Final = 8
"""Words count as a quotation if the text that was sent also has this much before or after them."""
_LINK: Final = re.compile(rb"https?://\S+")
_NUMBER: Final = re.compile(r"[0-9]+(?:\.[0-9]+)?")
_RETRY_DELAY: Final = re.compile(rb'"retryDelay":\s*"([0-9]+(?:\.[0-9]+)?)s"')


def complaint_of(body: bytes) -> bytes:
    """What an error says in the server's own words, in lower case."""

    def words(value: object) -> str:
        if isinstance(value, list):
            return " ".join(map(words, value))
        if isinstance(value, dict):
            return words([value[name] for name in _OWN_FIELDS if name in value])
        return str(value)

    try:
        return words(json.loads(body)).lower().encode("utf-8", "replace") or body.lower()
    except (ValueError, RecursionError):
        return body.lower()


def says(pattern: re.Pattern[bytes], complaint: bytes, sent: bytes) -> bool:
    """Whether an error has such words. It may quote the text `sent`, whose words prove nothing."""
    own_words = _LINK.sub(b"", complaint.replace(sent, b"") if sent else complaint)

    def is_quoted(found: re.Match[bytes]) -> bool:
        before = own_words[max(found.start() - _QUOTED_BYTES, 0) : found.end()]
        after = own_words[found.start() : found.end() + _QUOTED_BYTES]
        least = len(found[0]) + _QUOTED_BYTES
        return any(len(each) == least and each in sent for each in (before, after))

    return not all(map(is_quoted, pattern.finditer(own_words)))


def requested_wait_s(response: httpx.Response, body: bytes) -> float | None:
    """How long the server asks to wait before the next request; None if it does not say."""
    milliseconds = response.headers.get("retry-after-ms", "")  # Azure OpenAI
    if _NUMBER.fullmatch(milliseconds):
        return float(milliseconds) / 1000
    retry_after = response.headers.get("retry-after", "")
    if _NUMBER.fullmatch(retry_after):
        return float(retry_after)
    if delay := _RETRY_DELAY.search(body):  # Gemini
        return float(delay[1])
    try:
        return (parsedate_to_datetime(retry_after) - datetime.now(UTC)).total_seconds()
    except (ValueError, TypeError, OverflowError):  # it is no date, or one without a zone
        return None
