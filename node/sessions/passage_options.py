"""Decides which candidates of a context are also offered as a passage. No IO."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from node.sessions.candidates import Candidates
from node.sessions.offers import WordMatches
from node.sessions.small_talk import is_pleasantry
from storage.text.passages import (
    Keyword,
    Passage,
    best_passage,
    cut_at_space,
    is_one_passage,
    keywords_of,
    listed_options,
    quote_parts,
)
from storage.text.quotes import GAP, MAX_WHOLE_CHARS, closing_question
from storage.text.sentences import Span, sentence_breaks

MATCHES_WITH_REPLY: Final = 3
"""The replies to this many of the best matches get a passage, since few repeat their question."""
ENDING_CHARS: Final = 120
"""A long turn that ended the last session is quoted up to this length from either end."""
CHOICE_CHARS: Final = 60
"""The length up to which a user's turn may be a choice such as "the middle one"."""


class PassageOptions:
    """The passages of one context, by candidate. That of a short text is the whole text.

    A context has one entry for each memory, so a passage includes what the profile has `quoted`
    from the same text, and the question that the next turn answers.
    """

    def __init__(
        self, candidates: Candidates, offered: Collection[int], quoted: Mapping[int, str]
    ) -> None:
        self._candidates = candidates
        self._offered = offered
        self._quoted = quoted
        self.passages: dict[int, Passage] = {}
        self.choices: dict[int, int] = {}
        """For a turn whose passage shows options, the turn in which the user chose."""

    def add_matches(self, matches: WordMatches, with_passage: Collection[int]) -> None:
        """Add the passages for one question, from users' turns and the texts `with_passage`."""
        candidates = self._candidates
        keywords = keywords_of(matches.words, matches.word_shares)
        best = []
        for at, share in matches.best.items():
            if at not in candidates.memories or not (at in with_passage or candidates.by_user[at]):
                continue
            text = candidates.memories[at].content
            # Where only a quotation is offered, the rest may belong to another repository.
            if at not in self._offered and self._quoted.get(at) != text:
                continue
            if candidates.by_user[at] and is_one_passage(text):
                self.passages.setdefault(at, Passage(text, share))
            self._add(at, keywords)
            best.append(at)
        best.sort(key=lambda at: -self.passages[at].share)
        for at in [each for each in best if candidates.by_user[each]][:MATCHES_WITH_REPLY]:
            others = [candidates.after(at)]
            if self._may_be_choice(at) and candidates.question(at):
                others.append(candidates.before(at))
            for other in others:
                if (
                    other in with_passage
                    and other in self._offered
                    and not candidates.by_user[other]
                ):
                    self._add(other, keywords, least_share=self.passages[at].share)

    def add_ending(self, at: int) -> None:
        """Add the start and the last sentence of a turn, unless the turn has a passage."""
        if at in self._offered and at not in self.passages:
            text = self._candidates.memories[at].content
            start = Span(0, cut_at_space(text, 0, len(text), ENDING_CHARS))
            end = _last_sentences(text, len(text), ENDING_CHARS)
            parts = [start, end, *self._shown_elsewhere(at)]
            shown = text if len(text) <= MAX_WHOLE_CHARS else quote_parts(text, parts)
            self.passages[at] = Passage(shown, 0.0)

    def _add(self, at: int, keywords: Sequence[Keyword], least_share: float = 0.0) -> None:
        passage = self.passages.get(at)
        if passage is None:
            options = self._options_in(at)
            if options:
                self.choices[at] = self._candidates.after(at)
            text = self._candidates.memories[at].content
            passage = best_passage(text, keywords, [*options, *self._shown_elsewhere(at)])
        self.passages[at] = Passage(passage.text, max(passage.share, least_share))

    def _shown_elsewhere(self, at: int) -> list[Span]:
        """The parts of a text that other options quote."""
        candidates = self._candidates
        text = candidates.memories[at].content
        question = candidates.question(candidates.after(at)) or ""
        pieces = [each.strip() for each in (*self._quoted.get(at, "").split(GAP), question)]
        starts = {piece: text.rfind(piece) for piece in pieces if piece}
        return [Span(start, start + len(piece)) for piece, start in starts.items() if start >= 0]

    def _options_in(self, at: int) -> list[Span]:
        """What the next turn may choose from: a list, or the sentences before a question."""
        candidates = self._candidates
        if candidates.by_user[at] or not self._may_be_choice(candidates.after(at)):
            return []
        text = candidates.memories[at].content
        if listed := listed_options(text):
            return listed
        question = closing_question(text)
        return [_last_sentences(text, question.start, MAX_WHOLE_CHARS)] if question else []

    def _may_be_choice(self, at: int) -> bool:
        candidates = self._candidates
        if at not in self._offered and at not in self._quoted:
            return False
        text = candidates.memories[at].content
        is_remark = bool(candidates.by_user[at]) and not candidates.ends_in_question[at]
        return is_remark and len(text) <= CHOICE_CHARS and not is_pleasantry(text)


def _last_sentences(text: str, end: int, most_chars: int) -> Span:
    """The whole sentences, or else words, within the last `most_chars` characters before `end`."""
    start = max(end - most_chars, 0)
    if start:
        starts = [each.end for each in sentence_breaks(text, start, end) if each.end < end]
        if starts:
            start = starts[0]
        elif (space := text.find(" ", start, end)) >= 0:
            start = space + 1
    return Span(start, end)
