"""Finds the standing statements in a text. No IO.

A standing statement says who someone is, what they want or avoid, or how they want to be answered.
The rules only decide whether a message has one. The message is then quoted (see `quotes.py`) and
never parsed, so a wrong guess costs a line of the profile but states nothing false. Questions,
tasks in hand, pasted material and the assistant's words are not statements.

Each row records the weight of its weightiest statement, so that a profile reads only those rows.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from itertools import islice
from typing import Final, NamedTuple, Protocol

from storage.metadata import metadata_object
from storage.text.cues import GRAMMARS, HEALTH, Cue, Grammar, Weight
from storage.text.languages import plain
from storage.text.lapses import ALWAYS, is_limited, lapse_ms
from storage.text.quotes import closing_question, is_short
from storage.text.sentences import Span, sentence_breaks
from storage.text.terms import verdict_cache

VERSION: Final = 6
"""Raising it makes each node read its stored memories again, in the background. The cold index
records the weights too, so its MAGIC must change with it."""
EXAMINED: Final = 4_000
"""Characters that are read at each end of a text; the middle of a longer one is pasted material."""
HALF_EXCHANGE: Final = 4
"""The recorded weight of a question or a short answer on a vital subject. Each row is weighed by
itself, so the two halves meet only when a profile is read."""
TRIED: Final = 30
"""Words of a sentence at which cues are tried, which bounds the time for any text."""
FRONTED_CHARS: Final = 30
"""An opening clause of up to this length may limit the rest of its sentence."""
NOTE: Final = 400
"""Characters up to which a memory without a speaker or user is read."""
USER_ROLES: Final = frozenset({"user", "human"})
ROLES: Final = USER_ROLES | {"assistant"}
NOT_SAID: Final = frozenset({"chunk", "store-item", "session-summary", "ontology"})
"""The source types of memories that are nobody's own words."""

_WORD: Final = re.compile(r"[a-zß]+")
_LETTERS_AND_SPACES: Final = bytes(code if _WORD.match(chr(code)) else 0x20 for code in range(256))
_QUOTED: Final = re.compile(
    r"```.*?(?:```|\Z)|^(?:[ \t]*>|\t| {4})[^\n]*|<(\w[\w-]*)[^<>\n]*>[^<]*</\1>"
    r"|^[-+ \t]*//[^\n]*"
    r"|(?<!\w)\"[^\"]{25,}\"|“[^”]{25,}”|„[^“]{25,}“|«[^»]{25,}»"
    r"|(?<!\w)'(?:i|my)\b.{15,300}?'(?!\w)"
    r"|^(?:-{2,} ?(?:original|forwarded)|from: |dear \w).*",
    re.DOTALL | re.MULTILINE,
)
_SIGNS_OF_QUOTE: Final = (
    *("```", ">", "\t", "    ", "//", '"', "“", "„", "«"),
    *("'i", "'my", "--", "from: ", "dear "),
)
"""Each match of `_QUOTED` has one of these, which are many times faster to rule out."""
_FROM_FIRST_WORD: Final = re.compile(r"\w.*")
_CODE: Final = re.compile(r"[{}]|[=!]=|\w\(\)|\w = |=>|^\d+:\d\d|\d{4}-\d\d-\d\d[t ]\d")
_PAUSE: Final = r"[,;:(¿]|\s[-–—]\s|[–—]"
_PASTES: Final = re.compile(
    rf"\b(?:{'|'.join(each.pastes for each in GRAMMARS)})[^.!?:\n]{{0,60}}:(?=\s)"
)
_HEALTH: Final = re.compile(HEALTH)
_VITAL: Final = re.compile("|".join((HEALTH, *(each.vital for each in GRAMMARS))))
_POLITE: Final = re.compile(r"\s*(?:(?:can|could|would) (?:you|u)|kannst du|peux.tu|puedes|puoi)\b")
_HERE: Final = re.compile(
    r"\b(?:repo\w*|proje[ck]t\w*|codebase|client|branch|main|master|here|hier|this|our)\b|\w/\w"
)


