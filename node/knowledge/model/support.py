"""Finds where the quote, the names and the words of a model's fact come from. Pure functions.

A fact needs a quote that is really in a text, which becomes its source. If it takes a word from a
second text or from a known claim, as when "she" is resolved, it is derived from that one too and
forgotten with either. A known claim can lend words, but is no evidence.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from node.knowledge.model.known_claims import shown_line
from node.knowledge.model.passages import Passage
from node.knowledge.model.prompt import find_quote
from node.knowledge.sourced_facts import THE_USER
from storage.model import Memory
from storage.rows.knowledge.model_inputs import KnownClaim
from storage.text.compare import wording
from storage.text.entity_names import MAX_NAME, canonical, refusal_of_name
from storage.text.languages import word_set, words_of
from storage.text.lexicon import ANY_NEGATIONS
from storage.text.quotes import MAX_WHOLE_CHARS, closing_question, is_short
from storage.text.sentences import split_sentences
from storage.text.standing import is_own_words
from storage.text.terms import query_words, text_terms

FRAGMENT_WORDS: Final = 2
"""Words up to which a quote is not understood without its sentence."""
YES: Final = word_set(
    "yes yeah yep yup correct exactly ja genau oui si sim да 是 是的 对 对的 はい نعم"
)


class Quote(NamedTuple):
    """Words of a passage, as the passage has them."""

    passage: Passage
    text: str

    @property
    def sentence(self) -> str:
        """The sentence around the quote; the quote itself if it spans several."""
        sentences = split_sentences(self.passage.text)
        return next((each for each in sentences if self.text in each), self.text)

    def standing_alone(self) -> str:
        """The quote, or its sentence if the quote is a fragment or leaves out a negation."""
        sentence = self.sentence
        is_fragment = len(self.text.split()) <= FRAGMENT_WORDS and len(sentence) <= MAX_WHOLE_CHARS
        left_out = words_of(sentence.replace(self.text, " "))
        return sentence if is_fragment or ANY_NEGATIONS.intersection(left_out) else self.text

    def overlaps(self, other: Quote) -> bool:
        """Whether one of the two quotes contains the other."""
        return self.passage is other.passage and (
            self.text in other.text or other.text in self.text
        )


def locate_quote(quoted: str, passages: Sequence[Passage]) -> Quote | None:
    """Where a model's quote is from. A new text is preferred, and then the user's own."""
    for passage in sorted(
        passages, key=lambda each: (not each.is_new, not is_own_words(each.memory))
    ):
        text = find_quote(quoted, passage.text)
        if text and text in passage.memory.content:
            return Quote(passage, text)
    return None


def confirmation_of(quote: Quote, passages: Sequence[Passage]) -> Memory | None:
    """The user's "yes" to the short turn or closing question that a quote is from."""
    asking = quote.passage.memory
    question = closing_question(quote.passage.text)
    if question is None or asking.position is None or is_own_words(asking):
        return None
    if not (is_short(quote.passage.text) or quote.text in quote.passage.text[question.start :]):
        return None
    for each in passages:
        memory = each.memory
        is_next = (memory.sequence, memory.position) == (asking.sequence, asking.position + 1)
        is_yes = is_own_words(memory) and YES.intersection(words_of(each.text)[:1])
        if each.is_new and is_next and is_yes and memory.agent_id == asking.agent_id:
            return memory
    return None


class _Line(NamedTuple):
    memory: Memory
    text: str


class Origins:
    """What the model has read, with the texts nearest to one quote first."""

    def __init__(
        self, quote: Quote, passages: Sequence[Passage], known: Sequence[KnownClaim]
    ) -> None:
        at = passages.index(quote.passage)
        nearest = [*passages[at::-1], *passages[at + 1 :]]
        self._texts = [_Line(each.memory, each.line) for each in nearest]
        self._known = [_Line(each.memory, shown_line(each)) for each in known]
        self._of_entity = {canonical(each.entity): each.memory for each in reversed(known)}

    def of_name(self, name: str) -> Memory | None:
        """The text that has a name, else a known claim that has it.

        "My sister" refers to "The user's sister is Ines Roth", and so does "Ines". If no word leads
        to the name, as from "Kati" or "we", it must be that of a known entity.
        """
        if not name or len(name) > MAX_NAME or refusal_of_name(name, "person"):
            return None
        source = self._texts[0].memory
        if name == THE_USER and source.user_id is not None:
            return source
        whole = re.compile(wording.whole_name(name), re.IGNORECASE)
        for line in self._texts:
            if whole.search(line.text) or _has_inflected(name, line):
                return line.memory
        if name == THE_USER:
            return None
        topics = wording.topics_of(" ".join(line.text for line in self._texts))
        naming = (line for line in self._known if whole.search(line.text))
        referred_to = (x.memory for x in naming if topics & wording.topics_of(x.text))
        return next(referred_to, None) or self._of_entity.get(canonical(name))

    def of_statement(self, statement: str, names: Sequence[str]) -> list[Memory] | None:
        """What a statement takes its words from; None if the texts do not support its wording.

        The texts must have all its numbers. Of the words that no known claim lends, they must have
        at least half, and all that look like names.
        """
        words = wording.without_names(statement, names)
        if not self.has_numbers_of(words):
            return None
        capitalised = wording.capitalised_words(statement)
        said: list[Memory] = []
        lent: list[Memory] = []
        missing = 0
        for forms in query_words(words):
            if not wording.USER_WORDS.isdisjoint(forms):
                continue
            if text := _first_with(forms, self._texts):
                said.append(text if wording.has_topic(forms) else self._texts[0].memory)
            elif claim := _first_with(forms, self._known):
                lent += [claim] if wording.has_topic(forms) else []
            elif forms[0] in capitalised and wording.has_topic(forms):
                return None
            else:
                missing += 1
        if missing > len(said) or (lent and not said):
            return None
        return [*said, *lent]

    def of_labels(self, labels: str) -> list[Memory]:
        """The texts that have words of an aspect and a key."""
        words = query_words(labels.replace("_", " "))
        topical = filter(wording.has_topic, words)
        return [text for forms in topical if (text := _first_with(forms, self._texts))]

    def has_numbers_of(self, statement: str) -> bool:
        """Whether every number of a statement is in the texts."""
        texts = " ".join(line.text for line in self._texts)
        return wording.numbers_in(statement) <= wording.numbers_in(texts)


def _first_with(forms: Sequence[str], lines: Sequence[_Line]) -> Memory | None:
    for line in lines:
        terms = text_terms(line.text).weights
        if any(form in terms for form in forms):
            return line.memory
    return None


def _has_inflected(name: str, line: _Line) -> bool:
    """Whether a line has a name in another grammatical case, as Russian or Greek texts do."""
    words = [] if name.isascii() else query_words(name)
    return bool(words) and all(_first_with(forms, [line]) for forms in words)
