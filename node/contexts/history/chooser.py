"""Chooses the entries of a context: one value for each memory, and one pass in that order."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from math import inf
from typing import Final, NamedTuple

import numpy as np

from node.contexts.columns import NONE, Places
from node.contexts.draft import ContextDraft
from node.contexts.history.offers import ENTRIES_WITH_UPDATE, Offers
from node.contexts.history.passage_options import PassageOptions
from node.contexts.history.repeats import Repeats
from node.contexts.history.values import MIN_COUNTED_CHARS
from node.contexts.hits import MIN_COVERAGE_FOR_SECRETS
from node.contexts.packing import Entry, Section
from node.contexts.secret_texts import has_secret
from node.contexts.sharing import Offer, Source
from node.contexts.small_talk import is_pleasantry
from node.contexts.standing import Standing
from node.contexts.tokens import estimate_entry_tokens
from node.search.ranking.periods import DAY_MS
from storage.model import NO_DETAILS
from storage.text.cues import Weight
from storage.text.quotes import is_short

MAX_GENERAL_COUNTED_CHARS: Final = 100
"""A general memory is valued as if it had at most this length. It is seldom a short fact, and it
has already passed the relevance floor."""
VITAL_SHARE: Final = 1 / 3
"""The share of the budget within which vital and pinned entries come before all others."""
MAX_QUOTATION_CHARS: Final = 2_000
"""The most room that a whole text can free by replacing a quotation from it."""
NAMED_CLAIM_BONUS: Final = 8.0
"""For a claim whose key the prompt names, which is surer than the best hit of a recall."""


class Options(NamedTuple):
    """What a context can choose from. The lists have an entry for each option."""

    places: list[int]
    """The index of the option's candidate."""
    texts: list[str]
    """The candidate's whole text, a passage from it, or the profile's quotation from it."""
    weights: list[int]
    are_general: list[bool]
    """Marks what is neither the history nor the profile."""
    vital: int
    """The number of leading options that come before those of any source."""
    choices: dict[int, int]
    """See `PassageOptions.choices`."""


