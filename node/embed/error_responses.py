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
    return any(found not in sent for found in set(pattern.findall(complaint)))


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
