"""Picks the lines or sentences of a long text that matter to a question. No IO.

For "where does the ferry leave from?", an itinerary of thirty days becomes:

    … ## Ferry
    The ferry leaves from the north quay. …
"""

from __future__ import annotations

import math
import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from storage.kernels.passages import readable_parts
from storage.text.languages import plain
from storage.text.passage_pool import PASSAGE_BYTES, PREFIX_CHARS, PassagePool
from storage.text.quotes import GAP
from storage.text.sentences import Span, sentence_breaks
from storage.text.terms import full_text_part, has_unspaced, text_cache

LONGEST_UNIT: Final = 0.48
"""A sentence with more than this share of a passage, as in dictated text, is divided."""
SHORTEST_UNIT_CHARS: Final = 6
"""A shorter one, such as the "2." of a list, is joined to the next."""
READ_CHARS: Final = 16_000
"""Of a longer text, only about this much is divided into sentences."""
READ_PASSAGES: Final = READ_CHARS // (3 * PASSAGE_BYTES)
"""That part consists of this many of the best passages, each with its two neighbours."""
PASSED_FORWARD: Final = 0.6
PASSED_BACK: Final = 0.3
"""The shares of a sentence's score that its neighbours get. What follows a heading matters more
than what precedes it."""
MOST_KEYWORDS: Final = 16
"""Of a longer question, only the longest words are looked for."""
MOST_PLACES: Final = 500
MOST_OPTIONS: Final = 6
OPTION_CHARS: Final = 90

_FENCE: Final = re.compile("`{3,}")
_LIST_ITEM: Final = re.compile(
    r"^[#* ]{0,6}?(?:(?P<counter>(?:\w{3,10} )?(?:\d{1,2}|[A-Fa-f])[.):、：])|[-*•|] |\*\*).+",
    re.MULTILINE,
)


class Keyword(NamedTuple):
    """A word of a question."""

    forms: tuple[str, ...]
    share: float
    """Its part of the rarity of all the question's words."""


class Passage(NamedTuple):
    """A quotation, and the summed shares of the keywords in it."""

    text: str
    share: float


@text_cache
def _searched_forms(terms: tuple[str, ...]) -> tuple[str, ...]:
    """With and without accents, but none that a shorter one finds. "ferri" has to find "ferry"."""
    forms = {term.removesuffix("i") if len(term) > PREFIX_CHARS else term for term in terms}
    forms |= {*map(plain, forms)}
    prefixes = tuple(form for form in forms if len(form) >= PREFIX_CHARS)
    return tuple(sorted(form for form in forms if not form[:-1].startswith(prefixes)))


def searched_words(words: Sequence[tuple[str, ...]]) -> tuple[tuple[str, ...], ...]:
    """Those of a question's words, each given as its terms, that passages are chosen by."""
    return tuple(sorted(words, key=lambda terms: -len(terms[0]))[:MOST_KEYWORDS])


def keywords_of(words: Sequence[tuple[str, ...]], shares: Sequence[float]) -> list[Keyword]:
    """The keywords for those words that have a share."""
    pairs = zip(words, shares, strict=True)
    return [Keyword(_searched_forms(terms), share) for terms, share in pairs if share]


def begin_words_of(text: str, words: Sequence[tuple[str, ...]]) -> list[bool]:
    """For each word, whether it begins a word of the text, as "ferry" begins "ferryboat"."""
    searched = plain(full_text_part(text)).lower()
    return [bool(_places(Keyword(_searched_forms(terms), 0.0), searched)) for terms in words]


def is_one_passage(text: str) -> bool:
    """Whether a text is so short that its passage is all of it."""
    return len(text[: PASSAGE_BYTES + 1].encode()) <= PASSAGE_BYTES


def best_passage(text: str, keywords: Sequence[Keyword], required: Sequence[Span] = ()) -> Passage:
    """About PASSAGE_BYTES of a text, with the gaps marked; the start if no keyword occurs.

    The `required` parts are always included. They leave at least half of the room to the others.
    """
    if is_one_passage(text):
        found = _found_keywords(text, [Span(0, len(text))], keywords)
        return Passage(text, sum(share for share, _ in found))
    parts = _parts_to_read(text, keywords)
    found = _found_keywords(text, parts, keywords)
    chosen = _best_units(text, parts, found, PASSAGE_BYTES, required)
    shares = (
        share
        for share, places in found
        if any(each.start <= place < each.end for place in places for each in chosen)
    )
    return Passage(quote_parts(text, chosen), sum(shares))


def best_parts(text: str, keywords: Sequence[Keyword], most_bytes: int) -> list[Span]:
    """The lines or sentences that `best_passage` would quote in about this many bytes."""
    parts = _parts_to_read(text, keywords)
    return _best_units(text, parts, _found_keywords(text, parts, keywords), most_bytes)


