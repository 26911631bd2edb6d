"""Recall over the mesh: the hits of this node and those of members, ranked as one list.

Members (the other nodes of the agent's project) are chosen by their digests, which summarise their
memories, and queried concurrently with the local search. Their hits are returned but not stored.
Without remote hits the answer is the local one.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Final

import msgspec
import trio

from gossip.cores.ask import ANSWERED, Finish
from gossip.cores.member_choice import MemberChoice
from gossip.gossip_context import GossipContext
from gossip.questions.ask_driver import MeshAnswer
from gossip.questions.remote_hits import MeshQuestion, forged, outdated
from gossip.wire.field_limits import MAX_QUESTION, MAX_WORDS_ASKED
from node.search.context import SearchContext
from node.search.degraded import MESH_PARTIAL
from node.search.final_order import final_hits
from node.search.hits import HitOrigin
from node.search.mesh.filter_pairs import WITH_SUPERSEDED, Pair, write_filters, write_user
from node.search.mesh.ranking import MeshRanking, rank_checked
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import RecallQuery, now_ms, prepare
from node.search.ranking.echoes import is_stored_question
from node.search.recall import RecallResult, recall, reranked
from storage.errors import InvalidInput, MnemeshError
from storage.filters import NO_FILTERS, readable_agents
from storage.model import NodeId, ProjectId, Resident, Visibility
from storage.text.terms import text_terms
from storage.words.bm25 import term_weights

DECIDING_RANK: Final = 3
"""Rank of the local hit whose score decides whether `auto` queries members."""
DEFAULT_DEADLINE_SHARE: Final = 0.5
"""Share of `ask.deadline_ms` for a recall that did not ask for the mesh."""
MAX_GROUP_ASKED: Final = 32
"""A question has room for 64 conditions. The hits for a larger group are filtered only here."""
MIN_HITS_PER_MEMBER: Final = 10
"""Minimum hit limit per member, since hits are re-ranked."""
NOT_READABLE: Final = (
    "the agent and filters exclude all memories on other nodes; an agent needs a project and "
    "`--memory shared`"
)
LEEWAY_S: Final = 0.025
"""Seconds past the deadline to read replies already received, and again to verify them."""
SEND_PAUSE_S: Final = 0.001
"""Seconds allowed for sending the query before the local search blocks the thread."""


async def recall_mesh(
    context: SearchContext,
    mesh: GossipContext,
    query: RecallQuery,
    *,
    auto: bool,
    by_default: bool = False,
) -> RecallResult:
    """`recall` plus the hits of the project's members; `RecallResult.mesh` lists those queried.

    With `auto`, members are queried only if the third local hit scores low; stored questions do
    not count. Raises as `recall`; a member or network failure gives a partial answer, reported in
    `degraded`. `by_default` halves the deadline, and reports absent members only if nobody answers.
    """
    if query.fast:  # a `fast` recall never leaves this node
        raise InvalidInput("fast and reach cannot be combined")
    asked_at = begun = trio.current_time()
    prepared = await prepare(context, query)
    if by_default:  # a slow embedder must not use up the short deadline
        begun = trio.current_time()
    if prepared.has_vector:
        query = msgspec.structs.replace(query, vector=prepared.vector)
    limit = query.limit
    if context.reranker is not None:  # it reads the merged hits
        query = msgspec.structs.replace(query, limit=max(limit, context.reranker.candidates))
    deadline_s = (
        mesh.replica.ask.deadline_ms / 1_000 * (DEFAULT_DEADLINE_SHARE if by_default else 1)
    )
    deadline = begun + deadline_s
    if query.deadline_s is not None:
        deadline = min(deadline, asked_at + query.deadline_s)
    result = await _ask_and_merge(context, mesh, query, prepared, deadline, auto=auto)
    if by_default and _is_complete_enough(result.mesh):
        degraded = tuple(each for each in result.degraded if each != MESH_PARTIAL)
        result = replace(result, degraded=degraded)
    if query.keeps_weak:
        return replace(result, hits=result.hits[:limit])
    return await reranked(context, prepared.question, result, limit)


async def _ask_and_merge(
    context: SearchContext,
    mesh: GossipContext,
    query: RecallQuery,
    prepared: PreparedQuery,
    deadline: float,
    *,
    auto: bool,
) -> RecallResult:
    if prepared.degraded:  # digests are compared with the vector
        answer = MeshAnswer(0, True, reason="the embedder is not responding")
        local = await recall(context, query, with_reranker=False)
        return _merged_result(context, query, local, answer, None)
    project = _project_to_ask(context, prepared)
    if project is None:
        answer = MeshAnswer(0, reason=NOT_READABLE)
        local = await recall(context, query, with_reranker=False)
        return _merged_result(context, query, local, answer, None)
    question = _question_for_members(context, prepared, project)
    if auto:
        local = await recall(context, query, with_reranker=False)
        answers = [hit for hit in local.hits if not is_stored_question(hit)]
        deciding_score = answers[DECIDING_RANK - 1].score if len(answers) >= DECIDING_RANK else 0.0
        answer = await _ask_members(mesh, question, deadline, deciding_score)
    else:
        # The user's id leaves this node only if the caller has asked for the mesh.
        question = msgspec.structs.replace(question, user=write_user(prepared.viewer.users))
        local, answer = await _search_while_asking(context, mesh, query, question, deadline)
    ranking = None
    if (finish := answer.finish) is not None:  # the replies; None if no member was queried
        deadline = max(deadline, trio.current_time()) + LEEWAY_S
        weights = (answer.choice and answer.choice.weights) or _weights_among(
            question, local, finish
        )
        found = await _result_or_reason(
            deadline,
            partial(
                rank_checked,
                context,
                prepared,
                local.hits,
                finish.replies,
                weights,
                query.limit,
                partial(outdated, mesh.replica, project),
                partial(forged, mesh.replica),
            ),
        )
        if isinstance(found, str):
            answer = replace(answer, partial=True, reason=found)
        else:
            ranking = found
            _compare_with_predictions(mesh, query, finish, ranking)
        answer = replace(answer, finish=replace(finish, replies=()))
    return _merged_result(context, query, local, answer, ranking)


def _weights_among(question: MeshQuestion, local: RecallResult, finish: Finish) -> dict[str, float]:
    """The weight of each term by its rarity among the hits, for when no digest came in time."""
    texts = {hit.memory.content for hit in local.hits}
    texts |= {hit.text for reply in finish.replies for hit in reply.hits}
    found = [text_terms(text).weights for text in texts]
    terms = [term for word in question.words for term in word]
    counts = [sum(term in each for each in found) for term in terms]
    return dict(zip(terms, term_weights(question.words, counts, len(texts)), strict=True))


def _is_complete_enough(answer: MeshAnswer | None) -> bool:
    """Whether some member answered, or none had to be asked.

    In a team, some laptop is nearly always closed, so absent members alone deserve no warning.
    """
    if answer is None or answer.choice is None:
        return False
    if answer.finish is None:
        return not answer.choice.order
    return answer.reason is None and any(each.status == ANSWERED for each in answer.finish.asked)


def _project_to_ask(context: SearchContext, prepared: PreparedQuery) -> ProjectId | None:
    """The project whose members may have hits; None when every possible hit is local."""
    viewer = prepared.viewer
    filters = prepared.filters
    agents = readable_agents(viewer, filters.agents)
    if (
        (agents is not None and all(map(context.node.keys.has_agent, agents)))
        or filters.visibility is Visibility.PRIVATE
        or (filters.projects and viewer.project not in filters.projects)
    ):
        return None
    return viewer.project


def _question_for_members(
    context: SearchContext, prepared: PreparedQuery, project: ProjectId
) -> MeshQuestion:
    return MeshQuestion(
        project,
        prepared.vector,
        prepared.question.words[:MAX_WORDS_ASKED],
        _conditions(prepared),
        max(prepared.wanted, MIN_HITS_PER_MEMBER),
        context.settings.alpha,
        ResidentFilter(prepared, now_ms(context)),  # whether a memory may be a hit
        prepared.text if len(prepared.text) <= MAX_QUESTION else "",
        prepared.question.now or context.now(),
    )


def _conditions(prepared: PreparedQuery) -> tuple[Pair, ...]:
    """What members must apply, so that hits which the agent may not see take no one's place."""
    filters = prepared.filters
    authors = readable_agents(prepared.viewer, filters.agents)
    if authors is not None and len(authors) <= MAX_GROUP_ASKED:
        filters = replace(filters, agents=authors)
    pairs = write_filters(filters)
    return (*pairs, WITH_SUPERSEDED) if prepared.superseded else pairs


