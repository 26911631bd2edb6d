"""Finds dates and periods in a text: "last week", "im Juli", "hace dos días", "2026-07-15".

Each word is mapped to a one-letter class, and one grammar, a regular expression over those letters,
serves all languages. dateparser's `search_dates` does not fit: it takes 2 to 7 ms a question,
longer than the rest of a recall, returns moments instead of periods, and reads "we" as Wednesday.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import datetime, timedelta
from itertools import accumulate
from typing import Final, NamedTuple

from storage.model import EPOCH, to_ms
from storage.text.languages import ENGLISH, LANGUAGES, Language, fold, phrases, words_of

HOUR, DAY, WEEKEND, WEEK, MONTH, QUARTER, YEAR = range(7)
FOREVER: Final = 1 << 60
"""The bound, in milliseconds, of a period that is open at one end."""
FEW: Final = 3

_NUMERIC: Final = (
    r"(?<![\w./-])(?:\d{4}[-/.]\d\d?[-/.]\d\d?(?:T[\d:.+Z-]+)?|\d{4}-\d\d|\d\d?[./-]\d\d?[./-]\d{4}"
    r"|\d\d?/\d\d?/\d\d|\d\d?/\d{4})(?![\w/-]|\.\d)"
)
_TOKEN: Final = re.compile(
    r"([A-Za-z]++(?![\w./:-])"  # a short cut for a plain word
    rf"|(?=\d){_NUMERIC}|\w+(?:(?<=\d)[-./:,]\w+|[-./:]\d\w*)*)"
)
_NUMBER: Final = re.compile(r"(\d{1,3})(st|nd|rd|th|er|o|º)?")
_YEAR: Final = re.compile(r"(?:19|20)\d\d")
_DATE: Final = re.compile(_NUMERIC)
_DIGITS: Final = re.compile(r"\d+")
_MAY_BE_DATE: Final = re.compile(r"\d(?:\d{3}|/\d)")
"""Every year and numeric date has this."""
TIME_IN_DIGITS: Final = re.compile(r"\d(?:(?<=19|20)\d\d\b|:\d\d| ?[ap]m\b)")
HAS_YEAR: Final = re.compile(r"(?:19|20)\d\d|\d/\d\d?/\d\d")

# I numeric date, Y year, N number, n number word, O ordinal, F few, Q quarter, M month,
# m possible month, W weekday, S season, D day word, U unit, L last, P past, T this, X next,
# A ago (after), B ago (before), e part, o article, p during, s since, a after, b before, u until,
# r and.
_GRAMMAR: Final = re.compile(
    r"(?P<numeric>(?:Wo?)?I)"
    r"|(?P<week_of>[OLP]U[op]{0,2}(?:[Mm](?:o?Y)?|Y))"
    r"|(?P<days>N[rpu]o?No?[Mm](?:o?Y)?|[Mm]N[ru]N(?![MmU])Y?)"
    r"|(?P<day>(?:Wo?)?(?:[NO]o?[Mm]|[Mm]o?N(?!U)|Mo?O(?!U))(?:o?(?:Y|[LT]U))?)"
    r"|(?P<month>[Mm]o?(?:Y|[LPT]U|U[LX])|[LPTX][Mm]|[Mm][LX](?![UW])|M|(?<=[psabuer])m|(?<=[pe]o)m)"
    r"|(?P<season>So?Y(?:r?Y)?|[LPTX]S|S[LX]|(?<=[pe])S|(?<=[pe]o)S|(?<=[pe]oo)S)"
    r"|(?P<quarter>Qo?Y|OUo?Y|(?<=p)Q)"
    r"|(?P<ago>[NnF]?UA|B[NnF]U)"
    r"|(?P<span>[LPX][NnF]U|[NnF][LX]U)"
    r"|(?P<unit>[LPTX]U(?!o)|[LPTX]U(?=o[^.])|(?<![PO])[LTX]U|U[LX](?![UW]))"
    r"|(?P<weekday>[LPTX]W|W[LX](?!U)|W(?:o?(?:[LTX]U|U[LX]))?)"
    r"|(?P<near>D)"
    r"|(?P<year>(?:(?<=[psabuerB])|(?<=[psabue]o))Y|(?<=[po])UY|^Y$)"
)
_RUN_WITH_TIME: Final = re.compile(r"(?<![^.])[^.IYQMmWSDU]*+[^.]+")
"""Known words in a row, among them one of the classes without which no rule matches."""
_LEAD: Final = re.compile(r"[psabuBo]*(?:eo{0,2})?$")
_RANGE: Final = re.compile(r"[ru]o?p?|po?")


class Period(NamedTuple):
    """From `start_ms` up to, but not including, `end_ms`."""

    start_ms: int
    end_ms: int

    def years_earlier(self, years: int) -> Period:
        """The same dates in an earlier year."""
        return Period(*(each if abs(each) == FOREVER else _earlier(each, years) for each in self))


def _earlier(moment_ms: int, years: int) -> int:
    moment = EPOCH + timedelta(milliseconds=moment_ms)
    first = moment.replace(day=1)
    return to_ms(first.replace(year=max(moment.year - years, 1)) + (moment - first))


class Mention(NamedTuple):
    """A period that a text names, and where."""

    period: Period
    start: int
    end: int
    """Character offsets of the expression, with its preposition."""
    literal: tuple[str, ...]
    """The words of a date that means the same whenever it is written, such as "july"; else ()."""
    is_yearly: bool = False
    """Whether it is a date without a year."""


class _Word(NamedTuple):
    kind: str
    value: int
    text: str = ""
    start: int = 0
    end: int = 0


_OTHER: Final = _Word(".", 0)


class _Lexicon:
    """The classes of one language's words and phrases."""

    def __init__(self, language: Language) -> None:
        self.language = language
        self.entries: dict[str, tuple[str, int]] = {}
        for kind, listed, first in (
            ("o", language.articles, 0),
            ("p", language.during, 0),
            ("r", language.and_, 0),
            ("s", language.since, 0),
            ("a", language.after, 0),
            ("b", language.before, 0),
            ("u", language.until, 0),
            ("e", language.parts, 0),
            ("A", language.ago_after, 0),
            ("B", language.ago_before, 0),
            ("L", language.last, -1),
            ("P", language.past, -1),
            ("T", language.this, 0),
            ("X", language.next, 1),
            ("F", language.few, FEW),
            ("n", language.numbers, 1),
            ("O", language.ordinals, 1),
            ("Q", "q1|q2|q3|q4", 1),
            ("U", language.units, 0),
            ("D", language.days, -2),
            ("S", language.seasons, 0),
            ("W", language.weekdays, 0),
            ("M", language.months, 1),
        ):
            for value, alternatives in enumerate(listed.split("|"), first):
                for phrase in phrases(alternatives):
                    entry = ("m" if phrase.endswith("?") else kind, value)
                    self.entries[phrase.removesuffix("?")] = entry
        self.openers = {phrase.split()[0] for phrase in self.entries if " " in phrase}
        self.triggers = {
            phrase.split()[-1] for phrase, (kind, _) in self.entries.items() if kind in "UDSWMmQ"
        }
        """A text without a year or one of these words has no date."""
        self.time_words = frozenset(
            phrase.split()[-1]
            for phrase, (kind, _) in self.entries.items()
            if kind in "UDSWMQA" or (kind == "m" and len(phrase) > 3)
        )
        known = (*self.entries, *phrases(language.common))
        self.words = {word for phrase in known for word in phrase.split()}


