"""Finds the sections with a secret that scrubbing their texts one by one would leave in place.

A private key or a `<private>` element can reach over several sections. A credential in a heading or
in front matter is also in the metadata, and perhaps in the source id.
"""

from __future__ import annotations

import json
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import accumulate

from mnemesh.credentials import credential_spans
from mnemesh.private_text import private_spans
from mnemesh.scrub import scrub
from node.importing.sources import ImportItem
from storage.sections import without_headings


def with_secrets_marked(sections: Sequence[ImportItem]) -> list[ImportItem]:
    """The sections of one version of a file, in their order, with `keeps_secret` set."""
    texts = [_text(each) for each in sections]
    marked = {*_with_part_of_secret(texts)}
    marked |= {at for at, each in enumerate(sections) if _has_secret_metadata(each)}
    return [
        replace(each, keeps_secret=True) if at in marked else each
        for at, each in enumerate(sections)
    ]


def _text(section: ImportItem) -> str:
    headings = section.body.get("metadata", {}).get("section")
    return without_headings(section.body["content"], headings) + "\n"


def _with_part_of_secret(texts: Sequence[str]) -> Iterator[int]:
    whole = "".join(texts)
    ends = [*accumulate(map(len, texts))]
    for start, end in (*private_spans(whole), *credential_spans(whole)):
        first = bisect_right(ends, start)
        last = bisect_right(ends, end - 1)
        if first < last or whole[start:end] in scrub(texts[first]):
            yield from range(first, last + 1)


def _has_secret_metadata(section: ImportItem) -> bool:
    metadata = json.dumps(section.body.get("metadata", {}), ensure_ascii=False, default=str)
    return scrub(metadata) != metadata
