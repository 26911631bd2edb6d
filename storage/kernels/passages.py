# cython: auto_pickle=False, boundscheck=False, wraparound=False, cdivision=True
"""Cuts texts into passages, and counts their words in the same pass.

A context reads a few hundred kilobytes of a team's turns. At this speed it needs no cache, so
nothing that is derived from a text outlives the call. A word is known by its hash (FNV-1a), and
`storage/text/passage_pool.py` says which characters are letters.
"""

import cython
import numpy as np
from cython.cimports.libc.math import log
from cython.cimports.libc.stdint import uint32_t, uint64_t
from cython.cimports.libcpp.unordered_map import unordered_map
from cython.cimports.libcpp.vector import vector
from cython.cimports.storage.kernels.tables import address, as_array

EMPTY_HASH = cython.declare(uint64_t, 0xCBF29CE484222325)
HASH_FACTOR = cython.declare(uint64_t, 0x100000001B3)
LETTER_COUNT = cython.declare(cython.Py_ssize_t, 0x10000)
# Marks the letters of scripts without spaces, in which each pair of letters counts as a word.
UNSPACED_LETTER = 1 << 31
UNSPACED = cython.declare(uint32_t, UNSPACED_LETTER)
# Without this, a line from a template would be wholly new for the one number that differs.
LEAST_RARITY = cython.declare(cython.double, 1)
FIRST_SLOTS = cython.declare(cython.size_t, 1 << 12)
# A word costs about one token for this many letters. Each digit and each mark costs a token.
LETTERS_PER_TOKEN = cython.declare(cython.int, 6)

# Encoded data is a stretch of base64's characters. It is longer than a hash or a usual path, and
# has both capitals and small letters, unlike a protein sequence. Any very long stretch counts.
MIN_ENCODED_CHARS = cython.declare(cython.Py_ssize_t, 160)
ALWAYS_ENCODED_CHARS = cython.declare(cython.Py_ssize_t, 1_000)
# After a line of at least this length, the data may go on in the next one.
WRAPPED_LINE_CHARS = cython.declare(cython.Py_ssize_t, 60)

# The places where a passage can end, from the worst to the best.
NO_BREAK = cython.declare(cython.int, 0)
WORD_BREAK = cython.declare(cython.int, 1)
SENTENCE_BREAK = cython.declare(cython.int, 2)
PARAGRAPH_BREAK = cython.declare(cython.int, 3)


@cython.cfunc
@cython.inline
@cython.exceptval(check=False)
def _hashed(before: uint64_t, value: uint64_t) -> uint64_t:
    return (before ^ value) * HASH_FACTOR


@cython.cfunc
@cython.exceptval(-1)
def _has_long_word(text: str) -> cython.bint:
    """Whether MIN_ENCODED_CHARS characters in a row lack a space. It skips most of a usual text."""
    start: cython.Py_ssize_t = 0
    while start + MIN_ENCODED_CHARS <= len(text):
        at: cython.Py_ssize_t = start + MIN_ENCODED_CHARS
        while at > start and text[at - 1] != " ":
            at -= 1
        if at == start:
            return True
        start = at
    return False


def readable_parts(text: str):
    """The (start, end) of each part of a text that is not encoded data, such as an image."""
    length: cython.Py_ssize_t = len(text)
    if length and not _has_long_word(text):
        return [(0, length)]
    parts = []
    part_start: cython.Py_ssize_t = 0
    start: cython.Py_ssize_t = 0  # of the stretch of base64's characters
    line_start: cython.Py_ssize_t = 0
    capitals: cython.Py_ssize_t = 0
    small: cython.Py_ssize_t = 0
    at: cython.Py_ssize_t
    for at in range(length + 1):
        character: cython.Py_UCS4 = text[at] if at < length else " "
        if "A" <= character <= "Z":
            capitals += 1
        elif "a" <= character <= "z":
            small += 1
        elif character in "\r\n" and at - line_start >= WRAPPED_LINE_CHARS:
            if character == "\n":
                line_start = at + 1
        elif not ("0" <= character <= "9" or character in "+/=-_"):
            size: cython.Py_ssize_t = at - start
            is_mixed: cython.bint = 5 * min(capitals, small) >= size
            if size >= (MIN_ENCODED_CHARS if is_mixed else ALWAYS_ENCODED_CHARS):
                parts.append((part_start, start))
                # The first word of the next line is not a part of the data.
                is_word: cython.bint = character == " " and at < length and start < line_start
                part_start = line_start if is_word and at - line_start < WRAPPED_LINE_CHARS else at
            start = line_start = at + 1
            capitals = small = 0
    parts.append((part_start, length))
    return [part for part in parts if part[0] < part[1]]