_LEXICONS: Final = [_Lexicon(language) for language in LANGUAGES]
_IN_ANY_LEXICON: Final = frozenset[str]().union(*(each.words for each in _LEXICONS))
TRIGGERS: Final = frozenset[str]().union(*(each.triggers for each in _LEXICONS))


def language_of(words: Sequence[str]) -> Language:
    """The language that knows most of these folded words."""
    return _lexicon_of(words).language


def time_words(language: Language) -> frozenset[str]:
    """Folded words like "yesterday", "june" and "weeks"."""
    return _LEXICONS[LANGUAGES.index(language)].time_words


def has_time_word(text: str, language: Language) -> bool:
    """Whether a text has one of the `time_words`, a year or a time of day."""
    words = time_words(language)
    return not words.isdisjoint(words_of(text)) or TIME_IN_DIGITS.search(text) is not None


def _lexicon_of(words: Sequence[str]) -> _Lexicon:
    known = _IN_ANY_LEXICON.intersection(words)
    votes = [len(each.words & known) for each in _LEXICONS]
    return _LEXICONS[votes.index(max(votes))]


def find_periods(text: str, now: datetime, words: Sequence[str] | None = None) -> list[Mention]:
    """The periods that a text names, counted from `now` and in its time zone.

    A date without a year is its latest occurrence that has begun. `words` saves the call of
    `words_of`.
    """
    words = words_of(text) if words is None else words
    if TRIGGERS.isdisjoint(words) and not HAS_YEAR.search(text):
        return []
    lexicon = _lexicon_of(words)
    if lexicon.triggers.isdisjoint(words) and text.isascii() and not _MAY_BE_DATE.search(text):
        return []  # the trigger is one of another language, as "an" is in French
    tokens = _tokens(text, lexicon)
    kinds = "".join(token.kind for token in tokens)
    matches = [
        match
        for run in _RUN_WITH_TIME.finditer(kinds)
        for match in _GRAMMAR.finditer(kinds, run.start(), run.end() + 1)
    ]
    found: list[Mention] = []
    after = 0
    for at, match in enumerate(matches):
        lead = _LEAD.search(kinds, max(after, match.start() - 5), match.start())
        assert lead is not None
        own = tokens[match.start() : match.end()]
        if at + 1 < len(matches) and match.lastgroup in ("day", "month") and "Y" not in match[0]:
            # "from May to July 2024": the year belongs to both.
            following = matches[at + 1]
            if _RANGE.fullmatch(kinds, match.end(), following.start()):
                own += [each for each in tokens[slice(*following.span())] if each.kind == "Y"]
        try:
            span = _Expression(own, now, lexicon.language).resolve(match.lastgroup or "")
            period = _qualified(span, tokens[lead.start() : match.start()], now)
        except (ValueError, OverflowError):  # such as 31 February: not a date
            continue
        start = tokens[lead.start()].start
        end = tokens[match.end() - 1].end
        is_fixed = not any(kind in "LPTXABD" for kind in match[0])
        literal = tuple(each.text for each in own if each.kind not in "opru") if is_fixed else ()
        if found and _RANGE.fullmatch(kinds, after, match.start()):
            joined = _joined(found[-1], period, text[found[-1].start : found[-1].end])
            if joined is not None:
                earlier = found.pop()
                period = joined
                start = earlier.start
                literal = earlier.literal + literal
        own_kinds = {each.kind for each in own}
        is_yearly = is_fixed and "Y" not in own_kinds and not own_kinds.isdisjoint("MmSQ")
        found.append(Mention(period, start, end, literal, is_yearly))
        after = match.end()
    return found