async def _search_while_asking(
    context: SearchContext,
    mesh: GossipContext,
    query: RecallQuery,
    question: MeshQuestion,
    deadline: float,
) -> tuple[RecallResult, MeshAnswer]:
    """Search locally and query the members concurrently; returns both answers."""
    found: list[RecallResult | MnemeshError] = []

    async def search_here() -> None:
        await trio.sleep(SEND_PAUSE_S)
        try:
            found.append(await recall(context, query, with_reranker=False))
        except MnemeshError as error:
            found.append(error)
            nursery.cancel_scope.cancel()

    answer = MeshAnswer(0, True, reason="the local search failed")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(search_here)
        answer = await _ask_members(mesh, question, deadline)
    (local,) = found
    if isinstance(local, MnemeshError):
        raise local
    return local, answer


async def _ask_members(
    mesh: GossipContext,
    question: MeshQuestion,
    deadline: float,
    deciding_score: float | None = None,
) -> MeshAnswer:
    """Collect the members' replies until `deadline`, a time of trio's clock.

    Nobody is asked if `deciding_score`, the score of the third local hit, is good enough.
    """

    def is_needed(choice: MemberChoice) -> bool:
        return deciding_score is None or not choice.is_needless(deciding_score)

    now = trio.current_time()
    left_s = max(deadline - now, LEEWAY_S)
    found = await _result_or_reason(
        now + left_s + LEEWAY_S, partial(mesh.asker.ask, question, left_s, is_needed)
    )
    return MeshAnswer(0, True, reason=found) if isinstance(found, str) else found


