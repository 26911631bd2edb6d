"""Picks the few candidates of a context whose texts are worth reading. No IO.

The columns tell nearly what each option will be worth. Options are listed in that order until they
could fill the budget twice, since some turn out to be small talk, secrets or repetitions.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

import numpy as np

from node.contexts.columns import NONE, Mask, Places, id_of, places_in
from node.contexts.history.offers import ENTRIES_WITH_UPDATE, Offers
from node.contexts.history.values import ENTRY_OVERHEAD_CHARS
from node.contexts.hits import MIN_COVERAGE_FOR_SECRETS
from node.contexts.tokens import CHARS_PER_TOKEN
from storage.model import MemoryId
from storage.text.cues import Weight
from storage.text.passage_pool import PASSAGE_BYTES
from storage.text.quotes import MAX_ANSWER_CHARS, MAX_WHOLE_CHARS
from storage.text.standing import HALF_EXCHANGE

FEW_CANDIDATES: Final = 40
"""Up to this many candidates are all listed, which is faster than choosing among them."""
LISTED_BUDGETS: Final = 2
"""The listed options could fill the budget this many times."""
MIN_LISTED_CHARS: Final = 4_000
"""The size of the list for a small budget."""
REMARK_TURNS: Final = 3
"""Turns after a hit, among which the user may have withdrawn a secret."""


class Shortlist:
    """The candidates to read for a budget."""

    def __init__(self, offers: Offers) -> None:
        self.offers = offers
        self._candidates = candidates = offers.candidates
        self.with_passage: set[int] = set()
        """The candidates whose passage has a chance of being chosen."""
        self._is_complete = candidates.count <= FEW_CANDIDATES
        if self._is_complete:
            self.is_listed: Mask = np.ones(candidates.count, np.bool_)
            self.with_passage.update(offers.word_shares)
            self._add_corrections()
            return
        self._weights = self._likely_weights()
        self.is_listed = candidates.is_pinned | (self._weights >= Weight.VITAL)
        if "memories" in offers.wanted.sections:
            budget_chars = offers.wanted.max_tokens * CHARS_PER_TOKEN
            self._add_best(budget_chars, max(LISTED_BUDGETS * budget_chars, MIN_LISTED_CHARS))
        else:
            self.is_listed |= self._weights > 0
        self._add_corrections()
        self._add_neighbours()

    def unlisted_statements(self) -> list[MemoryId]:
        """The entries of the profile that were not even read."""
        if self._is_complete:
            return []
        candidates = self._candidates
        is_entry = candidates.has_statement & candidates.by_user
        unlisted = places_in(is_entry & ~self.is_listed & ~candidates.is_read)
        return [id_of(candidates.columns.memories[at]) for at in unlisted.tolist()]

    def _likely_weights(self) -> Places:
        """The highest weight that the profile can give to each candidate."""
        candidates = self._candidates
        weights = candidates.statement_weights * (candidates.has_statement & candidates.by_user)
        weights[weights == HALF_EXCHANGE] = Weight.POSSIBLE
        answers = places_in(candidates.is_answer & candidates.is_own)
        of_answers = candidates.statement_weights[answers]
        of_questions = candidates.statement_weights[candidates.previous[answers]]
        weights[answers] = np.where(of_answers + of_questions > 0, Weight.HEALTH, Weight.POSSIBLE)
        return weights

    def _add_best(self, budget_chars: int, list_chars: int) -> None:
        candidates = self._candidates
        offers = self.offers
        quoted = places_in(self._weights)
        passages = np.array(list(offers.word_shares), np.intp)
        whole = places_in(offers.is_offered & (candidates.lengths <= budget_chars))
        places = np.concatenate([passages, quoted, whole])
        of_passages = slice(len(passages))
        of_profile = slice(len(passages), len(passages) + len(quoted))

        weights = np.zeros(len(places), np.intp)
        weights[of_profile] = self._weights[quoted]
        shares = np.zeros(len(places), np.float32)
        shares[of_passages] = list(offers.word_shares.values())
        lengths = candidates.lengths[places]
        lengths[of_passages] = np.minimum(lengths[of_passages], PASSAGE_BYTES)
        lengths[of_profile] = np.minimum(lengths[of_profile], MAX_WHOLE_CHARS)
        values = offers.values.of(
            places, weights, lengths, shares, has_clear_hit=offers.has_clear_hit
        )
        order = np.lexsort((-places, -values))  # of equal ones, the newest first

        # Repetitions take no room, so the number of options needs a limit of its own.
        best = order[: list_chars // ENTRY_OVERHEAD_CHARS]
        chars_before = self._chars_before(places[best], lengths[best], list_chars)
        count = len(chars_before)
        self.is_listed[places[order[:count]]] = True

        # Finding a passage takes long, so it needs a place within the first budget.
        likely = best[: bisect_left(chars_before, list_chars / LISTED_BUDGETS)]
        likely_passages = likely[likely < len(passages)]
        self.with_passage.update(places[likely_passages].tolist())
        self.with_passage.update(passages[~offers.is_history[passages]].tolist())

        # The best entries come with their possible updates, which must be read too.
        is_option = offers.is_offered | (self._weights > 0)
        listed = list(dict.fromkeys(places[order[:count]].tolist()))
        for at in listed[: ENTRIES_WITH_UPDATE + 1]:
            later = offers.values.successors(at)
            self.is_listed[later[is_option[later]][:2]] = True

    def _chars_before(self, places: Places, lengths: Places, list_chars: int) -> list[int]:
        """For each option within `list_chars`, the room that those before it are sure to take.

        A long text may not fit, and general memories have only a share of the budget.
        """
        has_room = self.offers.is_history[places] | (self._weights[places] > 0)
        chars = (np.minimum(lengths, PASSAGE_BYTES) + ENTRY_OVERHEAD_CHARS) * has_room
        seen = set()
        before = []
        total = 0
        fingerprints = self._candidates.fingerprints(places).tolist()
        for fingerprint, own_chars in zip(fingerprints, chars.tolist(), strict=True):
            if total >= list_chars:
                break
            before.append(total)
            if fingerprint not in seen:
                seen.add(fingerprint)
                total += own_chars
        return before

    def _add_corrections(self) -> None:
        candidates = self._candidates
        is_stated = (candidates.has_statement | candidates.is_answer) & candidates.by_user
        is_stated &= (self.is_listed | candidates.is_read) & (
            candidates.statement_weights >= Weight.CLEAR
        )
        self.is_listed[self.offers.corrections.suspects(places_in(is_stated))] = True

    def _add_neighbours(self) -> None:
        """List what the chooser reads beside its options."""
        candidates = self._candidates
        offers = self.offers
        self.is_listed[offers.ending_turns] = True
        asked_for = [
            at for at, hit in offers.hits.items() if hit.coverage >= MIN_COVERAGE_FOR_SECRETS
        ]
        quoted = np.array(list(offers.word_shares), np.intp)
        self.is_listed[quoted[candidates.by_user[quoted]]] = True
        self.is_listed[list(self.with_passage)] = True
        for at in (*asked_for, *self.with_passage):
            self._add_remarks_after(at)
        answers = candidates.is_answer & (self.is_listed | candidates.is_read)
        self.is_listed[candidates.previous[answers]] = True

    def _add_remarks_after(self, at: int) -> None:
        for _ in range(REMARK_TURNS):
            at = self._candidates.following.item(at)
            if at == NONE:
                return
            if self._candidates.lengths.item(at) <= MAX_ANSWER_CHARS:
                self.is_listed[at] = True
