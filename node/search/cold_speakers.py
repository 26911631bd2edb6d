"""Finds the speakers whom a question may name, although none of their memories is in RAM."""

from __future__ import annotations

from functools import partial

from node.search.context import SearchContext
from node.search.prepared_query import PreparedQuery
from node.search.query import now_ms
from node.search.stages import Stages
from storage.cold.entries import speaker_terms
from storage.cold.parts import Selection
from storage.cold.segment import Damaged
from storage.filter_columns import speaker_label
from storage.filters import Filters
from storage.kernels.search import has_speaker, named_speakers
from storage.kernels.tables import Scope
from storage.model import MemoryId
from storage.rows.search import cold_rows
from storage.text.question import USERS, names_role


async def speakers_in_index(
    context: SearchContext, prepared: PreparedQuery, stages: Stages
) -> set[str]:
    """The speakers in the cold index whom the question may name, whatever the query's filters.

    Only memories that the viewer sees count. The set is empty while the index is behind.
    """
    seconds = stages.seconds_left / 4
    if not await context.cold.try_catch_up(seconds, only_cold=True, writes=prepared.writes):
        return set()
    try:
        with context.residency.graph.searcher.lock:
            roles, ids = _look_up(context, prepared)
    except (Damaged, IndexError) as error:
        context.cold.report_damage(error)
        return set()
    if not ids:
        return roles
    # The index has only a hash of each name.
    names = await stages.attempt("cold", partial(_read_names, context, ids))
    return roles.union(names or ())


def _look_up(context: SearchContext, prepared: PreparedQuery) -> tuple[set[str], list[MemoryId]]:
    """Find the roles that "I" can refer to, and one memory of each person who may be named."""
    assert context.cold.cold_marks is not None
    question = prepared.question
    segments = context.cold.cold_marks.segments()
    terms = speaker_terms(question.text)
    needs_role = not question.speakers and names_role(question)
    if not needs_role:
        segments = [each for each in segments if each.by_term.has_any(terms)]
    if not segments:
        return set(), []
    of_agents = Filters(agents=prepared.filters.agents)
    selection = Selection(prepared.viewer, of_agents, prepared.superseded, only_cold=True)
    scope = Scope(selection.parts(segments), now_ms(context))
    has_user = needs_role and has_speaker(scope, list(map(speaker_label, USERS)))
    places = named_speakers(scope, terms, set(map(speaker_label, question.speakers)))
    return set(USERS if has_user else ()), scope.memories_at(places)


async def _read_names(context: SearchContext, ids: list[MemoryId]) -> list[str]:
    records = await context.db.read_committed(cold_rows.plain_records, ids, context.node.node_id)
    return [each.details.who for each in records if each.details and each.details.who]