async def _result_or_reason[T](deadline: float, work: Callable[[], Awaitable[T]]) -> T | str:
    """The result of the work, or the reason why it has none by the deadline."""
    try:
        with trio.move_on_at(deadline):
            return await work()
    except MnemeshError as error:
        return error.code
    return "deadline"


def _merged_result(
    context: SearchContext,
    query: RecallQuery,
    local: RecallResult,
    answer: MeshAnswer,
    ranking: MeshRanking | None,
) -> RecallResult:
    """The best ranked hits; the local hits unchanged if no member returned any."""
    if answer.partial:
        local = replace(local, degraded=(*local.degraded, MESH_PARTIAL))
    if ranking is None or not any(ranking.merged.via):  # via: the members that returned a hit
        hits = [replace(hit, origin=HitOrigin(_home_of(context, hit.memory))) for hit in local.hits]
        return replace(local, hits=tuple(hits), mesh=answer)
    hits = [
        ranking.hit(each, _home_of(context, each[1].memory))
        for each in ranking.scored[: ranking.depth(query.limit)]
    ]
    good = hits[: query.limit]
    if not query.keeps_weak:
        good = final_hits(hits, ranking.question, context.settings, query.limit).hits
    return replace(local, hits=tuple(good), weak=not good, mesh=answer)


def _home_of(context: SearchContext, memory: Resident) -> NodeId:
    """The node that owns the agent of a local hit, as its card (signed key record) states."""
    # A `Resident` is a memory in its compact in-memory form; `foreign` if from another node.
    project = context.access.current.projects.get(memory.project_id or b"")
    if memory.foreign and project is not None and memory.agent_id in project.cards:
        return project.cards[memory.agent_id].home_node
    return context.node.node_id


def _compare_with_predictions(
    mesh: GossipContext, query: RecallQuery, finish: Finish, ranking: MeshRanking
) -> None:
    """Compare each member's hits with the score predicted by its digest, which ignores filters."""
    for member, predicted, status, _ in finish.asked:
        mesh.replica.hooks.count("questions_total", status)
        if query.filters == NO_FILTERS:
            mesh.digests.known.learn(member, predicted, ranking.best_of(member), mesh.replica.now())
