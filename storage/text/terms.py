"""Terms of texts and of queries, the same for the index in memory and the one in PostgreSQL.

A term is a word as it is written, in lower case, its stem (Snowball, Porter 2001), or another
spelling of either (see `spellings` and `identifiers`). Words with inner punctuation, such as URLs,
give one term as a whole and one for each part. Scripts without spaces give character pairs. A piece
is a token between white space. Pure functions, for any thread.

Terms are stored. A change of them needs a migration that sets `full_text.PENDING`; the new schema
version also makes the node rebuild the saved word index. The cold index needs a new `MAGIC`.
"""

from __future__ import annotations

import re
import time
import unicodedata
from array import array
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache, wraps
from hashlib import blake2b
from itertools import accumulate, chain
from sys import getsizeof
from typing import Any, Final, cast
from weakref import WeakValueDictionary

import Stemmer

from storage.kernels.tally import Tally, encode_piece
from storage.model import compose
from storage.text.identifiers import grouped_numbers, short_spelling
from storage.text.spellings import bases, fold, with_digraphs, without_loose_marks

FULL_TEXT_BYTES: Final = 1 << 18
"""Bytes of a text that full-text search covers; a tsvector has at most 1 MiB."""
TSVECTOR_BYTES: Final = 1_000_000
"""Most bytes of the terms of one row."""

_ARABIC_FORMS = re.compile("[\ufb50-\ufdff\ufe70-\ufefc]+")
"""Ligatures that NFKC replaces by up to 18 characters, none of them of an unspaced script."""
UNSPACED: Final = re.compile(
    "["
    "\u0e00-\u0eff"  # Thai, Lao
    "\u0f40-\u0fbc"  # Tibetan
    "\u1000-\u109f\u1780-\u17d3"  # Myanmar, Khmer
    "\u1100-\u11ff\uac00-\ud7a3"  # Hangul
    "\u3005-\u3007\u3041-\u309f\u30a1-\u30ff\u3105-\u312f\u31f0-\u31ff"  # kana, bopomofo
    "\u3400-\u4dbf\u4e00-\u9fff\uf900-\ufaff\U00020000-\U000323af"  # Han
    "]+"
)

EXACT_WEIGHT: Final = 2
"""Weight that an occurrence of a word adds to its exact form."""
STEM_WEIGHT: Final = 1
"""Weight that it adds to its stem and other spellings; lower, so the exact form ranks first."""
MAX_TERM: Final = 256
"""Most characters of a term; longer words are truncated."""
MAX_WORDS: Final = 32
"""Most words of a query, and most character pairs."""
MAX_FORMS: Final = 24
"""Most terms of one word of a query; peers refuse a query with more."""
PIECE_CACHE_SIZE: Final = 80_000
"""Entries of the caches from piece to terms, 15 MB for all languages; see `clear_caches`."""
LONG_TEXT_PIECES: Final = 4_096
"""Entries of the cache that a text of over INLINE_CHARACTERS has to itself."""
KEY_CACHE_SIZE: Final = 1 << 15
"""Entries of the LRU cache from term to key (its 64-bit hash), 5 MB; see `clear_caches`."""
TEXT_CACHE_SIZE: Final = 2_048
"""Entries of a `text_cache`."""
VERDICT_CACHE_SIZE: Final = 20_000
"""Results that each `verdict_cache` keeps."""
TERMS_CACHE_BYTES: Final = 10 << 20
"""Bound of the cache from text to terms. It has at least the last 400 exchanges of a chat."""
MAX_CACHED_TEXT_CHARS: Final = 1 << 14
"""Characters of the longest text in that cache."""
FEW_TERMS: Final = 64
"""Terms up to which a `TextTerms` keeps its `weights`, which take ten times the room."""
INLINE_CHARACTERS: Final = 1 << 15
"""Most characters that are tokenised in an event loop; more go to a worker thread."""
SLICE: Final = 1 << 12
"""Characters that are tokenised per slice, in 1 ms; other threads run between slices."""
SLICE_KEYS: Final = 512
"""Character pairs whose keys are computed per slice, in 1 ms."""
SLICE_PAUSE_S: Final = 0.003
"""Seconds that `long_text_terms` sleeps between two slices."""
ENGLISH: Final = "english"

