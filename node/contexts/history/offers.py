"""Which candidates a context may show, as far as their columns and the hits tell. No IO.

A person's history fills the budget, since a prompt often needs a fact with which it shares no word.
Claims and other people's turns have to be relevant. Teams' conversations and the library are
sources of their own; see `work/passages.py` and `library/source.py`.
"""

from __future__ import annotations

from functools import cached_property
from typing import Final, NamedTuple

import numpy as np

from node.contexts.columns import NONE, Mask, places_in
from node.contexts.draft import ContextDraft
from node.contexts.history.candidates import Candidates
from node.contexts.history.corrections import Corrections
from node.contexts.history.values import Values
from node.contexts.hits import CLEAR_RELEVANCE, is_update, least_relevance
from node.contexts.library.shelves import are_in_library
from node.contexts.small_talk import is_pleasantry, says_little
from node.contexts.standing import claims_named_in
from node.contexts.work.team_turns import Team
from node.contexts.work.turn_labels import are_shared_turns, find_labels, hours_of
from storage.model import NO_DETAILS
from storage.text.cues import Weight
from storage.text.passage_pool import PASSAGE_BYTES
from storage.text.passages import begin_words_of, searched_words
from storage.text.question import Words
from storage.text.quotes import is_short
from storage.text.standing import statements_of
from storage.text.traits import ASKS

ENTRIES_WITH_UPDATE: Final = 3
"""This many of the best entries come with what the same person later said on their subject."""
NEWEST_TURNS: Final = 30
"""The turns whose bonus for being recent is large enough to count."""
ENDING_TURNS: Final = 4
"""The turns that end a session: its last exchange, and the thanks after it. Early in the next
session, the last substantial one is quoted without a penalty for its length."""
MATCHING_TEXTS: Final = 8
"""The number of texts with the prompt's rarest words that are also offered as a passage."""
COMPOUND_TEXTS: Final = 4
"""The number of long hits that are searched for compounds, such as "houseboat" for "house"."""


class WordMatches(NamedTuple):
    """The candidates that have most of one question's words."""

    words: Words
    word_shares: list[float]
    """Each word's part of the rarity of all; 0 if no text has the word, as with a typing error."""
    best: dict[int, float]
    """The summed shares of the best candidates, in descending order."""