@cython.cfunc
@cython.exceptval(-1)
def _break_before(text: str, at: cython.Py_ssize_t) -> cython.int:
    """How good it is to begin a passage at this place, which is not one of the first two."""
    last: cython.Py_UCS4 = text[at - 1]
    previous: cython.Py_UCS4 = text[at - 2]
    if last == "\n":
        is_item: cython.bint = at + 1 < len(text) and text[at] in "-*+" and text[at + 1] == " "
        return PARAGRAPH_BREAK if previous == "\n" or is_item else SENTENCE_BREAK
    if last == " ":
        return SENTENCE_BREAK if previous in ".!?؟" else WORD_BREAK
    return SENTENCE_BREAK if last in "。！？" else NO_BREAK


@cython.cfunc
@cython.exceptval(-1)
def _passage_end(
    text: str, start: cython.Py_ssize_t, stop: cython.Py_ssize_t, most_bytes: cython.Py_ssize_t
) -> cython.Py_ssize_t:
    """The last of the best breaks in the second half of the longest passage from `start`."""
    end: cython.Py_ssize_t = start
    size: cython.Py_ssize_t = 0
    if text.isascii():
        end = min(start + most_bytes, stop)
        size = end - start
    while end < stop:
        code: uint32_t = ord(text[end])
        size += 1 + (code > 0x7F) + (code > 0x7FF) + (code > 0xFFFF)
        if size > most_bytes:
            break
        end += 1
    if end == stop:
        return end
    if 4 * (stop - end) < end - start:  # the last passage would be a mere scrap
        end = start + (stop - start) * 3 // 4
    best: cython.int = NO_BREAK
    found: cython.Py_ssize_t = end
    at: cython.Py_ssize_t
    for at in range(end, start + max((end - start) // 2, 2), -1):
        kind: cython.int = _break_before(text, at)
        if kind > best:
            best = kind
            found = at
    return found


@cython.final
@cython.cclass
class Passages:
    """The passages of some texts, in their order.

    letters: For each of the first 65,536 code points, the letter that it counts as, or 0.
    most_bytes: The greatest length of a passage in UTF-8.
    forms: (text, keyword, is_prefix) for each form of up to 64 keywords, which are numbered.
    """

    _letters_array: object
    _letters: cython.pointer[cython.const[uint32_t]]
    _whole_forms: unordered_map[uint64_t, uint64_t]  # a bit for each keyword, by the form's hash
    _prefix_forms: unordered_map[uint64_t, uint64_t]
    _keyword_count: cython.int

    # The vocabulary. A word's number is an index into these, and a slot holds that number plus 1.
    _slots: vector[cython.int]
    _hashes: vector[uint64_t]
    _keywords: vector[uint64_t]
    _last_passages: vector[cython.int]
    _spreads: vector[cython.int]  # the number of passages that have the word
    _rarities: vector[cython.float]
    _is_known: vector[cython.char]

    # The passages. The distinct words of the n-th are in `_words`, from `_firsts[n]` on.
    _texts: vector[cython.int]
    _starts: vector[cython.int]
    _ends: vector[cython.int]
    _word_counts: vector[cython.int]
    _tokens: vector[cython.int]
    _fingerprints: vector[cython.int]
    _keyword_counts: vector[cython.int]
    _firsts: vector[cython.int]
    _words: vector[cython.int]

    def __init__(self, texts, letters, most_bytes, forms, keyword_count):
        if not 0 <= keyword_count <= 64 or most_bytes < 16:
            raise ValueError("too many keywords, or too short passages")
        self._letters_array = letters  # keeps the pointer valid
        self._letters = cython.cast(
            cython.pointer[cython.const[uint32_t]], address(letters, 4, LETTER_COUNT)
        )
        self._keyword_count = keyword_count
        for form, keyword, is_prefix in forms:
            self._add_form(form, keyword, is_prefix)
        self._slots.resize(FIRST_SLOTS)
        self._firsts.push_back(0)
        for number, text in enumerate(texts):
            for start, stop in readable_parts(text):
                while start < stop:
                    end = _passage_end(text, start, stop, most_bytes)
                    self._add_passage(number, text, start, end)
                    start = end
        count: cython.double = self._starts.size()
        spread: cython.int
        for spread in self._spreads:
            self._rarities.push_back(LEAST_RARITY + log((count + 1) / (spread + 0.5)))
        self._is_known.resize(self._spreads.size())

    @cython.cfunc
    @cython.inline
    @cython.exceptval(check=False)
    def _letter(self, character: cython.Py_UCS4) -> uint32_t:
        code: uint32_t = ord(character)
        return self._letters[code] if code < LETTER_COUNT else 0

    def _add_form(self, form: str, keyword: cython.int, is_prefix: cython.bint):
        if not 0 <= keyword < self._keyword_count:
            raise IndexError("no such keyword")
        hashed: uint64_t = EMPTY_HASH
        character: cython.Py_UCS4
        for character in form:
            hashed = _hashed(hashed, self._letter(character))
        bit: uint64_t = cython.cast(uint64_t, 1) << keyword
        if is_prefix:
            self._prefix_forms[hashed] |= bit
        else:
            self._whole_forms[hashed] |= bit

    @cython.cfunc
    @cython.exceptval(-1)
    def _word_end(
        self,
        text: str,
        start: cython.Py_ssize_t,
        stop: cython.Py_ssize_t,
        hashed: cython.pointer[uint64_t],
    ) -> cython.Py_ssize_t:
        """The end of the word that begins at `start`, whose hash is written to `hashed`."""
        script: uint32_t = self._letter(text[start]) & UNSPACED
        if script:
            stop = min(stop, start + 2)
        found: uint64_t = EMPTY_HASH
        end: cython.Py_ssize_t = start
        while end < stop:
            letter: uint32_t = self._letter(text[end])
            if not letter or letter & UNSPACED != script:
                break
            found = _hashed(found, letter)
            end += 1
        hashed[0] = found
        return end

    @cython.cfunc
    @cython.inline
    @cython.exceptval(check=False)
    def _slot_of(self, hashed: uint64_t) -> cython.size_t:
        """The slot that has a word, or else the free one where it belongs."""
        mask: cython.size_t = self._slots.size() - 1
        slot: cython.size_t = (hashed ^ hashed >> 32) & mask
        while self._slots[slot] and self._hashes[self._slots[slot] - 1] != hashed:
            slot = (slot + 1) & mask
        return slot

    @cython.cfunc
    @cython.exceptval(-1)
    def _number_of(
        self, hashed: uint64_t, text: str, start: cython.Py_ssize_t, end: cython.Py_ssize_t
    ) -> cython.int:
        """The number of a word, which is added to the vocabulary if it is new."""
        slot: cython.size_t = self._slot_of(hashed)
        if self._slots[slot]:
            return self._slots[slot] - 1
        keywords: uint64_t = self._whole_forms[hashed] if self._whole_forms.count(hashed) else 0
        prefix: uint64_t = EMPTY_HASH
        at: cython.Py_ssize_t
        for at in range(start, end):
            prefix = _hashed(prefix, self._letter(text[at]))
            if self._prefix_forms.count(prefix):
                keywords |= self._prefix_forms[prefix]
        self._hashes.push_back(hashed)
        self._keywords.push_back(keywords)
        self._last_passages.push_back(-1)
        self._spreads.push_back(0)
        count: cython.size_t = self._hashes.size()
        self._slots[slot] = count
        if 2 * count > self._slots.size():
            self._slots.assign(4 * self._slots.size(), 0)
            number: cython.size_t
            for number in range(count):
                self._slots[self._slot_of(self._hashes[number])] = number + 1
        return count - 1

    @cython.cfunc
    @cython.exceptval(-1)
    def _add_passage(
        self, number: cython.int, text: str, start: cython.Py_ssize_t, stop: cython.Py_ssize_t
    ) -> cython.int:
        """Count the words of a passage; one without any is left out."""
        passage: cython.int = self._starts.size()
        first_count: cython.size_t = passage * self._keyword_count
        self._keyword_counts.resize(first_count + self._keyword_count)
        fingerprint: uint64_t = EMPTY_HASH
        hashed: uint64_t = 0
        words: cython.int = 0
        tokens: cython.int = 0
        keyword: cython.int
        at: cython.Py_ssize_t = start
        while at < stop:
            character: cython.Py_UCS4 = text[at]
            letter: uint32_t = self._letter(character)
            if not letter:
                tokens += character != " "
                at += 1
                continue
            end: cython.Py_ssize_t = self._word_end(text, at, stop, cython.address(hashed))
            word: cython.int = self._number_of(hashed, text, at, end)
            if self._last_passages[word] != passage:
                self._last_passages[word] = passage
                self._spreads[word] += 1
                self._words.push_back(word)
            if self._keywords[word]:
                for keyword in range(self._keyword_count):
                    self._keyword_counts[first_count + keyword] += (
                        self._keywords[word] >> keyword & 1
                    )
            fingerprint = _hashed(fingerprint, hashed)
            words += 1
            tokens += end - at if "0" <= character <= "9" else 1 + (end - at) // LETTERS_PER_TOKEN
            at = at + 1 if letter & UNSPACED else end
        if words:
            self._texts.push_back(number)
            self._starts.push_back(start)
            self._ends.push_back(stop)
            self._word_counts.push_back(words)
            self._tokens.push_back(tokens)
            self._fingerprints.push_back(cython.cast(cython.int, fingerprint ^ fingerprint >> 32))
            self._firsts.push_back(self._words.size())
        return 0

    def columns(self):
        """For each passage: its text's index, start, end, words, about its tokens, and a hash."""
        return (
            as_array(self._texts),
            as_array(self._starts),
            as_array(self._ends),
            as_array(self._word_counts),
            as_array(self._tokens),
            as_array(self._fingerprints),
        )

    def keyword_counts(self):
        """How often each passage (row) has each keyword (column)."""
        count: cython.Py_ssize_t = self._starts.size()
        counts = as_array(self._keyword_counts)[: count * self._keyword_count]
        return counts.reshape(count, self._keyword_count)

    def learn_text(self, text: str):
        """Count the words of any text as known."""
        hashed: uint64_t = 0
        at: cython.Py_ssize_t = 0
        while at < len(text):
            letter: uint32_t = self._letter(text[at])
            end: cython.Py_ssize_t = at + 1
            if letter:
                end = self._word_end(text, at, len(text), cython.address(hashed))
                number: cython.int = self._slots[self._slot_of(hashed)]
                if number:
                    self._is_known[number - 1] = True
            at = at + 1 if letter & UNSPACED else end

    def learn(self, passage: cython.size_t):
        """Count the words of a passage as known."""
        at: cython.int
        for at in range(self._firsts.at(passage), self._firsts.at(passage + 1)):
            self._is_known[self._words[at]] = True

    @cython.ccall
    def novelty(self, passage: cython.size_t) -> cython.double:
        """The share of a passage's distinct words, by their rarity, that are not known."""
        total: cython.double = 0
        new: cython.double = 0
        at: cython.int
        for at in range(self._firsts.at(passage), self._firsts.at(passage + 1)):
            word: cython.int = self._words[at]
            total += self._rarities[word]
            if not self._is_known[word]:
                new += self._rarities[word]
        return new / total

    def novelties(self):
        """The `novelty` of each passage."""
        return np.array([self.novelty(passage) for passage in range(self._starts.size())])