class Chooser:
    """Ranks those candidates of one context that were read, and adds them to its packing."""

    def __init__(self, draft: ContextDraft, offers: Offers) -> None:
        self._entries = draft.entries
        self._wanted = draft.wanted
        self._packing = draft.packing
        self._offers = offers
        self._candidates = offers.candidates
        sections = draft.wanted.sections
        listed = draft.profile.items() if "profile" in sections else ()
        self._profile = {key: each for key, each in listed if each.kind != "constraint"}
        # A profile on its own lists claims and statements, since a person may remove either.
        self.repeats = Repeats(draft.profile if "memories" in sections else {}, self._candidates)

    def options(self, with_passage: Collection[int]) -> Options:
        """List the options by descending value.

        Of the long texts that match the prompt, only those in `with_passage` get a passage.
        """
        candidates = self._candidates
        quoted = self._profile_by_candidate()
        whole = self._whole_texts()
        passage_options = PassageOptions(
            candidates, set(whole), {at: each.text for at, each in quoted.items()}
        )
        ending = self._substantial_last_turns()
        for matches in self._offers.matches:
            passage_options.add_matches(matches, with_passage)
        for at in ending:
            passage_options.add_ending(at)
        passages = passage_options.passages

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
        is_general = ~self._offers.is_history[places]
        is_general[of_profile] = False
        lengths = np.fromiter(map(len, texts), np.intp, len(texts))
        # The passage from the end of the last session has no penalty for its length.
        lengths[of_passages] = [
            0 if at in ending[:1] else len(each.text) for at, each in passages.items()
        ]
        lengths[is_general] = np.minimum(lengths[is_general], MAX_GENERAL_COUNTED_CHARS)

        values = self._offers.values.of(
            places, weights, lengths, shares, has_clear_hit=self._offers.has_clear_hit
        )
        for at, share in self._offers.named_claims.items():
            values[places == at] += NAMED_CLAIM_BONUS * share
        order = np.lexsort((-places, -values))  # of equal ones, the newest first
        vital = self._vital(order, weights, texts)
        ranked = [*vital, *(at for at in order.tolist() if at not in vital)]
        return Options(
            places[ranked].tolist(),
            [texts[at] for at in ranked],
            weights[ranked].tolist(),
            is_general[ranked].tolist(),
            len(vital),
            passage_options.choices,
        )

    def _vital(self, order: Places, weights: Places, texts: Sequence[str]) -> list[int]:
        """No number of instructions or better matches displaces an allergy."""
        tokens_left = self._wanted.max_tokens * VITAL_SHARE
        first = []
        for weight in (Weight.HEALTH, Weight.VITAL):
            for option in order[weights[order] == weight].tolist():
                tokens = estimate_entry_tokens(texts[option])
                if tokens <= tokens_left:
                    first.append(option)
                    tokens_left -= tokens
        return first

    def _substantial_last_turns(self) -> list[int]:
        """The last turns that are more than a short remark, starting with the very last."""
        last = [at for at in self._offers.ending_turns if at in self._candidates.memories]
        texts = {at: self._candidates.memories[at].content for at in last}
        return [
            at for at in last if len(texts[at]) > MIN_COUNTED_CHARS and not is_pleasantry(texts[at])
        ]

    def _profile_by_candidate(self) -> dict[int, Standing]:
        """The entries of the profile, by candidate."""
        wanted = self._wanted
        found = {}
        for memory_id, each in self._profile.items():
            at = self._candidates.index.get(memory_id)
            # A chat may send its model only the last messages, and must not lose an allergy that
            # way. So the profile quotes the current session too, except for the prompt.
            model_has_it = each.text in wanted.query
            if at is not None and not (model_has_it and self._offers.is_hidden[at]):
                found[at] = each
        return found

    def _whole_texts(self) -> list[int]:
        """The candidates whose whole text is an option; of equal ones, the newest."""
        candidates = self._candidates
        offered = candidates.read_among(self._offers.is_offered)
        quoted = {
            candidates.index[memory_id]
            for memory_id, each in self._profile.items()
            if memory_id in candidates.index and each.text.strip() == each.memory.content.strip()
        }
        places = sorted({*offered, *quoted})
        fingerprints = candidates.fingerprints(np.array(places, np.intp)).tolist()
        counts = Counter(fingerprints)
        newest: dict[object, int] = {}
        for at, fingerprint in zip(places, fingerprints, strict=True):
            newest[fingerprint if counts[fingerprint] == 1 else self._duplicate_key(at)] = at
        return sorted(set(newest.values()) - quoted)

    def _duplicate_key(self, at: int) -> object:
        """A key that is equal for texts of which the context needs only one on each day."""
        memory = self._candidates.memories[at]
        day = memory.stated_ms // DAY_MS
        who = (memory.details or NO_DETAILS).who
        return day, who, memory.content.strip(), self._candidates.question(at)

    async def offers(self, options: Options, worth: float, *, is_general: bool) -> Source:
        """Offer the options of the history, or the others, each with what belongs to it."""
        candidates = self._candidates
        packing = self._packing
        # In reverse, so that the best option of a candidate overwrites its others.
        best_text = dict(zip(options.places[::-1], options.texts[::-1], strict=True))
        room_chars = packing.characters_left(packing.max_tokens)
        quoted = {candidates.index.get(each.ids[0]) for each in packing.entries if each.is_excerpt}
        with_update = list(dict.fromkeys(options.places))[:ENTRIES_WITH_UPDATE]
        menu_of = {choice: menu for menu, choice in options.choices.items() if menu in best_text}

        for rank, at in enumerate(options.places):
            text = options.texts[rank]
            freed_chars = MAX_QUOTATION_CHARS if at in quoted else 0
            if options.are_general[rank] != is_general or len(text) > room_chars + freed_chars:
                continue
            if not options.weights[rank] and self._says_nothing(at, text):
                continue
            group = self._entries_for(at, text)
            if not group:
                continue
            group += self._updates_of(at, group, best_text)
            choice = options.choices.get(at, NONE)
            if choice in best_text:
                group += self._entries_for(choice, best_text[choice])
            if at in with_update:
                update = self._offers.values.successor(at, best_text)
                if update is not None:
                    group += self._entries_for(update, best_text[update])
            offer = Offer(inf if rank < options.vital else worth, estimate_entry_tokens(text))
            if (yield offer) and packing.add(group):
                if at in menu_of:  # "the second one" means little without the list before it
                    menu = menu_of[at]
                    packing.add(self._entries_for(menu, best_text[menu]))
                self.repeats.drop_from(packing, group)
                quoted.update(candidates.index[each.ids[0]] for each in group if each.is_excerpt)
            room_chars = packing.characters_left(packing.max_tokens)

    def _says_nothing(self, at: int, text: str) -> bool:
        is_small_talk = is_pleasantry(text) and is_pleasantry(self._candidates.question(at) or "")
        return is_small_talk or self._offers.is_filler(at)

    def updates_of(self, entry: Entry) -> list[Entry]:
        """What must come with an entry that another source has chosen."""
        return self._updates_of(self._candidates.index.get(entry.ids[0], NONE), [entry], {})

    def _updates_of(self, at: int, group: Sequence[Entry], texts: Mapping[int, str]) -> list[Entry]:
        """The corrections of a candidate, and what is true instead of its outdated entries."""
        memories = self._candidates.memories
        return [
            entry
            for later in (*self._offers.corrections.of(at), *self._successors_of(group))
            for entry in self._entries_for(later, texts.get(later) or memories[later].content)
        ]

    def _successors_of(self, entries: Sequence[Entry]) -> list[int]:
        """What is true instead of outdated entries, as far as it matches the prompt."""
        if not self._entries.verdicts:
            return []
        offers = self._offers
        ids = [x.successor.memory.id for each in entries for x in each.shown_endings if x.successor]
        places = (self._candidates.index.get(each, NONE) for each in ids)
        return [at for at in places if at in offers.hits or at in offers.named_claims]

    def _entries_for(self, at: int, text: str) -> list[Entry]:
        """The entry of a candidate, after its question if it is a short answer.

        A secret from the history is left out unless the prompt asks for it. It then comes with the
        user's next remark, which may withdraw it.
        """
        candidates = self._candidates
        question = candidates.question(at)
        group = [self._entry(at).quoting(text)]
        if question is not None:
            asking = self._entry(candidates.before(at))
            group.insert(0, asking.quoting(candidates.quoted_question(at)))
        is_secret = has_secret(text, question) or (question and has_secret(group[0].content))
        if not (is_secret and self._offers.is_history[at]):
            return group
        hits = filter(None, map(self._offers.hits.get, (at, candidates.before(at))))
        if all(hit.coverage < MIN_COVERAGE_FOR_SECRETS for hit in hits):
            return []
        remark = candidates.following.item(at)
        if remark != NONE and not candidates.by_user[remark]:
            remark = candidates.following.item(remark)
        if remark in candidates.memories and is_short(candidates.memories[remark].content):
            group.append(self._entry(remark))
        return group

    def _entry(self, at: int) -> Entry:
        """The entry of a candidate's whole text. A question stands in the section of its answer."""
        candidates = self._candidates
        memory = candidates.memories[at]
        after = candidates.after(at)
        standing = self._profile.get(memory.id)
        hit = self._offers.hits.get(at)
        if standing is not None and standing.kind != "statement":
            return standing.entry(self._entries)
        is_asked = after != NONE and candidates.question(after) is not None
        is_standing = standing or (is_asked and candidates.memories[after].id in self._profile)
        section: Section = "profile" if is_standing else "memories"
        if hit is None:
            return self._entries.of(section, memory)
        return self._entries.of(section, memory, hit.claim, hit.score)
