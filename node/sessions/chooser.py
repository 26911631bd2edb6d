"""Chooses the entries of a context: one value for each memory, and one pass in that order.

A person's history fills the budget, since a prompt often needs a fact with which it shares no word.
General memories have to be relevant, and so has everything for a coding assistant, whose contexts
add up in its conversation.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime
from functools import partial
from typing import Final, NamedTuple

import msgspec
import numpy as np

from node.search.recall import RecallResult
from node.sessions.candidates import NONE, Candidates, Mask, Places
from node.sessions.entries import Entries
from node.sessions.packing import Entry, Packing, Section
from node.sessions.passage_options import PassageOptions
from node.sessions.profile import Profile, Standing
from node.sessions.repeats import Repeats
from node.sessions.secret_texts import has_secret
from node.sessions.small_talk import is_pleasantry, is_trace
from node.sessions.tokens import estimate
from node.sessions.values import LEAST_CHARS, Values
from storage.filters import Filters
from storage.model import NO_DETAILS, Memory, Resident
from storage.rows.memory.sessions import Session
from storage.text.quotes import is_short
from storage.text.standing import EXAMINED

CLEAR: Final = 0.3
"""The relevance from which a hit is clearly relevant."""
OF_BEST: Final = 0.25
"""The floor is at least this share of the best relevance."""
OF_BEST_FOR_ASSISTANTS: Final = 0.5
REPLY: Final = 0.8
"""The share of a turn's relevance that a reply to it has, which may use other words."""
DOCUMENT: Final = 100
"""Characters from which a general memory loses no value by its length. It is seldom a short fact,
and the floor has shown it to be relevant."""
GENERAL_SHARE: Final = 1 / 4
"""Of the budget, for general memories that compete with a history. The best one may take half."""
UPDATED: Final = 3
"""The best entries, which come only with what the same person said later on their subject."""
NEWEST_TURNS: Final = 30
"""The turns whose bonus for being recent is large enough to count."""
ENDING_TURNS: Final = 4
"""The last exchange of a session, and the thanks after it. Early in the next session, the last of
them that says much loses no value by the length of its passage."""
LONGEST_QUOTATION: Final = 2_000
"""Characters that a text can hope to free by replacing a quotation from it."""
ASKED_FOR: Final = 0.3
"""The share of the prompt's words from which a text is shown although it has a secret."""


class Wanted(msgspec.Struct, frozen=True):
    """What a caller asks of a context."""

    query: str
    max_tokens: int
    sections: Collection[Section]
    now: datetime
    """In the caller's time zone."""
    filters: Filters
    own_turns: bool = True
    with_opening: bool = False
    """Whether it tells where the last session ended even if other memories need the room."""
    is_for_assistant: bool = False
    """Whether it is for a coding assistant."""
    may_follow_up: bool = False
    """Whether the prompt has so few words that its subject may be in the turns before it."""
    exclude: Collection[str] = frozenset()
    """The keys of the entries that the model still has."""


def is_own_turn(memory: Resident, session: Session | None) -> bool:
    """Whether it is a turn of the session that came after the session's summary."""
    details = memory.details or NO_DETAILS
    return (
        session is not None
        and details.sequence == session.key
        and (memory.agent_id, details.user_id) == (session.agent_id, session.user_id)
        and (details.position is None or details.position >= session.summarised_to)
    )


class Options(NamedTuple):
    """What a context can choose from. The lists have an entry for each option."""

    places: list[int]
    """The index of its candidate."""
    texts: list[str]
    """That one's whole text, a passage, or the profile's quotation from it."""
    weights: list[int]
    choices: dict[int, int]
    """See `PassageOptions.choices`."""


