"""Decides which candidates of a context are also offered as a passage. No IO."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from node.contexts.history.candidates import Candidates
from node.contexts.history.offers import WordMatches
from node.contexts.small_talk import is_pleasantry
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
from storage.text.quotes import GAP, MAX_ANSWER_CHARS, MAX_WHOLE_CHARS, closing_question
from storage.text.sentences import Span, sentence_breaks

MATCHES_WITH_REPLY: Final = 3
"""The replies to this many of the best matches get a passage, since few repeat their question."""
CHOICE_CHARS: Final = 60
"""The length up to which a user's turn may be a choice such as "the middle one"."""


class PassageOptions:
    """The passages of one context, by candidate. That of a short text is the whole text.

    A context has one entry for each memory, so a passage includes what the profile has `quoted`
    from the same text, and the question that the next turn answers.

    `at` is the index of a candidate. The `offered` candidates may enter the context whole.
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
        users_turns = []
        for at, share in matches.best.items():
            by_user = candidates.by_user[at]
            needs_passage = by_user or at in with_passage
            if not (needs_passage and self._may_show_any_part(at)):
                continue
            text = candidates.memories[at].content
            if by_user and is_one_passage(text):
                self.passages.setdefault(at, Passage(text, share))
            self._add(at, keywords)
            if by_user:
                users_turns.append(at)

        users_turns.sort(key=lambda at: -self.passages[at].share)
        for at in users_turns[:MATCHES_WITH_REPLY]:
            for other in self._other_side_of(at):
                if other in with_passage:
                    self._add(other, keywords, least_share=self.passages[at].share)

    def _may_show_any_part(self, at: int) -> bool:
        """Whether the whole text of a candidate may enter the context.

        The profile can quote "I'm colour-blind" from a message in another repository. The rest of
        that message is not on offer, so no passage may be cut from it.
        """
        if at not in self._candidates.memories:  # its text was not read
            return False
        is_quoted_whole = self._quoted.get(at) == self._candidates.memories[at].content
        return at in self._offered or is_quoted_whole

    def _other_side_of(self, at: int) -> list[int]:
        """The offered reply to a user's turn, and the turn with the options if the user chose."""
        candidates = self._candidates
        turns = [candidates.after(at)]
        if self._may_be_choice(at) and candidates.question(at):
            turns.append(candidates.before(at))
        return [each for each in turns if each in self._offered and not candidates.by_user[each]]

    def add_ending(self, at: int) -> None:
        """Add the start and the last sentence of a turn, unless the turn has a passage."""
        if at in self._offered and at not in self.passages:
            text = self._candidates.memories[at].content
            start = Span(0, cut_at_space(text, 0, len(text), MAX_ANSWER_CHARS))
            end = _last_sentences(text, len(text), MAX_ANSWER_CHARS)
            parts = [start, end, *self._shown_elsewhere(at)]
            shown = text if len(text) <= MAX_WHOLE_CHARS else quote_parts(text, parts)
            self.passages[at] = Passage(shown, 0.0)

    def _add(self, at: int, keywords: Sequence[Keyword], least_share: float = 0.0) -> None:
        """Add a text's best passage. With `least_share`, a reply counts as much as its question."""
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
        in_profile = self._quoted.get(at, "").split(GAP)
        pieces = [each.strip() for each in (*in_profile, question)]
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
        """Whether a turn is a user's short remark, such as "the middle one"."""
        candidates = self._candidates
        may_be_shown = at in self._offered or at in self._quoted
        if not may_be_shown:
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