_OPENS_RANGE: Final = frozenset(
    phrases("between from zwischen von vom entre du de del desde tra da dal tussen van")
)


def _joined(earlier: Mention, later: Period, earlier_text: str) -> Period | None:
    """The range "from A to B"; None if the two are separate periods, as in "A and B"."""
    start = earlier.period.start_ms
    if words_of(earlier_text)[0] in _OPENS_RANGE and -FOREVER < start < later.end_ms:
        return Period(start, later.end_ms)
    return None


def _tokens(text: str, lexicon: _Lexicon) -> list[_Word]:
    """The words and phrases that the grammar knows, with one `_OTHER` for each run of the rest."""
    parts = _TOKEN.split(text)  # a gap, a word, a gap, and so on
    ends = list(accumulate(map(len, parts)))
    words = list(map(str.lower if text.isascii() else fold, parts[1::2]))
    entries = lexicon.entries
    known = lexicon.words
    tokens: list[_Word] = []
    done = 0
    for at, word in enumerate(words):
        if not (word in known or word[:1].isdigit()) or at < done:
            continue
        size = 1
        if word in lexicon.openers:
            size = next((n for n in (3, 2) if " ".join(words[at : at + n]) in entries), 1)
            size = min(size, len(words) - at)
            word = " ".join(words[at : at + size])
        kind, value = entries.get(word) or _numeral(word)
        if kind == _OTHER.kind:
            continue
        if at > done:
            tokens.append(_OTHER)
        done = at + size
        tokens.append(_Word(kind, value, word, ends[2 * at], ends[2 * done - 1]))
    if done < len(words):
        tokens.append(_OTHER)
    return tokens


