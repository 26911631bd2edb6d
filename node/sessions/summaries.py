"""The summary of a session: a stored memory, or quotations from its turns.

An extractive summary is never stored. The session keeps the positions of the turns that it quotes,
so a turn that is forgotten, edited or restricted leaves or changes the summary at once.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec

from storage.metadata import metadata_object
from storage.model import Memory
from storage.postgres.pool import Tx
from storage.rows.memory import sessions
from storage.text.sentences import sentence_breaks

GIVEN: Final = "given"
EXTRACTIVE: Final = "extractive"
QUOTED_TURNS: Final = 4
"""Turns that an extractive summary quotes."""
QUOTATION_CHARS: Final = 200
"""Characters of a quotation."""
_WORD: Final = re.compile(r"\w{4,}")


class Summary(msgspec.Struct, frozen=True):
    """A summary and the memories that its text comes from."""

    text: str
    kind: str
    """`given`, `extractive`, or what a worker that wrote it called it."""
    sources: Sequence[Memory]


async def summaries(tx: Tx, ids: Sequence[bytes], now: datetime) -> dict[bytes, list[Summary]]:
    """By session id: its stored summary if it has one, then its extractive one if it has ended."""
    found = await sessions.summary_rows(tx, ids, now)
    return {session_id: _summaries_of(rows) for session_id, rows in found.items()}


def _summaries_of(rows: Sequence[Memory]) -> list[Summary]:
    quoted = [row for row in rows if row.position is not None]
    stored = rows[len(quoted) :]
    found = []
    if stored:
        row = stored[-1]
        kind = str(metadata_object(row.metadata).get("summary", GIVEN))
        found.append(Summary(row.content, kind, [row]))
    if quoted:
        text = "\n".join(f"{row.who}: {quotation(row.content)}" for row in quoted)
        found.append(Summary(text, EXTRACTIVE, quoted))
    return found


def quotation(text: str, most_chars: int = QUOTATION_CHARS) -> str:
    """The leading sentences of a text, on one line; an ellipsis marks what is left out."""
    line = " ".join(text[: 4 * most_chars].split())
    if len(line) <= most_chars and len(text) <= 4 * most_chars:
        return line
    breaks = sentence_breaks(line, most_chars // 2, most_chars + 1)
    # The "2." of a list ends no sentence.
    ends = [each.start for each in breaks if not line[each.start - 2].isdigit()]
    if ends:
        return line[: ends[-1]] + " …"
    space = line.rfind(" ", most_chars // 2, most_chars)
    end = space if space > 0 else most_chars
    return line[:end] + " …"


def extract(turns: Sequence[Memory]) -> list[int]:
    """The positions to quote: the opening, the outcome, and the turns on the main topics."""
    words = [set(_WORD.findall(quotation(turn.content).lower())) for turn in turns]
    counts = Counter(word for each in words for word in each)
    # Words in more than half of the turns of a long conversation are function words.
    weights = {
        word: count - 1 for word, count in counts.items() if count <= max(3, len(turns) // 2)
    }
    substantial = [at for at, each in enumerate(words) if len(each) >= 3]
    if not substantial:
        substantial = list(range(len(turns)))
    chosen = {*substantial[:1], *substantial[-1:]}
    while len(chosen) < min(QUOTED_TURNS, len(substantial)):
        covered = set[str]().union(*(words[at] for at in chosen))
        chosen.add(
            max(
                (at for at in substantial if at not in chosen),
                key=lambda at: sum(weights.get(word, 0) + 1 for word in words[at] - covered),
            )
        )
    return sorted(turns[at].position or 0 for at in chosen)
