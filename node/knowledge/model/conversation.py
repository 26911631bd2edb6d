"""Puts new turns back into their conversation, so that the model knows what "it" refers to.

The turns around them pass the same gateway. A colleague's turn must also be shared, and readable by
the agent of the new ones.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final

from mnemesh.scrub import scrub
from node.contexts.small_talk import is_pleasantry
from node.knowledge.model.gateway import LanguageModel
from node.knowledge.model.passages import Passage
from node.knowledge.model.support import YES
from storage.conversations import LONGEST_SILENCE, TURN
from storage.filters import visible
from storage.model import AgentId, Memory, Resident, to_ms
from storage.rows.knowledge import model_inputs
from storage.text.compare.wording import capitalised_words, numbers_in
from storage.text.languages import word_set, words_of
from storage.text.lexicon import ANY_NEGATIONS
from storage.text.quotes import GAP, MAX_WHOLE_CHARS, closing_question
from storage.text.standing import is_own_words

TURNS_BEFORE: Final = 10
"""The most turns that are shown before a new one."""
MAX_CONTEXT_CHARACTERS: Final = 3_000
END_CHARS: Final = 300
"""Of a long turn, so much of its start and of its end is shown."""
_ANSWERS: Final = YES | ANY_NEGATIONS | word_set("nope nein nee ok okay sure course right please")


async def with_context(
    model: LanguageModel, passages: Sequence[Passage], room: int
) -> list[Passage]:
    """The passages, and up to `room` characters of the turns before them, in their order."""
    context = model.context
    new = [each.memory for each in passages]
    first = new[0]
    agent = context.agents.get(first.agent_id)
    is_one_session = all(x.source_type == TURN and x.sequence == first.sequence for x in new)
    if agent is None or not (room and is_one_session):
        return [*passages]
    rows = await context.db.read(
        model_inputs.turns_around, model.sendable(), new, TURNS_BEFORE, LONGEST_SILENCE
    )
    viewer = context.agents.viewer(agent.for_user(first.user_id))
    now_ms = to_ms(context.now())
    new_ids = {each.id for each in new}
    others = [
        row
        for row in rows
        if row.id not in new_ids and visible(Resident.of(row, context.node.node_id), viewer, now_ms)
    ]
    colleagues = {row.agent_id for row in others} - {first.agent_id}
    names = {each: context.agents.display_name(each) for each in colleagues}
    return _interleaved(passages, others, names, room)


def _interleaved(
    passages: Sequence[Passage],
    others: Sequence[Memory],
    colleagues: Mapping[AgentId, str | None],
    room: int,
) -> list[Passage]:
    """The turns that are nearest before a new one get the room first."""
    turns = [*passages, *(_abridged(row, colleagues.get(row.agent_id)) for row in others)]
    turns.sort(key=lambda each: each.memory.position or 0)
    if colleagues:  # positions count within one agent's session
        turns.sort(key=lambda each: (each.memory.created_at, each.memory.first_hlc))
    distances: dict[int, int] = {}
    next_new = None
    for at in reversed(range(len(turns))):
        if turns[at].is_new:
            next_new = at
        elif next_new is not None and next_new - at <= TURNS_BEFORE:
            distances[at] = next_new - at
    chosen = set()
    for at in sorted(distances, key=lambda at: (distances[at], at)):
        if (room := room - len(turns[at].text)) < 0:
            break
        chosen.add(at)
    return [each for at, each in enumerate(turns) if each.is_new or at in chosen]


def _abridged(turn: Memory, colleague: str | None) -> Passage:
    text = scrub(turn.content)
    if len(text) > 2 * END_CHARS:
        text = f"{text[:END_CHARS]} {GAP} {text[-END_CHARS:]}"
    return Passage(turn, text, None, is_new=False, colleague=colleague)


def is_small_talk(passages: Sequence[Passage]) -> bool:
    """Whether the new passages are only pleasantries, and polite replies to those."""
    pairs = pairwise([None, *passages])
    return all(_says_nothing(each, before) for before, each in pairs if each and each.is_new)


def _says_nothing(passage: Passage, before: Passage | None) -> bool:
    text = passage.text
    if before is None or before.memory.sequence is None:
        return is_pleasantry(text)
    if is_pleasantry(text):  # but a "yes" may confirm something
        question = closing_question(before.text)
        if question is None or not is_own_words(passage.memory):
            return True
        return is_pleasantry(before.text[slice(*question)]) or not _ANSWERS & {*words_of(text)}
    follows_user = is_own_words(before.memory) and not is_own_words(passage.memory)
    is_reply = follows_user and is_pleasantry(before.text)
    has_particulars = bool(numbers_in(text) or capitalised_words(text))
    return is_reply and len(text) <= MAX_WHOLE_CHARS and not has_particulars
