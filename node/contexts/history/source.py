"""The source of a chat's context: the person's history, and what else matches the prompt.

CandidateReader  copies the columns of the history, the profile and the hits
TeamReader       picks the turns of the teams' conversations to which the hits lead
Offers           decides which of those candidates may be shown, and values them
Shortlist        picks the few whose texts are worth reading
Chooser          ranks their whole texts and passages, and offers the best
"""

from __future__ import annotations

from typing import Final

from node.contexts.columns import NONE
from node.contexts.draft import ContextDraft
from node.contexts.history.chooser import Chooser
from node.contexts.history.offers import Offers
from node.contexts.history.opening import read_opening, recent_entries, summary_entry
from node.contexts.history.profile import profile_of
from node.contexts.history.rows import CandidateReader
from node.contexts.history.shortlist import Shortlist
from node.contexts.hits import RatedHit, worth_of_best
from node.contexts.request import is_own_turn
from node.contexts.secret_texts import has_secret
from node.contexts.sharing import FULL_WORTH, LESSER_WORTH, Offer, Source, offer_of
from node.contexts.work.passages import RunPassages
from node.contexts.work.team_rows import TeamReader
from node.sessions.summaries import EXTRACTIVE
from storage.model import Memory, MemoryId, Resident
from storage.row_table import is_listed
from storage.text.standing import EXAMINED

EARLY_TURNS: Final = 4
"""Up to this length, a session may be no more than a greeting."""


class History:
    """The options of one context. Use `read` to get one."""

    def __init__(self, draft: ContextDraft, reader: CandidateReader, shortlist: Shortlist) -> None:
        self._draft = draft
        self._reader = reader
        self._shortlist = shortlist
        self._offers = shortlist.offers
        self._chooser = Chooser(draft, shortlist.offers)
        self._options = self._chooser.options(shortlist.with_passage)
        self.has_clear_hit = shortlist.offers.has_clear_hit
        self.is_of_user = shortlist.offers.candidates.has_user
        self.updates_of = self._chooser.updates_of

    @classmethod
    async def read(cls, draft: ContextDraft) -> History:
        """Read the best candidates, and set the draft's profile."""
        has_team = draft.has_search and draft.entries.context.agents.has_colleagues(
            draft.entries.agent
        )
        reader = CandidateReader(draft.tables, TeamReader(draft) if has_team else None)
        candidates = await reader.read_columns()
        draft.entries.recurrences.update(reader.recurrences)
        team = await reader.read_team()
        if team is not None:
            await draft.read_marks(turn for run in team.runs for turn in run.records.values())
        session = draft.background.session
        is_young = session is not None and session.next_position <= EARLY_TURNS
        is_early = is_young or draft.background.has_opening
        offers = Offers(draft, candidates, team, is_early=is_early)
        shortlist = Shortlist(offers)
        await reader.read_texts(candidates, shortlist.is_listed)
        await draft.read_marks(candidates.memories.values())
        draft.profile = profile_of(draft, candidates, offers.corrections)
        return cls(draft, reader, shortlist)

    def sources(self) -> list[Source]:
        """The history with the profile, the other hits, and the conversations of teams."""
        draft = self._draft
        offers = self._offers
        of_history: list[RatedHit] = []
        of_others: list[RatedHit] = []
        for at, hit in offers.hits.items():
            if offers.is_offered[at] and (rated := draft.hits.get(hit.memory.id)):
                (of_history if offers.is_history[at] else of_others).append(rated)
        # A prompt often needs a fact about its user with which it shares no word.
        least = FULL_WORTH if self.is_of_user else LESSER_WORTH
        worth = max(worth_of_best(of_history), least)
        sources = [self._chooser.offers(self._options, worth, is_general=False)]
        if any(self._options.are_general):
            worth = FULL_WORTH if offers.named_claims else worth_of_best(of_others)
            sources.append(self._chooser.offers(self._options, worth, is_general=True))
        if (team := offers.team) is not None:
            passages = RunPassages(draft, team.runs, team.hits, offers.prompt_words)
            sources.append(passages.offers(worth_of_best(team.hits.values())))
        return sources

    def is_secret(self, memory: Resident | Memory) -> bool:
        """Whether a memory has a secret, also when it is read as an answer."""
        candidates = self._offers.candidates
        question = candidates.question(candidates.index.get(memory.id, NONE))
        return has_secret(memory.content[:EXAMINED], question)

    async def opening(self, worth: float) -> Source:
        """Tell where the last session ended: offer its summary, and the newest memories."""
        draft = self._draft
        packing = draft.packing
        if not (yield Offer(worth)) or packing.is_full:  # so that a full context saves a query
            return
        candidates = self._offers.candidates
        opening = await draft.entries.context.db.read(read_opening, draft)
        await self._reader.read_texts(candidates, candidates.exchanges_of(opening.ids))
        quoted = [draft.entries.resident(x) for each in opening.summaries for x in each.sources]
        await draft.read_marks([*opening.newest, *quoted])
        newest = (x for x in opening.newest if is_listed(x) and not is_own_turn(x, draft.hidden))
        if "profile" in draft.wanted.sections:  # only there does a claim say what it is about
            claims = {key for key, each in draft.profile.items() if each.kind == "claim"}
            newest = (each for each in newest if each.id not in claims)
        recent = recent_entries(draft.entries, (x for x in newest if not self.is_secret(x)))
        summarised: set[MemoryId] = set()
        for summary in opening.summaries:  # the stored one may be too long
            left_out = {each.id for each in summary.sources if each.id in packing}
            if summary.kind != EXTRACTIVE and left_out:
                break
            left_out |= self._chooser.repeats.dropped
            left_out |= {each.id for each in summary.sources if self.is_secret(each)}
            entry = summary_entry(draft.entries, summary, left_out)
            if entry is not None and (yield offer_of(entry, worth)) and packing.add([entry]):
                summarised.update(entry.ids)
                break
        for entry in recent:
            if entry.ids[0] not in summarised and (yield offer_of(entry, worth)):
                packing.add([entry])

    def finish(self) -> None:
        """Drop what the context has twice, and note what it lacks."""
        draft = self._draft
        packing = draft.packing
        repeats = self._chooser.repeats
        repeats.drop_from(packing, packing.entries)
        repeats.drop_summary_of_graph(packing, draft.entries.verdicts)
        draft.repeated = repeats.dropped
        hits = (hit.memory.id for found in draft.recalls for hit in found.hits)
        offered = set(self._options.places)
        index = self._offers.candidates.index
        expected = {x for x in (*draft.profile, *hits) if index.get(x) in offered} - repeats.dropped
        if (team := self._offers.team) is not None:
            expected |= team.ids.intersection(team.hits)
        if "profile" in draft.wanted.sections:
            expected.update(self._shortlist.unlisted_statements())
        draft.omitted.update(each for each in expected if each not in packing)
