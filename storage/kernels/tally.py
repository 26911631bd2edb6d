# cython: auto_pickle=False
"""Adds up the terms of a text from those of its pieces, without an object for each term.

`storage/text/terms.py` decides what the terms of a piece are, and caches them in encoded form: the
number of words, and then for each term a `Head` and the term in UTF-8. That form is never stored.
"""

from array import array

import cython
from cython.cimports.libc.stdint import int64_t, uint32_t
from cython.cimports.libc.string import memcpy
from cython.cimports.libcpp.string import string
from cython.cimports.libcpp.unordered_map import unordered_map
from cython.cimports.libcpp.vector import vector

Head = cython.struct(key=int64_t, weight=uint32_t, term_bytes=uint32_t)


def encode_piece(words: uint32_t, weighted_terms, key_of):
    """Encode a piece's number of words and its (term, weight) pairs for `Tally.add`."""
    encoded = cython.declare(string)
    head = cython.declare(Head)
    encoded.append(cython.cast(cython.p_char, cython.address(words)), cython.sizeof(words))
    for term, weight in weighted_terms:
        utf8: bytes = term.encode("utf-8", "surrogatepass")
        head.key = key_of(term)
        head.weight = weight
        head.term_bytes = len(utf8)
        encoded.append(cython.cast(cython.p_char, cython.address(head)), cython.sizeof(head))
        encoded.append(cython.cast(cython.p_char, utf8), head.term_bytes)
    return encoded


@cython.final
@cython.cclass
class Tally:
    """The distinct terms of some pieces, in order of appearance, with the sums of their weights."""

    words = cython.declare(int64_t, visibility="readonly")
    _numbers: unordered_map[int64_t, cython.size_t]  # of the terms by key, counted from 1
    _lines: string
    _keys: vector[int64_t]
    _weights: vector[uint32_t]

    def add(self, pieces):
        """Count results of `encode_piece`."""
        words = cython.declare(uint32_t)
        head = cython.declare(Head)
        piece: bytes
        for piece in list(pieces):
            at: cython.p_const_char = piece
            end: cython.p_const_char = at + len(piece)
            _require(at, end, cython.sizeof(words))
            memcpy(cython.address(words), at, cython.sizeof(words))
            at += cython.sizeof(words)
            self.words += words
            while at < end:
                _require(at, end, cython.sizeof(head))
                memcpy(cython.address(head), at, cython.sizeof(head))
                at += cython.sizeof(head)
                _require(at, end, head.term_bytes)
                self._add_term(head, at)
                at += head.term_bytes

    @cython.cfunc
    def _add_term(self, head: Head, term: cython.p_const_char) -> cython.void:
        number: cython.size_t = self._numbers[head.key]
        if number:
            self._weights[number - 1] += head.weight
            return
        if not self._keys.empty():
            self._lines.push_back(ord("\n"))
        self._lines.append(term, head.term_bytes)
        self._keys.push_back(head.key)
        self._weights.push_back(head.weight)
        self._numbers[head.key] = self._keys.size()

    def lines(self):
        """The terms, with a line break between them."""
        return self._lines.decode("utf-8", "surrogatepass")

    def keys(self):
        """The key of each term."""
        return array("q", cython.cast(cython.p_char, self._keys.data())[: 8 * self._keys.size()])

    def weights(self):
        """The weight of each term."""
        return array("I", cython.cast(cython.p_char, self._weights.data())[: 4 * self._keys.size()])


@cython.cfunc
@cython.exceptval(-1)
def _require(at: cython.p_const_char, end: cython.p_const_char, size: int64_t) -> cython.int:
    if end - at < size:
        raise ValueError("an encoded piece is cut short")
    return 0


def pack_terms(words: uint32_t, keys, weights, max_weight: cython.uchar):
    """Entries of five bytes: a key's low 32 bits, little-endian, and its weight up to `max_weight`.

    The first entry has `words` as its key, and the weight 0.
    """
    packed = cython.declare(string)
    key: int64_t
    weight: uint32_t
    _pack(cython.address(packed), words, 0)
    for key, weight in zip(keys, weights, strict=True):
        _pack(cython.address(packed), cython.cast(uint32_t, key), min(weight, max_weight))
    return packed


@cython.cfunc
def _pack(packed: cython.pointer[string], key: uint32_t, weight: cython.uchar) -> cython.void:
    shift: cython.int
    for shift in range(0, 32, 8):
        packed.push_back(key >> shift & 0xFF)
    packed.push_back(weight)