_PUNCTUATION: Final = "\"'.,;:!?()[]{}<>*`~|&=%^/…“”„«»‘’¿¡–—-"
_SPACE: Final = re.compile(r"\s")
_PARTS: Final = re.compile(r"\w+(?:'\w+)*")

_STOP_WORDS: Final = {
    ENGLISH: "a about an and are as at be been but by can could did do does for from had has have "
    "he her his how i if in is it its many me much my no not of on or our she should so that the "
    "their them then there these they this those to us was we were what when where which who "
    "whose why will with would you your",
    "german": "der die das und ist nicht ein eine mit auf den dem wir ich für von zu wann wie",
    "french": "le les des et est une dans pour que qui pas sur nous vous avec du au où quand",
    "spanish": "el los las es una para por con del que no se lo al cuando cómo está son",
    "portuguese": "os as um uma para com não do da dos das que em é ao quando como está são",
    "italian": "il gli di che è una per con non del della sono al nel quando come più",
    "dutch": "het een van en niet dat op te zijn met voor wij ik wanneer hoe naar ook",
    "swedish": "och att det som är en ett på för med inte av vi när hur till",
    "danish": "og at det som er en et på for med ikke af vi hvornår hvordan til",
    "norwegian": "og at det som er en et på for med ikke av vi når hvordan til",
    "finnish": "ja on ei se että oli hän mutta kun ovat me milloin miten tai",
    "turkish": "ve bir bu için ile değil ne zaman nasıl çok ama olarak daha",
}
"""Stop words of languages in Latin script. They identify the language of a text, and are dropped
from a query that has other words."""
_SCRIPTS: Final = (
    ("\u0370", "\u03ff", "greek"),
    ("\u0400", "\u04ff", "russian"),
    ("\u0600", "\u06ff", "arabic"),
    ("\u0900", "\u097f", "hindi"),
    ("\u0b80", "\u0bff", "tamil"),
)
"""First and last character of a script, and the language whose stemmer is used for it."""

_STOP_SETS: Final = [(name, frozenset(words.split())) for name, words in _STOP_WORDS.items()]
ANY_STOP_WORD: Final = frozenset(" ".join(_STOP_WORDS.values()).split())
_ONLY_ENGLISH: Final = _STOP_SETS[0][1].difference(*(words for _, words in _STOP_SETS[1:]))
_STEMMERS: Final = {
    name: Stemmer.Stemmer(name, 0)  # without a cache, which would keep words of erased texts
    for name in (*_STOP_WORDS, *(name for _, _, name in _SCRIPTS))
}
_FREQUENT: Final = dict(_STOP_SETS)
_cache_clearers: Final[list[Callable[[], None]]] = []


def on_clear_caches(clear: Callable[[], None]) -> None:
    """Have `clear_caches` call this, too."""
    _cache_clearers.append(clear)


def text_cache[**P, T](function: Callable[P, T], size: int = TEXT_CACHE_SIZE) -> Callable[P, T]:
    """An LRU cache for a function of a short text or a word, which `clear_caches` empties."""
    cached = lru_cache(size)(function)
    on_clear_caches(cached.cache_clear)
    return cast("Callable[P, T]", cached)


