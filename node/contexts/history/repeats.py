"""Keeps a fact from appearing both as an extracted claim and as the turn that it came from.

One of the two is dropped only if the other has all of its content words. So "The user is deaf"
replaces "im deaf", but gives way to "dont ring me, im deaf".
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from node.contexts.columns import NONE
from node.contexts.history.candidates import Candidates
from node.contexts.packing import Entry, Packing
from node.contexts.standing import Profile
from node.search.verdicts import Verdicts
from storage.model import MemoryId
from storage.rows.knowledge.graph_summaries import SUMMARY
from storage.text.compare.wording import content_words


class Repeats:
    """The extracted claims of a profile, with their sources."""

    def __init__(self, profile: Profile, candidates: Candidates) -> None:
        self._candidates = candidates
        self._source_of: dict[MemoryId, MemoryId] = {}
        self._claims_of: dict[MemoryId, list[MemoryId]] = defaultdict(list)
        for memory_id, each in profile.items():
            if each.kind == "claim" and each.source is not None:
                self._source_of[memory_id] = each.source
                self._claims_of[each.source].append(memory_id)
        self.dropped: set[MemoryId] = set()

    def drop_from(self, packing: Packing, added: Iterable[Entry]) -> None:
        """Remove what the entries that were just `added` have made redundant."""
        if not self._claims_of:
            return
        for entry in added:
            source_id = self._source_of.get(entry.ids[0], entry.ids[0])
            source = packing.get(source_id)
            claims = list(filter(None, map(packing.get, self._claims_of.get(source_id, ()))))
            if source is not None and claims:
                redundant = self._redundant(source, claims)
                packing.remove([each.key for each in redundant])
                self.dropped.update(each.ids[0] for each in redundant)

    def drop_summary_of_graph(self, packing: Packing, verdicts: Verdicts) -> None:
        """It is made of sentences of the entities' summaries, so it goes if one is there."""
        summaries = [
            (entry, each.dated.is_about_graph)
            for memory_id, each in verdicts.items()
            if each.dated and each.dated.memory.type == SUMMARY and not each.dated.memory.sequence
            if (entry := packing.get(memory_id))
        ]
        of_graph = [entry for entry, is_about_graph in summaries if is_about_graph]
        if len(of_graph) < len(summaries):
            packing.remove([each.key for each in of_graph])
            self.dropped.update(each.ids[0] for each in of_graph)

    def _redundant(self, source: Entry, claims: list[Entry]) -> list[Entry]:
        question = self._candidates.question(self._candidates.index.get(source.ids[0], NONE))
        said = content_words(f"{question or ''} {source.content}")
        claimed = content_words(" ".join(each.content for each in claims))
        if said <= claimed and question is None:  # a question must not lose its answer
            return [source]
        return [each for each in claims if content_words(each.content) <= said]