class StandingStatement(NamedTuple):
    """A clause or sentence of a text, without a request that follows it."""

    start: int
    end: int
    weight: Weight
    is_personal: bool
    """Whether it is about the person in general, and so holds in every repository."""
    is_explicit: bool
    """Whether it is an instruction or begins its sentence, unlike a remark on the way."""
    limit: Span | None = None
    """The words with which it limits itself in time, if it does; see `lapses.py`."""

    def holds_at(self, now_ms: int, text: str, said_ms: int) -> bool:
        """Whether it has not lapsed yet, given its text and when that was said."""
        if self.limit is None:
            return True
        end_ms = lapse_ms(text[slice(*self.limit)], said_ms, self.weight)
        return end_ms is None or now_ms < end_ms


class Said(Protocol):
    """The fields of a memory that tell whose words it has."""

    @property
    def who(self) -> str | None: ...
    @property
    def user_id(self) -> str | None: ...
    @property
    def source_type(self) -> str | None: ...
    @property
    def sequence(self) -> str | None: ...
    @property
    def metadata(self) -> str | None: ...


class _Language:
    """The compiled form of a grammar."""

    def __init__(self, grammar: Grammar) -> None:
        self.cues: dict[str, list[tuple[Cue, re.Pattern[str]]]] = defaultdict(list)
        for cue in grammar.cues:
            rest = re.compile(cue.rest)
            for word in cue.first.split():
                self.cues[word].append((cue, rest))
        fillers = rf"(?>(?:\W*(?:{grammar.fillers}|{grammar.joins})\b)*)\W*"
        self.fillers = re.compile(fillers)
        self.boundary = re.compile(rf"{_PAUSE}|\b(?:{grammar.joins})\b")
        self.asks = re.compile(rf"{fillers}(?:{grammar.asks})\b")
        self.request = re.compile(grammar.requests)
        self.question = re.compile(rf"(?:{_PAUSE}|\b(?:{grammar.joins})\b)\s*(?:{grammar.asks})\b")
        self.unreal = re.compile(rf"\b(?:{grammar.unreal})\b")
        self.vital = re.compile(f"{HEALTH}|{grammar.vital}")
        self.style = re.compile(grammar.style)


@cache
def _language(number: int) -> _Language:
    """One of GRAMMARS, compiled when a text in that language is first read."""
    return _Language(GRAMMARS[number])


_COMMON_WORDS: Final = [frozenset(_WORD.findall(each.common)) for each in GRAMMARS]
_CUE_WORDS: Final = [
    frozenset(word for cue in grammar.cues for word in cue.first.split()) for grammar in GRAMMARS
]
_FIRST_WORDS: Final = {
    is_note: frozenset(
        word
        for grammar in GRAMMARS
        for cue in grammar.cues
        if is_note or not cue.in_notes
        for word in cue.first.split()
    )
    for is_note in (False, True)
}


def is_own_words(memory: Said) -> bool:
    """Whether a memory is a user's turn or a note, and not an answer or a part of a document."""
    if memory.source_type in NOT_SAID:
        return False
    if memory.who is None:
        return memory.sequence is None
    who = memory.who.casefold()
    if who not in ROLES and memory.metadata and '"role"' in memory.metadata:  # a named speaker
        return str(metadata_object(memory.metadata).get("role")) in USER_ROLES
    return who in USER_ROLES or who == (memory.user_id or "").casefold()


def weight_of(memory: Said, text: str) -> int | None:
    """The weight to record for a memory; None if a profile has no use for it.

    A statement that will lapse has the lowest weight, so that it never takes a lasting one's place.
    """
    statements = statements_of(memory, text)
    weight = max((int(Weight.POSSIBLE if x.limit else x.weight) for x in statements), default=0)
    if weight < Weight.CLEAR and memory.who is not None and memory.sequence is not None:
        if is_own_words(memory):
            half = text if is_short(text) else ""
        else:
            half = text[slice(*asked)] if (asked := closing_question(text)) else ""
        if half and is_vital(half):
            return HALF_EXCHANGE
    return weight or None


