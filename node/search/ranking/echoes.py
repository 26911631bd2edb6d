"""Puts answers before captured turns that only repeat the question, or an earlier answer.

A captured prompt matches the next person's question better than its answer does, by words and by
meaning. It stays among the hits, since it leads to the conversation in which it was asked.

An assistant's reply repeats what it knew then, in the words of the question. Nothing ties it to the
memory that it came from, which may be on another node, so its correction is a guess from the hits.
"""

from __future__ import annotations

import re
from collections.abc import Container, Sequence
from typing import Final

from node.search.ranking.hits import Ranked
from node.search.ranking.recency import MIN_CORRECTION_SCORE, SCORE_STEP
from storage.model import NO_DETAILS
from storage.text.question import ASSISTANTS, Question
from storage.text.sentences import split_sentences
from storage.text.terms import query_words, text_terms

MAX_QUESTION_CHARS: Final = 400
"""A longer text carries information, even if it consists of questions."""
MAX_ASIDE_WORDS: Final = 3
"""A sentence this short beside a question, such as "Hi there!", states nothing."""
ECHO_SHARE: Final = 0.6
"""A repetition has at least this share of the question's words."""
ANSWER_SHARE: Final = 0.3
"""A possible answer has at least this share of the question's words."""
REPEATED_SHARE: Final = 0.5
"""The question has at least this share of a repetition's words. Otherwise the text adds news."""
RESTATED_SHARE: Final = 0.5
"""An outdated reply has more than this share of a later memory's words."""
_CODE: Final = re.compile(r"\S*\d\S*")
_QUESTION_MARKS: Final = ("?", "\uff1f", "\u061f")
_OPENS_QUESTION: Final = re.compile(
    r"(?:which|what|where|who|when|why|how)\b.*\b(?:do|does|did|is|are|was|were|can|should)\b",
    re.IGNORECASE,
)
_TELLS_FIRST: Final = re.compile(
    r"(?:I|We)(?:['’]ve| have| had| never| always)\b(?: [^\s,?]+){5,},"
)
"""A question that opens with a statement: "I have never used it for work, so how do I start?"."""


def only_asks(text: str, *, is_prompt: bool = False) -> bool:
    """Whether a text is nothing but questions. An English prompt may lack the question mark."""
    if len(text) > MAX_QUESTION_CHARS:
        return False
    if not (is_prompt or "?" in text) and text.isascii():
        return False
    if _TELLS_FIRST.match(text):
        return False
    sentences = split_sentences(text)
    if is_prompt and len(sentences) == 1 and text[-1].isalnum() and _OPENS_QUESTION.match(text):
        return True
    others = [each for each in sentences if not each.rstrip("!").endswith(_QUESTION_MARKS)]
    if len(others) == len(sentences):
        return False
    for sentence in others:
        if len(sentence.split()) > MAX_ASIDE_WORDS or any(map(str.isdigit, sentence)):
            return False
    return True


def is_stored_question(hit: Ranked) -> bool:
    """Whether a hit cannot be an answer."""
    details = hit.memory.details
    is_prompt = details is not None and details.who == "user"
    return only_asks(hit.memory.content, is_prompt=is_prompt)


def behind_answers(hits: Sequence[Ranked], question: Question) -> dict[int, float]:
    """The lower score of each hit that moves down, by index; `hits` are by descending score."""
    lowered = _outdated_replies(hits, question)
    return _repeated_questions(hits, question, lowered.keys()) | lowered


def _outdated_replies(hits: Sequence[Ranked], question: Question) -> dict[int, float]:
    """An assistant's reply moves behind a memory on the same matter that was written after it.

    It stays if the question is about what the assistant said, or about the past.
    """
    lowered: dict[int, float] = {}
    if question.periods or question.speakers == ASSISTANTS:
        return lowered
    replies: list[int] = []
    for at, hit in enumerate(hits):
        details = hit.memory.details or NO_DETAILS
        if details.sequence is not None and not details.is_successor:
            if details.who in ASSISTANTS:
                replies.append(at)
        elif (
            hit.score > MIN_CORRECTION_SCORE + SCORE_STEP
        ):  # else the reply would drop out of the answer
            for each in replies:
                if each not in lowered and _outdates(hit, hits[each], question):
                    lowered[each] = hit.score - SCORE_STEP
    return lowered


def _outdates(hit: Ranked, reply: Ranked, question: Question) -> bool:
    """Whether a later memory makes a reply outdated.

    An explicit correction only has to concern the question. Any other memory must also share most
    of its words with the reply.
    """
    if (
        hit.memory.version < reply.memory.version
        or _word_share(hit, question.topic_words) < ANSWER_SHARE
    ):
        return False
    if (hit.memory.details or NO_DETAILS).is_successor:
        return True
    return (
        _word_share(reply, query_words(_CODE.sub("", hit.memory.content[:MAX_QUESTION_CHARS])))
        > RESTATED_SHARE
    )


def _word_share(hit: Ranked, words: Sequence[Sequence[str]]) -> float:
    """The share of the words that a hit has in any of their forms."""
    terms = text_terms(hit.memory.content).weights.keys()
    return sum(not terms.isdisjoint(forms) for forms in words) / (len(words) or 1)


def _repeated_questions(
    hits: Sequence[Ranked], question: Question, outdated: Container[int]
) -> dict[int, float]:
    """Lower the scores of stored repetitions of the question, ignoring the `outdated` hits.

    A repetition moves behind the best likely answer: a statement that has some of the question's
    words, or that follows a stored question. A single local repetition stays before its own reply,
    since callers read the two together with `around`.
    """
    words = question.topic_words
    first = 0
    while first in outdated:
        first += 1
    if not words or not hits or not is_stored_question(hits[first]):
        return {}

    def is_echo(hit: Ranked) -> bool:
        own = query_words(_CODE.sub("", hit.memory.content))  # a shared code is no repetition
        repeated = sum(not asked.isdisjoint(forms) for forms in own)
        return repeated >= REPEATED_SHARE * len(own) and _word_share(hit, words) >= ECHO_SHARE

    asked = question.terms
    if not is_echo(hits[first]):
        return {}
    asking = {at for at, hit in enumerate(hits) if is_stored_question(hit)}
    replies = {_turn_at(hits[at], 1) for at in asking} - {None}
    for at, hit in enumerate(hits):
        if hit.score <= MIN_CORRECTION_SCORE + SCORE_STEP:
            break  # behind this hit, the repetitions would drop out of the answer
        if at in asking or at in outdated:
            continue
        if _word_share(hit, words) >= ANSWER_SHARE or _turn_at(hit, 0) in replies:
            echoes = [each for each in asking if each < at and is_echo(hits[each])]
            is_reply = _turn_at(hit, 0) is not None and _turn_at(hit, 0) == _turn_at(hits[first], 1)
            if is_reply and len(echoes) == 1 and not hits[first].memory.foreign:
                return {}
            return dict.fromkeys(echoes, hit.score - SCORE_STEP)
    return {}


def _turn_at(hit: Ranked, offset: int) -> tuple[str, int] | None:
    """The conversation and position of the turn that comes `offset` turns after a hit."""
    details = hit.memory.details
    if details is None or details.sequence is None or details.position is None:
        return None
    return details.sequence, details.position + offset
