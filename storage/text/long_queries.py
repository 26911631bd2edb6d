"""Finds the question in a long query, such as one line before or after a pasted log."""

from __future__ import annotations

import re
from typing import Final

from storage.text.languages import word_set, words_of
from storage.text.sentences import split_sentences
from storage.text.terms import query_words

LONGEST: Final = 240
"""Characters of the longest question at either end."""
SIGN_OFF: Final = 40
"""Characters that may follow a question at the end, such as "Thanks!"."""
MOST_IDENTIFIERS: Final = 16

_OPENERS: Final = (
    "what|which|who|whose|where|when|why|how|do|does|did|is|are|can|could|should|please|tell|"
    "remind|show|find|give|list|suggest|recommend|explain|was|wer|wie|wo|wann|warum|welche[rsnm]?"
)
_OPENS: Final = re.compile(rf"(?:{_OPENERS})\b", re.IGNORECASE)
_OPENS_WITHIN: Final = re.compile(rf"(?<!\S)(?=[A-Z])(?i:{_OPENERS})\b")
_MARK: Final = re.compile("[?؟](?![\\w/&])|？")
_ENDS_PART: Final = re.compile(r"[.!?,] $")
"""What precedes a question in this way is the writer's own introduction to it."""
_MACHINE_MADE: Final = re.compile(r"(?<!\S)\S*(?:[=\[\]{}|<>]|\d\d:\d\d:\d\d|```)\S*")
_IDENTIFIER: Final = re.compile(r"\b[A-Za-z][\w-]{0,32}(?:\d|_\w|[a-z][A-Z])[\w-]*|\b[A-Z]{6,}\b")
_POINTING: Final = word_set(
    "above advice all anyone any bug cause caused causes causing check code debug else error "
    "errors exactly exception explain fail failed failing fails failure find fix following go "
    "going happen happened happening help here idea ideas issue just know line lines log logs "
    "look make mean meaning means message ok okay out output please problem really recommend "
    "see seen sense show solve stack suggest suggestions summarise summarize tell text thanks "
    "think thoughts trace traceback understand up went wrong below bedeutet fehler das hier "
    "was"
)
"""Words of a question that only points at the pasted text, which is then the topic."""


def question_in(text: str) -> str | None:
    """The question at the start or end of a long text, if it has a topic of its own."""
    found = [each for each in (_at_start(text), _at_end(text)) if each and _has_topic(each)]
    return " ".join(found) or None


def is_machine_made(text: str) -> bool:
    """Whether a text looks like a log or code, which says less about a question than prose does."""
    return len(_MACHINE_MADE.findall(text, 0, 2_000)) > 3


def identifiers_in(text: str) -> list[str]:
    """The first distinct codes and symbol names of a text, in lower case."""
    return [*dict.fromkeys(map(str.lower, _IDENTIFIER.findall(text)))][:MOST_IDENTIFIERS]


def _at_start(text: str) -> str | None:
    line = text[: LONGEST + 1].partition("\n")[0]
    prose = _MACHINE_MADE.split(line, 1)[0]
    if marks := [*_MARK.finditer(prose)]:
        return prose[: marks[-1].end()]
    is_prose_line = len(line) <= LONGEST and prose == line
    return line.strip() if is_prose_line and _OPENS.match(line) else None


def _at_end(text: str) -> str | None:
    marks = [*_MARK.finditer(text, max(len(text) - SIGN_OFF, 0))]
    end = marks[-1].end() if marks else len(text)
    _, is_own_line, line = text[max(end - LONGEST, 0) : end].rpartition("\n")
    prose = _MACHINE_MADE.split(line)[-1]
    if not marks:
        return line.strip() if is_own_line and prose == line and _OPENS.match(line) else None
    if not is_own_line or prose != line:
        prose = split_sentences(prose)[-1].rpartition(": ")[2] if prose.strip() else ""
    if opener := _OPENS_WITHIN.search(prose):
        prose = prose[opener.start() :] if not _ENDS_PART.search(prose[: opener.start()]) else prose
    return prose.strip()


def _has_topic(question: str) -> bool:
    rest = " ".join(word for word in question.split() if not _POINTING.issuperset(words_of(word)))
    # `query_words` keeps stop words if there are no others.
    return len(query_words(f"{rest} x")) > 1