def _numeral(word: str) -> tuple[str, int]:
    if not word[:1].isdigit():
        return ".", 0
    if _YEAR.fullmatch(word):
        return "Y", int(word)
    if number := _NUMBER.fullmatch(word):
        return "N", int(number[1])
    return ("I" if _DATE.fullmatch(word.upper()) else "."), 0


_Span = tuple[datetime, datetime]


def _qualified(span: _Span, lead: Sequence[_Word], now: datetime) -> Period:
    """Apply the words before a date: "early", "since", "before"."""
    start, end = (round(each.timestamp() * 1000) for each in span)
    for word in reversed(lead):
        if word.kind == "e":
            third = (end - start) // 3
            start, end = start + word.value * third, start + (word.value + 1) * third
        elif word.kind == "s":
            return Period(start, max(end, round(now.timestamp() * 1000)))
        elif word.kind == "a":
            return Period(end, FOREVER)
        elif word.kind in "bBu":
            return Period(-FOREVER, end if word.kind == "u" else start)
    return Period(start, end)


class _Expression:
    """The words of one match of the grammar. Each method resolves the rule of its name."""

    def __init__(self, words: Sequence[_Word], now: datetime, language: Language) -> None:
        self._words = words
        self._now = now
        self._language = language
        self._today = now.replace(hour=0, minute=0, second=0, microsecond=0)

    def resolve(self, rule: str) -> _Span:
        """Raises ValueError or OverflowError for a date that does not exist."""
        span: _Span = getattr(self, f"_{rule}")()
        return span

    def _get(self, kinds: str) -> int | None:
        return next((word.value for word in self._words if word.kind in kinds), None)

    def _value(self, kinds: str, default: int = 0) -> int:
        found = self._get(kinds)
        return default if found is None else found

    def _on(self, year: int, month: int = 1, day: int = 1) -> datetime:
        """Midnight of a day; `month` may lie outside 1 to 12."""
        years, month = divmod(month - 1, 12)
        return self._today.replace(year=year + years, month=month + 1, day=day)

    def _months(self, year: int, month: int, count: int = 1) -> _Span:
        return self._on(year, month), self._on(year, month + count)

    def _year_of(self, month: int, day: int = 1, months: int = 1) -> int:
        """The year that the words give, or else the one that they imply."""
        year = self._get("Y")
        shift = self._get("LPTX")
        today = self._today
        if year is not None:
            return year
        if shift == 0 or (shift is not None and self._get("U") == YEAR):
            return today.year + shift
        latest = today.year - ((month, day) > (today.month, today.day))
        if shift == -1:  # "last July" has ended
            return latest - (self._on(latest, month + months) > today)
        return latest + (shift or 0)

    def _numeric(self) -> _Span:
        text = self._words[-1].text
        numbers = [int(each) for each in _DIGITS.findall(text)[:3]]
        if len(numbers) == 2:
            month, year = sorted(numbers)
            self._today.replace(year=year, month=month, day=1)  # raises for "2023-24"
            return self._months(year, month)
        if numbers[0] > 31:
            year, month, day = numbers
        else:
            day, month, year = numbers
            if month > 12 or ("/" in text and day <= 12 and self._language is ENGLISH):
                day, month = month, day
        start = self._today.replace(year=year + 2000 * (year < 100), month=month, day=day)
        return start, start + timedelta(1)

    def _day(self) -> _Span:
        month = self._value("Mm")
        day = self._value("NO")
        start = self._on(self._year_of(month, day), month, day)
        return start, start + timedelta(1)

    def _days(self) -> _Span:
        start, _ = self._day()
        last = max(word.value for word in self._words if word.kind == "N")
        return start, start.replace(day=last) + timedelta(1)

    def _month(self) -> _Span:
        month = self._value("Mm")
        return self._months(self._year_of(month), month)

    def _week_of(self) -> _Span:
        """ "The first week of May", "the last day of 2023"."""
        year = self._get("Y")
        month = self._get("Mm")
        unit = self._value("U")
        if month is None:
            start, end = self._months(self._value("Y"), 1, 12)
        else:
            start, end = self._months(year or self._today.year - (month > self._today.month), month)
        number = self._get("O")
        if unit == QUARTER:
            return self._months(start.year, 3 * (number or 4) - 2, 3)
        length = timedelta({DAY: 1, MONTH: 31}.get(unit, 7))
        if number is None:
            return end - length, end
        return start + (number - 1) * length, start + number * length

    def _season(self) -> _Span:
        """Meteorological seasons of the northern hemisphere."""
        month = 3 + 3 * self._value("S")
        years = [word.value for word in self._words if word.kind == "Y"]
        if month == 12 and len(years) == 1:  # either of the two winters of that year
            return self._months(years[0], 0, 15)
        if month == 12 and self._get("T") == 0 and self._today.month < 6:
            return self._months(self._today.year, 0, 3)
        return self._months(self._year_of(month, months=3), month, 3)

    def _quarter(self) -> _Span:
        month = 3 * self._value("QO") - 2
        return self._months(self._year_of(month), month, 3)

    def _year(self) -> _Span:
        return self._months(self._value("Y"), 1, 12)

    def _near(self) -> _Span:
        return self._shifted(DAY, self._value("D"))

    def _shifted(self, unit: int, count: int) -> _Span:
        """The calendar unit that lies `count` units from the current one."""
        today = self._today
        if unit == HOUR:
            middle = self._now + timedelta(hours=count)
            return middle - timedelta(hours=1), middle + timedelta(hours=1)
        if unit == DAY:
            return today + timedelta(count), today + timedelta(count + 1)
        if unit in (WEEK, WEEKEND):
            monday = today + timedelta(7 * count - today.weekday())
            return monday + timedelta(5 * (unit == WEEKEND)), monday + timedelta(7)
        size = {MONTH: 1, QUARTER: 3, YEAR: 12}[unit]
        first = today.month - (today.month - 1) % size
        return self._months(today.year, first + count * size, size)

    def _length(self, unit: int) -> timedelta:
        return timedelta((1 / 24, 1, 7, 7, 30.5, 91.5, 365.25)[unit])

    def _ago(self) -> _Span:
        unit = self._value("U")
        count = self._get("NnF")
        if count is None or self._get("F") is not None:  # "a few days ago", "years ago"
            return self._shifted(unit, -2 * FEW)[0], self._shifted(unit, -2)[1]
        if unit in (WEEK, MONTH):  # around that day, not by the calendar
            middle = self._now - count * self._length(unit)
            return middle - self._length(unit) / 2, middle + self._length(unit) / 2
        return self._shifted(unit, -count)

    def _span(self) -> _Span:
        unit = self._value("U")
        length = self._value("NnF", 1) * self._length(unit)
        now = self._now if unit == HOUR else self._today
        if self._get("X") is not None:
            return now, self._now + length
        return now - length, self._now + timedelta(milliseconds=1)

    def _unit(self) -> _Span:
        unit = self._value("U")
        if unit == HOUR or (self._get("P") is not None and unit != WEEKEND):
            return self._span()
        return self._shifted(unit, self._value("LPTX"))

    def _weekday(self) -> _Span:
        ahead = self._value("W") - self._today.weekday()
        shift = self._get("LPTX")
        if shift is None:
            return self._shifted(DAY, -(-ahead % 7))
        if shift == 0 or self._get("U") is not None:  # "Friday last week"
            return self._shifted(DAY, ahead + 7 * shift)
        return self._shifted(DAY, shift * (shift * ahead % 7 or 7))