def _best_units(
    text: str,
    parts: Sequence[Span],
    found: Iterable[tuple[float, list[int]]],
    most_bytes: int,
    required: Sequence[Span] = (),
) -> list[Span]:
    read = "".join(text[start:end] for start, end in parts)
    chars_per_byte = len(read) / max(len(read.encode()), 1)
    most_chars = int(most_bytes * chars_per_byte)
    unit_chars = round(min(LONGEST_UNIT * int(PASSAGE_BYTES * chars_per_byte), most_chars))
    units = [unit for start, end in parts for unit in _units(text, start, end, unit_chars)]
    scores = _scores(units, found)
    chosen = [*required]
    room = max(most_chars - sum(each.end - each.start for each in required), most_chars // 2)
    for at in sorted(range(len(units)), key=lambda at: -scores[at]):
        room -= units[at].end - units[at].start
        if room < 0:
            break
        chosen.append(units[at])
    return chosen


def _parts_to_read(text: str, keywords: Sequence[Keyword]) -> list[Span]:
    """All of a text but its encoded data; of a very long one, the places that match best."""
    if len(text) <= READ_CHARS:
        return [Span(*each) for each in readable_parts(text)]
    pool = PassagePool([text], [each.forms for each in keywords])
    matches = pool.matches([each.share for each in keywords])
    best = (-matches).argsort(kind="stable")[:READ_PASSAGES].tolist()
    with_neighbours = {at + offset for at in best for offset in (-1, 0, 1)}
    return _joined(pool.span(at) for at in with_neighbours if 0 <= at < len(pool))


def _found_keywords(
    text: str, parts: Sequence[Span], keywords: Sequence[Keyword]
) -> list[tuple[float, list[int]]]:
    """The share and the places of each keyword that these parts of a text have."""
    # `plain` only knows Latin letters.
    searched = [(start, plain(text[start:end]).lower()) for start, end in parts]
    found = []
    for keyword in keywords:
        places = [start + at for start, part in searched for at in _places(keyword, part)]
        if places:
            found.append((keyword.share, places))
    return found


def listed_options(text: str) -> list[Span]:
    """The beginning of each item of a list; of a numbered one, if the text has both kinds."""
    items = [*_LIST_ITEM.finditer(text, max(len(text) - READ_CHARS, 0))]
    items = [each for each in items if each["counter"]] or items
    if not 2 <= len(items) <= MOST_OPTIONS:
        return []
    return [Span(each.start(), cut_at_space(text, *each.span(), OPTION_CHARS)) for each in items]


def _places(keyword: Keyword, text: str) -> list[int]:
    """Where the words of a lower-case text begin with a keyword."""
    places: set[int] = set()
    for form in keyword.forms:
        at = text.find(form)
        while at >= 0 and len(places) < MOST_PLACES:
            end = at + len(form)
            is_inside = _is_word_part(text[at - 1 : at])
            goes_on = len(form) < PREFIX_CHARS and _is_word_part(
                text[end : end + 2].lstrip("s")[:1]
            )
            if has_unspaced(form) or not (is_inside or goes_on):
                places.add(at)
            at = text.find(form, at + 1)
    return sorted(places)


def _is_word_part(character: str) -> bool:
    """Only for digits and scripts with capitals, since many others join their words."""
    return character.islower() or character.isdigit()


def _units(text: str, start: int, stop: int, most_chars: int) -> Iterator[Span]:
    """The lines and sentences of a part of a text, each with the space after it."""
    for end in (*(each.end for each in sentence_breaks(text, start, stop)), stop):
        if end - start < SHORTEST_UNIT_CHARS and end < stop:
            continue
        while start < end:
            is_long = end - start > most_chars
            cut = cut_at_space(text, start, end, most_chars // 2) if is_long else end
            yield Span(start, cut)
            start = cut


def cut_at_space(text: str, start: int, end: int, most: int) -> int:
    """The end of at most `most` characters from `start`, after a space if there is one."""
    if end - start <= most:
        return end
    return text.rfind(" ", start + most // 2, start + most) + 1 or start + most


def _scores(units: Sequence[Span], found: Iterable[tuple[float, list[int]]]) -> list[float]:
    """A keyword that is all over the text says little about where to quote it."""
    starts = [each.start for each in units]
    scores = [0.0] * len(units)
    for share, places in found:
        having = {bisect_right(starts, place) - 1 for place in places}
        for at in having:
            scores[at] += share / math.sqrt(len(having))
    for at in range(1, len(units)):
        scores[at] = max(scores[at], PASSED_FORWARD * scores[at - 1])
    for at in reversed(range(len(units) - 1)):
        scores[at] = max(scores[at], PASSED_BACK * scores[at + 1])
    return scores


def _joined(parts: Iterable[Span]) -> list[Span]:
    """The parts in their order, with those that touch or overlap made into one."""
    found: list[Span] = []
    for part in sorted(parts):
        if found and part.start <= found[-1].end:
            last = found.pop()
            found.append(Span(last.start, max(last.end, part.end)))
        else:
            found.append(part)
    return found


def quote_parts(text: str, parts: Iterable[Span]) -> str:
    """These parts of a text, with a mark wherever more than space is left out.

    A gap that hides one end of a code block gets that fence, so that no block is left open.
    """
    quotation = ""
    done = 0
    fence = ""  # that of the block which is open in the quotation
    for start, end in _joined(parts):
        if text[done:start].strip():
            space = "\n" if done and text[start - 1] == "\n" else " "
            quotation = _with_gap(quotation) + space
            later_fence = _open_fence(text, done, start, fence)
            if later_fence != fence:
                changes = "\n".join(filter(None, (fence, later_fence)))
                quotation = f"{quotation.rstrip()}\n{changes}\n"
            fence = later_fence
            done = start
        quotation += text[done:end]
        fence = _open_fence(text, done, end, fence)
        done = end
    quotation = quotation.strip()
    if text[done:].strip():
        quotation = _with_gap(quotation)
    return f"{quotation}\n{fence}".strip()


def _with_gap(quotation: str) -> str:
    """A mark in the line of a fence would keep that fence from closing its block."""
    quotation = quotation.rstrip()
    return f"{quotation}\n{GAP}" if quotation.endswith("```") else f"{quotation} {GAP}"


def _open_fence(text: str, start: int, end: int, fence: str) -> str:
    """The fence of the code block that is open at `end`, given the one at `start`; else nothing."""
    if text.find("```", start, end) >= 0:
        for found in _FENCE.findall(text, start, end):
            if not fence:
                fence = found
            elif len(found) >= len(fence):
                fence = ""
    return fence
