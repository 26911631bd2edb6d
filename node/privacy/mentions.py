"""Keeps what a reviewer has not seen out of a person's copy, unless it names the person. No IO."""

from __future__ import annotations

import json
import re
import unicodedata
from collections.abc import Sequence

from msgspec import structs

from storage.rows.privacy.personal_texts import Text
from storage.text.phone_numbers import pattern_for


class Mentions:
    """The names, addresses and phone numbers of a search."""

    def __init__(self, words: Sequence[str]) -> None:
        self._words = [_folded(each) for each in words if each.strip()]
        self._phones = [re.compile(each) for each in map(pattern_for, words) if each]

    def only(self, text: Text) -> Text:
        """Without the labels, fields of metadata and earlier versions that name somebody else."""
        sequence = text.sequence if self._are_in(text.sequence or "") else None
        return structs.replace(
            text,
            sequence=sequence,
            tags=[*filter(self._are_in, text.tags)],
            metadata=self._metadata(text.metadata or "{}"),
            earlier=[*filter(self._are_in, text.earlier)],
        )

    def _metadata(self, metadata: str) -> str | None:
        try:
            fields = dict(json.loads(metadata))
        except (ValueError, TypeError, RecursionError):  # a member may have sent anything
            return metadata if self._are_in(metadata) else None
        kept = dict(each for each in fields.items() if self._are_in(_json(each)))
        return _json(kept) if kept else None

    def _are_in(self, text: str) -> bool:
        folded = _folded(text)
        has_word = any(each in folded for each in self._words)
        return has_word or any(each.search(text) for each in self._phones)


def _folded(text: str) -> str:
    return unicodedata.normalize("NFC", text).upper().lower()


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