class Chooser:
    """Ranks the candidates of one context, and adds them to its packing."""

    def __init__(
        self,
        entries: Entries,
        candidates: Candidates,
        profile: Profile,
        recalls: Sequence[RecallResult],
        wanted: Wanted,
        hidden: Session | None,
    ) -> None:
        """The turns of the session `hidden` are left out, since the model has them."""
        is_dated = wanted.is_for_assistant and bool(wanted.exclude)  # by an earlier context
        self.packing = Packing(wanted.max_tokens, wanted.now, with_date=not is_dated)
        self._entries, self._candidates, self._recalls = entries, candidates, recalls
        self._wanted, self._hidden = wanted, hidden
        listed = profile.items() if "profile" in wanted.sections else ()
        self._profile = {key: each for key, each in listed if each.kind != "constraint"}
        self._is_hidden = candidates.where(partial(is_own_turn, session=hidden), hidden)
        self._is_history = candidates.is_history & (not wanted.is_for_assistant)
        turns = np.flatnonzero(self._is_history & candidates.is_turn & ~self._is_hidden)
        self._newest = turns[::-1][:NEWEST_TURNS]
        self._values = Values(candidates, recalls, wanted.now, self._newest)
        # A profile on its own lists claims and statements, since a person may remove either.
        self.repeats = Repeats(profile if "memories" in wanted.sections else {}, candidates)
        self._hits = {
            at: hit
            for found in reversed(recalls)
            for hit in found.hits
            if (at := candidates.index.get(hit.memory.id)) is not None
            and not (self._is_hidden[at] or self._is_left_out(hit.memory))
        }
        own = {at: hit.relevance for at, hit in self._hits.items()}
        best = max(own.values(), default=0.0)
        of_best = OF_BEST_FOR_ASSISTANTS if wanted.is_for_assistant else OF_BEST
        floor = max(entries.context.settings.relevance_floor, of_best * best)
        self._relevant = [
            at
            for at, hit in self._hits.items()
            if own[at] >= floor
            or "recency" in hit.signals  # the recall took it for an update
            or (self._is_reply(at) and REPLY * own.get(candidates.before[at], 0.0) >= floor)
        ]
        self.is_clear = best >= CLEAR
        """Whether some memory is clearly relevant."""

    def is_secret(self, memory: Resident | Memory) -> bool:
        """Whether a memory has a secret, also when it is read as an answer."""
        question = self._candidates.question(self._candidates.index.get(memory.id, NONE))
        return has_secret(memory.content[:EXAMINED], question)

    def _is_reply(self, at: int) -> bool:
        return not self._candidates.by_user[at] or self._candidates.question(at) is not None

    def options(self, *, is_early: bool) -> Options:
        """By descending value, except that general memories beyond their share come last.

        `is_early` says that the session has just begun, so that the last one's end matters.
        """
        candidates = self._candidates
        quoted = self._quoted()
        whole = self._whole().tolist()
        found = PassageOptions(candidates, {*whole}, {at: x.text for at, x in quoted.items()})
        ending = self._ending() if is_early else []
        if whole:
            found.add_matches(self._recalls)
        for at in ending:
            found.add_ending(at)
        passages = found.passages

        places = np.array([*quoted, *passages, *whole], np.intp)
        texts = [each.text for each in quoted.values()]
        texts += [each.text for each in passages.values()]
        texts += [candidates.memories[at].content for at in whole]
        of_profile = slice(len(quoted))
        of_passages = slice(len(quoted), len(quoted) + len(passages))
        weights = np.zeros(len(places), np.intp)
        weights[of_profile] = [each.weight for each in quoted.values()]
        shares = np.zeros(len(places), np.float32)
        shares[of_passages] = [each.share for each in passages.values()]
        is_general = ~self._is_history[places]
        is_general[of_profile] = self._wanted.is_for_assistant
        lengths = np.fromiter(map(len, texts), np.intp, len(texts))
        lengths[of_passages] = [
            0 if at in ending[:1] else len(x.text) for at, x in passages.items()
        ]
        lengths[is_general] = np.minimum(lengths[is_general], DOCUMENT)

        values = self._values.of(places, weights, lengths, shares, is_clear=self.is_clear)
        order = np.lexsort((-places, -values))  # of equal ones, the newest first
        order = self._within_general_share(order, is_general, places, texts)
        ordered = [texts[at] for at in order.tolist()]
        return Options(places[order].tolist(), ordered, weights[order].tolist(), found.choices)

    def _ending(self) -> list[int]:
        """The last turns that are more than a short remark, starting with the very last."""
        last = self._newest[:ENDING_TURNS].tolist()
        texts = {at: self._candidates.memories[at].content for at in last}
        return [at for at in last if len(texts[at]) > LEAST_CHARS and not is_pleasantry(texts[at])]

    def _within_general_share(
        self, order: Places, is_general: Mask, places: Places, texts: Sequence[str]
    ) -> Places:
        """Move the general options beyond their share to the end of the order.

        Unless one is clearly relevant, those beyond half of the budget are left out.
        """
        budget = self._wanted.max_tokens
        is_ahead = np.ones(len(order), np.bool_)
        is_kept = np.ones(len(order), np.bool_)
        counted: dict[int, int] = {}  # by candidate, since a whole text replaces its passage
        for rank in np.flatnonzero(is_general[order]).tolist():
            at = places.item(order[rank])
            known = counted.get(at, 0)
            own = max(estimate(texts[order[rank]]), known)
            others = sum(counted.values()) - known
            is_ahead[rank] = others + own <= budget * (GENERAL_SHARE if others else 1 / 2)
            if others + own <= budget / 2:
                counted[at] = own
            else:
                is_kept[rank] = self.is_clear
        return np.concatenate((order[is_ahead], order[is_kept & ~is_ahead]))

    def _quoted(self) -> dict[int, Standing]:
        """The entries of the profile, by candidate."""
        wanted, found = self._wanted, {}
        for memory_id, each in self._profile.items():
            at = self._candidates.index.get(memory_id)
            # A chat may send its model only the last messages, and must not lose an allergy that
            # way. A coding assistant keeps its whole conversation.
            if at is not None and not (
                self._is_hidden[at] and (wanted.is_for_assistant or each.text in wanted.query)
            ):
                found[at] = each
        return found

    def _whole(self) -> Places:
        """The candidates whose whole text is an option; of equal ones, the newest."""
        candidates, wanted = self._candidates, self._wanted
        if "memories" not in wanted.sections or not any(each.search for each in self._recalls):
            return np.empty(0, np.intp)
        is_history = self._is_history
        # A user's notes are independent facts, so a clear match rules out the unrelated ones.
        is_offered = is_history & candidates.is_turn if self.is_clear else is_history.copy()
        is_offered[self._relevant] = True
        is_offered &= ~self._is_hidden
        is_quoted = np.zeros_like(is_offered)
        for memory_id, each in self._profile.items():
            if memory_id in candidates.index and each.text.strip() == each.memory.content.strip():
                is_quoted[candidates.index[memory_id]] = True
        wordings: set[object] = set()
        for at in candidates.alike(is_offered | is_quoted)[::-1].tolist():
            wording = self._wording(at)
            is_offered[at] &= wording not in wordings
            wordings.add(wording)
        return np.flatnonzero(is_offered & ~is_quoted)

    def _wording(self, at: int) -> object:
        """Equal for texts of which one is enough. In a repository, the same ones come every day."""
        memory = self._candidates.memories[at]
        day = None if self._wanted.is_for_assistant else memory.stated_ms // 86_400_000
        who = (memory.details or NO_DETAILS).who
        return day, who, memory.content.strip(), self._candidates.question(at)

    def _is_left_out(self, memory: Resident) -> bool:
        text = memory.content
        is_noise = self._wanted.is_for_assistant and is_trace(text)
        is_noise = is_noise and not is_trace(self._wanted.query)
        return is_noise or is_pleasantry(text)

    def take(self, options: Options, limit: int) -> None:
        """Add each option that keeps the context within `limit` tokens, with what belongs to it."""
        candidates, packing = self._candidates, self.packing
        best = dict(zip(options.places[::-1], options.texts[::-1], strict=True))
        room = packing.characters_left(limit)
        quoted = {candidates.index.get(each.ids[0]) for each in packing.entries if each.is_excerpt}
        with_update = [*dict.fromkeys(options.places)][:UPDATED]
        offers = {choice: offer for offer, choice in options.choices.items() if offer in best}
        for at, text, weight in zip(options.places, options.texts, options.weights, strict=True):
            if len(text) > (room + LONGEST_QUOTATION if at in quoted else room):
                continue
            if not weight and is_pleasantry(text) and is_pleasantry(candidates.question(at) or ""):
                continue
            if not (group := self._exchange(at, text)):
                continue
            if (choice := options.choices.get(at, NONE)) in best:
                group += self._exchange(choice, best[choice])
            if at in with_update and (later := self._values.successor(at, best)) is not None:
                group += self._exchange(later, best[later])
            if packing.add(group, limit):
                if at in offers:  # a choice means little without the options
                    packing.add(self._exchange(offers[at], best[offers[at]]), limit)
                self.repeats.drop_from(packing, group)
                room = packing.characters_left(limit)
                quoted.update(candidates.index[x.ids[0]] for x in group if x.is_excerpt)

    def _exchange(self, at: int, text: str) -> list[Entry]:
        """The entry of a candidate, after its question if it is a short answer.

        A secret from the history is left out unless the prompt asks for it. It then comes with the
        user's next remark, which may withdraw it.
        """
        candidates = self._candidates
        question = candidates.question(at)
        group = [self._entry(at).quoting(text)]
        if question is not None:
            asking = self._entry(candidates.before[at])
            group.insert(0, asking.quoting(candidates.quoted_question(at)))
        is_secret = has_secret(text, question) or (question and has_secret(group[0].content))
        if not (is_secret and self._is_history[at]):
            return group
        hits = [self._hits[each] for each in (at, candidates.before[at]) if each in self._hits]
        if all(hit.coverage < ASKED_FOR for hit in hits):
            return []
        remark = candidates.after[at]
        if remark != NONE and not candidates.by_user[remark]:
            remark = candidates.after[remark]
        if remark != NONE and is_short(candidates.memories[remark].content):
            group.append(self._entry(remark))
        return group

    def _entry(self, at: int) -> Entry:
        """The entry of a candidate's whole text. A question stands in the section of its answer."""
        candidates = self._candidates
        memory, after = candidates.memories[at], candidates.after[at]
        standing, hit = self._profile.get(memory.id), self._hits.get(at)
        if standing is not None and standing.kind != "statement":
            return standing.entry(self._entries)
        is_asked = after != NONE and candidates.question(after) is not None
        is_standing = standing or (is_asked and candidates.memories[after].id in self._profile)
        section: Section = "profile" if is_standing else "memories"
        if hit is None:
            return self._entries.of(section, memory)
        return self._entries.of(section, memory, hit.claim, hit.score)