def verdict_cache[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """A cache for a function that judges texts, and whose result has nothing of them.

    It keeps only the hash of the arguments, so that no text outlives its memory here. They must be
    given by position.
    """
    known: dict[int, T] = {}
    on_clear_caches(known.clear)

    @wraps(function)
    def cached(*arguments: Any) -> T:
        key = hash(arguments)
        try:
            return known[key]
        except KeyError:
            if len(known) >= VERDICT_CACHE_SIZE:
                known.clear()
            verdict = known[key] = cast("Callable[..., T]", function)(*arguments)
            return verdict

    return cast("Callable[P, T]", cached)


@dataclass(slots=True, weakref_slot=True, eq=False)
class TextTerms:
    """The distinct terms of one text, in order of appearance. It is shared: do not modify it."""

    lines: str
    """The terms, with a line break between them."""
    keys: array[int]
    """The key of each term, as int64."""
    key_weights: array[int]
    """The weight of each term, as uint32: EXACT_WEIGHT or STEM_WEIGHT for each occurrence."""
    words: int
    """The number of words and character pairs in the text."""
    language: str
    _weights: Counter[str] | None = None

    @property
    def weights(self) -> Counter[str]:
        """The weights by term. For more than FEW_TERMS, each use builds them anew."""
        if self._weights is not None:
            return self._weights
        terms = self.lines.split("\n") if self.keys else []
        weights: Counter[str] = Counter()
        dict.update(weights, zip(terms, self.key_weights, strict=True))
        if len(terms) <= FEW_TERMS:
            self._weights = weights
        return weights


class _RecentTerms:
    """The terms of the texts that were last asked for, within TERMS_CACHE_BYTES.

    When the newer half is full, it replaces the older one. That needs no lock: a race between
    threads only drops entries early, or miscounts one.
    """

    ENTRY_BYTES: Final = 320
    TERM_BYTES: Final = 13
    TERM_WITH_WEIGHTS_BYTES: Final = 110

    def __init__(self) -> None:
        self._newer: dict[str, TextTerms] = {}
        self._older: dict[str, TextTerms] = {}
        self._newer_bytes = 0

    def get(self, text: str) -> TextTerms:
        if found := self._newer.get(text):
            return found
        found = self._older.pop(text, None) or _read_terms(text)
        count = len(found.keys)
        size = self.ENTRY_BYTES + getsizeof(text) + getsizeof(found.lines)
        size += count * (self.TERM_WITH_WEIGHTS_BYTES if count <= FEW_TERMS else self.TERM_BYTES)
        if self._newer_bytes + size > TERMS_CACHE_BYTES // 2:
            self._older = self._newer
            self._newer = {}
            self._newer_bytes = 0
        self._newer[text] = found
        self._newer_bytes += size
        return found

    def clear(self) -> None:
        self._newer.clear()  # first, since another thread may make it the older half
        self._older.clear()
        self._newer_bytes = 0


class _EncodedPieces(dict[str, bytes]):
    """The terms of pieces in one language, as a `Tally` takes them; computes those it lacks."""

    __slots__ = ("language",)

    def __init__(self, language: str) -> None:
        self.language = language

    def __missing__(self, piece: str) -> bytes:
        bare = piece.strip(_PUNCTUATION)
        encoded = _piece_terms(piece, self.language) if bare == piece else self[bare]
        if len(piece) <= MAX_TERM:
            self[piece] = encoded
        return encoded


_recent_terms: Final = _RecentTerms()
_long_terms: Final = WeakValueDictionary[str, TextTerms]()
_known_pieces: Final = {language: _EncodedPieces(language) for language in _STOP_WORDS}


def text_terms(text: str) -> TextTerms:
    """The terms of the `full_text_part` of a stored text.

    Results are cached, since a new memory needs them for its row, for the index in memory and for
    the cold index. Those for long texts are reused while a caller of `long_text_terms` holds them.
    """
    if len(text) <= MAX_CACHED_TEXT_CHARS:
        return _recent_terms.get(text)
    return _long_terms.get(text) or _read_terms(text)


def long_text_terms(text: str) -> TextTerms:
    """As `text_terms`, which returns this same object while any caller holds it.

    For a worker thread: sleeps for longer than it computes, so that others rarely wait for the GIL.
    """
    found = _long_terms[text] = _read_terms(text, SLICE_PAUSE_S)
    return found


def _read_terms(text: str, pause_s: float = 0.0) -> TextTerms:
    part = full_text_part(text)
    is_long = len(part) > INLINE_CHARACTERS  # shared cache entries would pin its memory pages
    tally = Tally()
    if has_unspaced(part):
        pairs = bigrams(part)
        for start in range(0, len(pairs), SLICE_KEYS):
            weighted = [(pair, EXACT_WEIGHT) for pair in pairs[start : start + SLICE_KEYS]]
            tally.add([encode_piece(len(weighted), weighted, key_of if is_long else cached_key)])
            if pause_s:
                time.sleep(pause_s)
        part = UNSPACED.sub(" ", part)
    if len(part) <= SLICE:
        slices = [_pieces(part)]
        language = language_of(slices[0]) or ENGLISH
    else:
        slices = [_pieces(each) for each in _slices(part)]
        language = language_of(set().union(*slices)) or ENGLISH
    encoded = _EncodedPieces(language) if is_long else _known_pieces[language]
    for pieces in slices:
        tally.add(map(encoded.__getitem__, pieces))
        if is_long and len(encoded) > LONG_TEXT_PIECES:
            encoded.clear()
        if pause_s:
            time.sleep(pause_s)
    if numbers := [("".join(each), STEM_WEIGHT) for each in grouped_numbers(part)]:
        tally.add([encode_piece(0, numbers, key_of)])
    if sum(map(len, _known_pieces.values())) > PIECE_CACHE_SIZE:
        _clear_pieces()
    return TextTerms(tally.lines(), tally.keys(), tally.weights(), tally.words, language)


def _clear_pieces() -> None:
    for encoded in _known_pieces.values():
        encoded.clear()


def lexemes(text: str) -> str:
    """The terms of a text as the text of a `tsvector`.

    If they are too many for one, the words as written are kept before their stems and spellings.
    """
    found = text_terms(text)
    lines = found.lines
    if len(lines) * 4 > TSVECTOR_BYTES and len(lines.replace("\n", "").encode()) > TSVECTOR_BYTES:
        terms = dict.fromkeys(chain(_written(text), lines.split("\n")))
        sizes = accumulate(len(term.encode()) for term in terms)
        kept = [term for term, size in zip(terms, sizes, strict=True) if size <= TSVECTOR_BYTES]
        lines = "\n".join(kept)
    return _lexeme(lines).replace("\n", "' '") if found.keys else ""


def all_of(text: str) -> str:
    """The text of a `tsquery` for rows with all words of a text, as they are written."""
    return " & ".join(map(_lexeme, _written(text)))


def _written(text: str) -> list[str]:
    """The distinct words and character pairs of the `full_text_part` of a text."""
    part = full_text_part(text)
    words = chain.from_iterable(map(_words_of, _pieces(UNSPACED.sub(" ", part))))
    return list(dict.fromkeys(chain(bigrams(part), words)))


def any_form_of(text: str) -> str:
    """The text of a `tsquery` for rows with each word of a text, in any form; empty without one."""
    return " & ".join(f"({any_of(forms)})" for forms in query_words(text))


def any_of(terms: Sequence[str]) -> str:
    """The text of a `tsquery` for rows with any of these terms."""
    return " | ".join(map(_lexeme, terms))


def query_words(query: str, languages: Collection[str] = (ENGLISH,)) -> list[tuple[str, ...]]:
    """The terms of each word of a query, the exact form first; at most 64.

    `languages` are those of the stored texts. If the language of the query is unclear, as with a
    single word, it is stemmed in all of them.
    """
    pairs = bigrams(query)
    wanted = [pair for pair in pairs if len(pair) == 2] or pairs
    words: dict[tuple[str, ...], None] = {}
    pieces = _pieces(query if query.isascii() else UNSPACED.sub(" ", query))
    own = language_of(pieces)
    stems = tuple(sorted({own, ENGLISH} if own else {ENGLISH, *languages}))
    frequent = _FREQUENT[own or ENGLISH]
    asked = [piece for piece in pieces if piece.strip(_PUNCTUATION) not in frequent]
    joined = {group: "".join(each) for each in grouped_numbers(query) for group in each}
    for piece in asked or pieces:
        if (bare := piece.strip(_PUNCTUATION)).isalpha():  # the usual case
            words[_forms(bare[:MAX_TERM], stems)] = None
        else:
            words.update(dict.fromkeys(_forms_of_piece(piece, stems, joined)))
        if len(words) >= MAX_WORDS:
            break
    return [*list(words)[:MAX_WORDS], *((pair,) for pair in wanted[:MAX_WORDS])]


def _forms_of_piece(
    piece: str, languages: tuple[str, ...], joined: Mapping[str, str]
) -> list[tuple[str, ...]]:
    """The terms of each word in a piece of a query. `joined` has the number of a group of digits.

    An identifier's short spelling is a word of its own, since many identifiers may share it. It
    also stands for the identifier's parts, of which another spelling may have none.
    """
    words = _words_of(piece)
    shorts = _short_spellings(words[0]) if words else []
    found = []
    for at, word in enumerate(words):
        others = [joined[word]] if word in joined else shorts if at else []
        forms = _forms(word, languages)[: MAX_FORMS - len(others)]
        found.append(tuple(dict.fromkeys((*forms, *others))))
    return [*found, *((each,) for each in shorts)]


@text_cache
def _forms(word: str, languages: tuple[str, ...]) -> tuple[str, ...]:
    forms = (word, *[stem(word, each) for each in languages])
    # Two Hebrew letters are left of too many unrelated words.
    spellings = _spellings(word, languages, shortest=3)
    return tuple(dict.fromkeys((*forms, *spellings)))[:MAX_FORMS]


def main_stems(text: str, most: int) -> list[str]:
    """Up to `most` stems, spellings and character pairs of a text, the most frequent first.

    Stop words of the language are left out, unless there are no others.
    """
    part = full_text_part(text)
    pairs = bigrams(part)
    pieces = _pieces(UNSPACED.sub(" ", part))
    language = language_of(pieces) or ENGLISH
    frequent = _FREQUENT[language]
    counts = Counter(piece for piece in pieces if piece.strip(_PUNCTUATION) not in frequent)
    found = Counter([pair for pair in pairs if len(pair) == 2] or pairs)
    for piece, count in (counts or Counter(pieces)).items():
        for word in _words_of(piece):
            spellings = (*_spellings(word, (language,)), *_short_spellings(word))
            for each in dict.fromkeys((stem(word, language), *spellings)):
                found[each] += count
    return [each for each, _ in found.most_common(most)]


def language_of(pieces: Collection[str]) -> str | None:
    """The language with the most stop words among `pieces`; None for fewer than two, or a tie."""
    distinct = ANY_STOP_WORD.intersection(pieces)
    if len(distinct) < 2:
        return None
    if distinct <= _ONLY_ENGLISH:
        return ENGLISH
    votes = [len(stop_words & distinct) for _, stop_words in _STOP_SETS]
    most = max(votes)
    return _STOP_SETS[votes.index(most)][0] if most >= 2 and votes.count(most) == 1 else None


def stem(word: str, language: str) -> str:
    """The stem of a lower-case word; one with non-letters but no apostrophe is unchanged."""
    if not word.isalpha():
        return word if "'" not in word else _STEMMERS[language].stemWord(word)
    if word[0] >= "\u0370":
        language = next((name for a, z, name in _SCRIPTS if a <= word[0] <= z), language)
    return _STEMMERS[language].stemWord(word) or word


def full_text_part(text: str) -> str:
    """The part of `text` that full-text search covers: whole characters, at most 256 KiB."""
    if len(text) * 4 <= FULL_TEXT_BYTES:
        return text
    head = text[:FULL_TEXT_BYTES].encode("utf-8", "replace")[:FULL_TEXT_BYTES]
    return head.decode("utf-8", "ignore")


def bigrams(text: str) -> list[str]:
    """Search terms for scripts without spaces between words, such as Chinese, Japanese and Thai.

    The single characters and the pairs of neighbours of each run, after NFKC and lower case,
    without duplicates, in order of appearance. Applied to stored texts and to queries, so that the
    terms of a query are a subset of those of every text that contains it. Covers `full_text_part`
    alone.
    """
    if text.isascii():
        return []
    part = _ARABIC_FORMS.sub(" ", full_text_part(text))
    folded = compose(part, "NFKC").lower()
    terms: dict[str, None] = {}
    for run in UNSPACED.findall(folded):
        terms.update(dict.fromkeys(run))
        terms.update(dict.fromkeys(run[at : at + 2] for at in range(len(run) - 1)))
    return list(terms)


def has_unspaced(text: str) -> bool:
    """Whether a text has characters of which `bigrams` makes terms."""
    return not text.isascii() and UNSPACED.search(text) is not None


def clear_caches() -> None:
    """Clear the caches of words and texts, after memories were erased."""
    cached_key.cache_clear()
    _clear_pieces()
    _recent_terms.clear()
    _long_terms.clear()
    for clear in _cache_clearers:
        clear()


def key_of(term: str) -> int:
    """The key of a term in the index, a signed integer of 64 bits, the same in every process."""
    digest = blake2b(term.encode("utf-8", "surrogatepass"), digest_size=8).digest()
    return int.from_bytes(digest, "little", signed=True)


cached_key: Final = lru_cache(KEY_CACHE_SIZE)(key_of)
"""`key_of` for short texts; one long text would replace half of the cache."""


def _lexeme(term: str) -> str:
    return "'" + term.replace("'", "''") + "'"  # a term has no backslash


def _slices(text: str) -> Iterator[str]:
    """The text in parts of about SLICE characters that begin with a space."""
    start = 0
    while start < len(text):
        space = _SPACE.search(text, start + SLICE)
        stop = space.start() if space else len(text)
        yield text[start:stop]
        start = stop


def _pieces(text: str) -> list[str]:
    return compose(text).lower().replace("’", "'").replace("\\", " ").split()


def _piece_terms(piece: str, language: str) -> bytes:
    """The terms of a piece with their weights, and the number of its words, for a `Tally`."""
    if piece.isascii() and piece.isalpha() and len(piece) <= MAX_TERM:  # the usual case
        weighted = [(piece, EXACT_WEIGHT)]
        if (made := stem(piece, language)) != piece:
            weighted.append((made, STEM_WEIGHT))
        return encode_piece(1, weighted, key_of)
    words = _words_of(piece)
    others: list[str] = []
    for word in words:
        made = stem(word, language)
        if made != word:
            others.append(made)
        for each in (*_spellings(word, (language,)), *_short_spellings(word)):
            if each not in others and each not in words:
                others.append(each)
    weighted = [(word, EXACT_WEIGHT) for word in words] + [(each, STEM_WEIGHT) for each in others]
    return encode_piece(len(words), weighted, key_of)


def _short_spellings(word: str) -> list[str]:
    short = None if word.isalpha() else short_spelling(word)
    return [] if short is None else [short]


def _spellings(word: str, languages: Sequence[str], *, shortest: int = 2) -> list[str]:
    """The terms of a word besides itself and its stems; none for a plain English word."""
    if word.isascii() and "'" not in word:
        return []
    readings = [word, *bases(word, shortest=shortest)]
    found = [each for one in readings for each in (one, fold(one), with_digraphs(one))]
    for one in filter(None, map(without_loose_marks, readings)):
        found += [fold(stem(one, language)) for language in languages]
    return [each[:MAX_TERM] for each in dict.fromkeys(found) if each and each != word]


def _words_of(piece: str) -> list[str]:
    """The words of a piece: the whole without outer punctuation, and its parts if it has any."""
    whole = piece.strip(_PUNCTUATION).removesuffix("'s")[:MAX_TERM]
    if whole.isalnum():
        return [whole]
    pattern = _PARTS if whole.isascii() else _parts_with_marks()
    parts = pattern.findall(whole.replace("_", " "))
    return list(dict.fromkeys((whole, *parts))) if whole else []


@cache
def _parts_with_marks() -> re.Pattern[str]:
    """`_PARTS` for any script: `\\w` leaves out combining marks, and would split words at them."""
    marks = "".join(
        each
        for each in map(chr, chain(range(0x300, 0xFE00), range(0x10000, 0x12000)))
        if unicodedata.category(each) in ("Mn", "Mc")
    )
    return re.compile(rf"\w[\w{marks}]*(?:'\w[\w{marks}]*)*")