def statements_of(memory: Said, text: str) -> tuple[StandingStatement, ...]:
    """The standing statements in a memory's text, in their order."""
    if not is_own_words(memory):
        return ()
    if memory.who is not None or memory.user_id is not None:
        return _cached_find(text, memory.who is None)
    # A note without a speaker or user is usually a fact about something else, or a document.
    found = _cached_find(text, False) if len(text) <= NOTE else ()
    return tuple(each for each in found if each.weight is not Weight.POSSIBLE)


@verdict_cache
def _cached_find(text: str, is_note: bool, /) -> tuple[StandingStatement, ...]:
    return find(text, is_note)


def find(text: str, is_note: bool = False) -> tuple[StandingStatement, ...]:
    """The standing statements in a user's text; a note may speak of them in the third person."""
    return tuple(_find(text, is_note))


def _find(text: str, is_note: bool) -> Iterator[StandingStatement]:
    if len(text) <= 2 * EXAMINED:
        yield from _in_part(plain(text), 0, is_note)
        return
    yield from _in_part(plain(text[:EXAMINED].rpartition(" ")[0]), 0, is_note)
    if (last := text.rfind("\n\n", len(text) - EXAMINED, len(text.rstrip()))) > 0:
        yield from _in_part(plain(text[last:]), last, is_note)


def _in_part(text: str, offset: int, is_note: bool) -> Iterator[StandingStatement]:
    first_words = _FIRST_WORDS[is_note]
    if first_words.isdisjoint(_words(text)):
        return
    if any(map(text.__contains__, _SIGNS_OF_QUOTE)):
        text = _QUOTED.sub(lambda found: "\0" * len(found[0]), text)
    if ":" in text:
        text = _without_paste(text)
    for sentence in _sentences(text):
        words = frozenset(_words(sentence[0]))
        found = (
            [] if first_words.isdisjoint(words) else _in_its_language(sentence[0], words, is_note)
        )
        if found and not _CODE.search(sentence[0]):
            at = offset + sentence.start()
            for one in found:
                limit = one.limit and Span(at + one.limit.start, at + one.limit.end)
                yield one._replace(start=at + one.start, end=at + one.end, limit=limit)


def _in_its_language(
    sentence: str, words: frozenset[str], is_note: bool
) -> list[StandingStatement]:
    """The statements of a sentence in the first of its likely languages that finds any."""
    counts = [len(words & common) for common in _COMMON_WORDS]
    most = max(counts)
    for number, count in enumerate(counts):
        is_likely = count == most or (is_note and most == 1)
        if not is_likely or words.isdisjoint(_CUE_WORDS[number]):
            continue
        if found := [*_in_sentence(sentence, _language(number), is_note)]:
            return found
    return []


def _words(text: str) -> list[str]:
    if text.isascii():  # several times as fast as the pattern
        return text.encode().translate(_LETTERS_AND_SPACES).decode().split()
    return _WORD.findall(text)


def _sentences(text: str) -> Iterator[re.Match[str]]:
    """Each sentence from its first word on."""
    start = 0
    for end, after in (*sentence_breaks(text, 0, len(text)), (len(text), 0)):
        if found := _FROM_FIRST_WORD.search(text, start, end):
            yield found
        start = after


def _without_paste(text: str) -> str:
    """The text up to a phrase such as "translate this:"."""
    for found in _PASTES.finditer(text):
        is_field = text.endswith(("my ", "my new "), 0, found.start())  # "my email: ..."
        if not is_field and not text.startswith(
            "\0", len(text) - len(text[found.end() :].lstrip())
        ):
            return text[: found.end()]
    return text


def _in_sentence(sentence: str, language: _Language, is_note: bool) -> Iterator[StandingStatement]:
    """The statements of one sentence, which may also contain questions."""
    last: StandingStatement | None = None
    first_words = (each for each in _WORD.finditer(sentence) if each[0] in language.cues)
    for word in islice(first_words, TRIED):
        for cue, rest in language.cues[word[0]]:
            if (cue.in_notes and not is_note) or not rest.match(sentence, word.end()):
                continue
            found = _around(sentence, word.start(), cue, language)
            if found is None:
                continue
            if last is not None and found.start < last.end:
                is_personal = last.is_personal if found.weight < last.weight else found.is_personal
                is_personal = is_personal and (last.is_personal or last.weight is Weight.POSSIBLE)
                # Of two limits, that of the weightier statement counts; of equal ones, none.
                decisive = max(last, found, key=lambda each: (each.weight, not each.limit))
                last = last._replace(
                    limit=decisive.limit,
                    weight=max(last.weight, found.weight),
                    is_personal=is_personal,
                    is_explicit=last.is_explicit or found.is_explicit,
                )
            else:
                if last is not None:
                    yield last
                last = found
            break
    if last is not None:
        yield last