class Offers:
    """The candidates of one context with their values.

    `is_early` says that the session has just begun, so that the last one's end matters.
    """

    def __init__(
        self, draft: ContextDraft, candidates: Candidates, team: Team | None, *, is_early: bool
    ) -> None:
        self._draft = draft
        recalls = draft.recalls
        self.candidates = candidates
        self.wanted = wanted = draft.wanted
        self.team = team
        self.is_hidden = candidates.of_session(draft.hidden)
        """Marks the turns that the model already has."""
        self.is_history = candidates.is_history.copy()
        self._is_teams: Mask | None = None
        if team is not None:
            self._is_teams = self._turns_of_teams(team)
            self.is_history &= ~self._is_teams
        turns = places_in(self.is_history & candidates.is_turn & ~self.is_hidden)
        newest = turns[::-1][:NEWEST_TURNS]
        self.ending_turns: list[int] = newest[:ENDING_TURNS].tolist() if is_early else []
        """The last turns of the last session, starting with the very last."""
        self.values = Values(candidates, recalls, wanted.now, newest)
        self.corrections = Corrections(candidates, self.values)
        distinct_hits = {hit.memory.id: hit for found in reversed(recalls) for hit in found.hits}
        self.hits = {
            at: hit
            for memory_id, hit in distinct_hits.items()
            if (at := candidates.index.get(memory_id)) is not None
            and not (self.is_hidden[at] or is_pleasantry(hit.memory.content))
        }
        self._relevance = {at: hit.relevance for at, hit in self.hits.items()}
        self.has_clear_hit = max(self._relevance.values(), default=0.0) >= CLEAR_RELEVANCE
        """Whether some memory is clearly relevant."""

        self.is_offered: Mask = np.zeros(candidates.count, np.bool_)
        """The candidates whose whole text is an option."""
        self.matches: list[WordMatches] = []
        self.named_claims: dict[int, float] = {}
        """See `claims_named_in`."""
        if draft.has_search:
            floor = draft.entries.context.settings.relevance_floor
            self.is_offered = self._whole_texts_on_offer(floor)
            self._offer_named_claims()
            self.matches = [
                self._word_matches(words, held)
                for words, held in candidates.columns.words_held.items()
            ]
        self.word_shares = self._best_word_shares()
        """The share of the prompt's words with which a passage from a candidate can be valued."""

    @property
    def prompt_words(self) -> Words:
        """The words of the prompt, and of the turns that it follows up on."""
        return searched_words(list(dict.fromkeys(x for each in self.matches for x in each.words)))

    def is_filler(self, at: int) -> bool:
        """Whether a turn is off the subject, and says little or is a lapsed instruction."""
        candidates = self.candidates
        memory = candidates.memories[at]
        if not is_short(memory.content):
            return False
        if not (says_little(memory.content) or self._is_lapsed_instruction(at)):
            return False
        is_remark = candidates.is_turn[at] and not candidates.is_answer[at]
        return bool(is_remark and not self._is_on_subject[at])

    def _is_lapsed_instruction(self, at: int) -> bool:
        memory = self.candidates.memories[at]
        is_limited = (
            self.candidates.statement_weights.item(at) == Weight.POSSIBLE
        )  # see `weight_of`
        if not is_limited or memory.id in self._draft.profile:
            return False
        stated = statements_of(memory.details or NO_DETAILS, memory.content)
        return all(each.limit and each.weight >= Weight.RULE for each in stated)

    @cached_property
    def _is_on_subject(self) -> Mask:
        """Marks the clear hits, the texts with a word of the prompt, and the answers to those."""
        candidates = self.candidates
        found = np.zeros(candidates.count, np.bool_)
        found[[at for at, each in self._relevance.items() if each >= CLEAR_RELEVANCE]] = True
        for held in candidates.columns.words_held.values():
            found |= held.any(axis=0)
        asks = found & (candidates.columns.rows["traits"] & ASKS > 0)
        found |= asks[candidates.previous] & (candidates.previous != NONE)
        return found

    def _turns_of_teams(self, team: Team) -> Mask:
        """Mark the turns that the reader gets only as passages of the chosen conversations.

        An agent that takes part in many runs would otherwise have its own old plans for a history.
        What a user has said in such a run remains that user's history.
        """
        candidates = self.candidates
        rows = candidates.columns.rows
        is_joint, _ = find_labels(hours_of(rows), team.joint_hours)
        found = are_shared_turns(rows["kinds"]) & (is_joint | ~candidates.is_history)
        return found & ~candidates.by_user if candidates.has_user else found

    def _whole_texts_on_offer(self, relevance_floor: float) -> Mask:
        # A user's notes are independent facts, so a clear match rules out the unrelated ones.
        is_offered = self.is_history & (self.candidates.is_turn | (not self.has_clear_hit))
        floor = least_relevance(self._relevance.values(), relevance_floor)
        relevant = [
            at for at, x in self.hits.items() if self._relevance[at] >= floor or is_update(x)
        ]
        is_offered[relevant] = True
        if self._is_teams is not None:
            is_offered &= ~self._is_teams
        return is_offered & ~self.is_hidden & ~are_in_library(self.candidates.columns.rows)

    def _offer_named_claims(self) -> None:
        """These include claims that are over, such as last year's trips."""
        claims = self._draft.background.claims
        for memory_id, share in claims_named_in(self.wanted.query, claims).items():
            if (at := self.candidates.index.get(memory_id)) is not None:
                self.named_claims[at] = share
                self.is_offered[at] = True

    def _word_matches(self, words: Words, held: Mask) -> WordMatches:
        """Search all offered texts, since a recall favours short ones and the user's own."""
        candidates = self.candidates
        is_searched = self.is_offered | candidates.has_statement
        held = held & is_searched
        self._add_compounds(words, held)
        counts = held.sum(axis=1)
        rarities = np.log((is_searched.sum() + 1) / np.maximum(counts, 1)) * (counts > 0)
        word_shares = rarities / (rarities.sum() or 1.0)
        shares = np.einsum("i,ij->j", word_shares, held)
        matching = places_in(shares)[::-1]
        ranked = matching[np.lexsort((candidates.lengths[matching], -shares[matching]))]
        best: dict[int, float] = {}
        seen = set()
        for at, fingerprint in zip(ranked.tolist(), candidates.fingerprints(ranked), strict=True):
            if len(best) == MATCHING_TEXTS:
                break
            text_key = (fingerprint, candidates.columns.scales.item(at))
            if text_key not in seen:
                seen.add(text_key)
                best[at] = shares.item(at)
        return WordMatches(words, word_shares.tolist(), best)

    def _add_compounds(self, words: Words, held: Mask) -> None:
        """Look in the best long hits for the words that no text has as a term of its own."""
        candidates = self.candidates
        long_hits = [at for at in self.hits if candidates.lengths.item(at) > PASSAGE_BYTES]
        missing = places_in(held.sum(axis=1) == 0).tolist() if long_hits else []
        if missing:
            missing_words = [words[number] for number in missing]
            for at in long_hits[:COMPOUND_TEXTS]:
                if self.is_offered[at]:
                    held[missing, at] = begin_words_of(
                        candidates.memories[at].content, missing_words
                    )

    def _best_word_shares(self) -> dict[int, float]:
        """The highest share of the prompt's words for each candidate that may get a passage.

        A user's turn passes its share on to the reply, and a short answer also to its question.
        """
        candidates = self.candidates
        found: dict[int, float] = {}
        for matches in self.matches:
            for at, share in matches.best.items():
                sharing = [at]
                if candidates.by_user[at]:
                    sharing.append(candidates.following.item(at))
                if candidates.is_answer[at]:
                    sharing.append(candidates.previous.item(at))
                for each in sharing:
                    if each == at or (each != NONE and self.is_offered[each]):
                        found[each] = max(found.get(each, 0.0), share)
        return found