def _around(sentence: str, at: int, cue: Cue, language: _Language) -> StandingStatement | None:
    """The statement whose cue is at this index, unless the cue is part of a question."""
    boundaries = [each.end() for each in language.boundary.finditer(sentence, max(at - 400, 0), at)]
    clause = boundaries[-1] if boundaries else 0
    before = sentence[clause:at]
    if cue.opens_clause and not language.fillers.fullmatch(before):
        return None
    if cue.opens_clause and cue.weight < Weight.RULE and sentence[clause - 1 : clause].isalpha():
        return None  # its subject precedes the conjunction
    if language.unreal.search(before) and cue.weight < Weight.RULE:
        return None
    is_question = sentence.endswith("?")
    is_asked = bool(language.asks.match(before) or language.request.search(before))
    is_rule = cue.weight is Weight.RULE and not cue.is_personal
    if is_rule and _POLITE.match(before):
        is_asked = False  # an instruction in the form of a polite question
    if is_asked and is_question and not cue.opens_clause:
        return None
    ending = language.request.search(sentence, at + 1)
    if is_question and (asked := language.question.search(sentence, at + 1)):
        ending = asked if ending is None or asked.start() < ending.start() else ending
    if ending is None and is_question and not (boundaries or before):
        return None
    end = len(sentence) if ending is None else ending.start()
    start = 0
    if is_asked:
        start = at
    elif language.asks.match(sentence) or language.request.search(sentence, 0, at):
        start = clause + len(before) - len(before.lstrip())
    quote = sentence[start:end].rstrip(" ,;:(¿–—-")
    if " " not in quote and not language.vital.search(quote):
        return None
    weight = cue.weight
    if language.vital.search(sentence, at, end):
        weight = max(weight, vital_weight(sentence[at:end]))
    is_personal = cue.is_personal or bool(language.style.search(quote))
    is_personal = is_personal and weight is not Weight.POSSIBLE and not _HERE.search(quote)
    if is_question:
        is_explicit = is_personal and bool(language.vital.search(quote))
    else:
        # Within a sentence, "do not commit" is a step of a task, and "always squash" is a rule.
        is_lasting = is_personal or not cue.opens_clause or bool(ALWAYS.search(quote))
        opens_sentence = bool(language.fillers.fullmatch(sentence, 0, at))
        is_explicit = opens_sentence or (weight >= Weight.RULE and is_lasting)
    limit = _limit(sentence[:end], clause, at, weight, language)
    return StandingStatement(start, start + len(quote), weight, is_personal, is_explicit, limit)


def _limit(sentence: str, clause: int, at: int, weight: Weight, language: _Language) -> Span | None:
    """The words that limit the statement whose clause and cue begin at these indexes, if any.

    Those are its own clause, or a short one that opens the sentence, as in "Just this once, ...".
    A date does not limit an allergy or the like.
    """
    following = language.boundary.search(sentence, at + 1)
    clauses = [Span(clause, following.start() if following else len(sentence))]
    if language.vital.search(sentence, *clauses[0]):
        return None
    if clause and (first := language.boundary.search(sentence)) and first.start() <= FRONTED_CHARS:
        clauses.append(Span(0, first.start()))
    return next((each for each in clauses if is_limited(sentence[slice(*each)], weight)), None)


@verdict_cache
def is_vital(text: str, /) -> bool:
    """Whether a text mentions an allergy, a diet, a disability or the speaker's name."""
    return _VITAL.search(plain(text)) is not None


def vital_weight(text: str) -> Weight:
    """The weight of a text that `is_vital`."""
    return Weight.HEALTH if _HEALTH.search(plain(text)) else Weight.VITAL
