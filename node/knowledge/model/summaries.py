"""Checks and stores the summaries that the language model writes.

A summary is stored at once, since it changes no fact. It is derived from every text that the model
saw for it, and has the date of the last one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

from node.knowledge.fact_rules import FoundFact
from node.knowledge.labels import Labels, shared_labels
from node.knowledge.model.answer_facts import CONFIDENCE
from node.knowledge.model.conversation import is_small_talk
from node.knowledge.model.errors import BadAnswer
from node.knowledge.model.gateway import ACTOR, LanguageModel
from node.knowledge.model.passages import passage_of
from node.knowledge.model.prompt import Task, find_quote
from node.knowledge.sourced_facts import SourcedFact, apply_fact
from storage.model import AgentProfile, Memory
from storage.text.calendar_dates import day_of, has_relative_time, names_a_time, without_mentions
from storage.text.compare import wording
from storage.text.dates import find_periods, language_of
from storage.text.languages import words_of
from storage.text.terms import query_words, text_terms

MAX_CHARACTERS: Final = 8_000
"""Of the texts in one request."""
MIN_LINE: Final = 150
MAX_SENTENCES: Final = 8
MAX_TOPIC_CHARS: Final = 30
"""Of the "Trips" in "Trips: Jasper (May), Banff (July)"."""
RULES: Final = (
    "Use the language of the texts, and only what they say. Write out a relative date such as "
    '"last Friday". Give each sentence a quote that supports it, copied word for word from one '
    "text."
)
SENTENCES: Final = {"sentences": {"quote": (), "sentence": ()}}
SESSION: Final = Task(
    "Summarise this conversation (goal, decisions, results, open tasks) in at most "
    f"{MAX_SENTENCES} short sentences. Each text begins with the day on which it was said. {RULES}",
    SENTENCES,
)


class Line(NamedTuple):
    """A text as the model reads it."""

    memory: Memory
    text: str
    said_at: datetime


class Sentence(NamedTuple):
    """A sentence of a summary, with its evidence."""

    text: str
    quote: str
    line: Line


async def summarise_turns(
    model: LanguageModel, agent: AgentProfile, session: str, turns: Sequence[Memory]
) -> None:
    """Store the summary of a session. Of a long one the model reads the start and the end."""
    turns = alike(turns)
    most = MAX_CHARACTERS // MIN_LINE
    if len(turns) > most:
        turns = [*turns[: most // 4], *turns[most // 4 - most :]]
    passages = [passage_of(each, 0, MAX_CHARACTERS // len(turns)) for each in turns]
    if is_small_talk(passages):
        return
    lines = [Line(each.memory, each.line, each.memory.created_at) for each in passages]
    answer = await model.ask(SESSION, [each.text for each in lines], turns)
    sentences = supported_sentences(answer["sentences"], lines)
    await store_summary(model, agent, sentences, turns, {"session": session})


def supported_sentences(
    items: Sequence[Mapping[str, str]], lines: Sequence[Line]
) -> list[Sentence]:
    """The sentences that quote a line and keep to the lines. Raises BadAnswer if there is none."""
    texts = "\n".join(each.text for each in lines)
    terms = {term for each in lines for term in text_terms(each.text).weights}
    supported: dict[str, Sentence] = {}
    for item in items:
        quoted = ((find_quote(item["quote"], each.memory.content), each) for each in lines)
        quote, line = next((each for each in quoted if each[0]), (None, None))
        if quote is None or line is None:
            continue
        words = _checked_words(item["sentence"], line.said_at)
        if _is_made_of(words, terms) or _is_translation(words, line.memory.content, texts):
            supported.setdefault(item["sentence"], Sentence(item["sentence"], quote, line))
    if not supported:
        raise BadAnswer("the language model's summary has no sentence that the texts support")
    return [*supported.values()][: 2 * MAX_SENTENCES]


def _checked_words(sentence: str, said_at: datetime) -> str:
    """A sentence without its topic and its dates, for which the model has its own words."""
    topic, colon, rest = sentence.partition(": ")
    body = rest if colon and len(topic) <= MAX_TOPIC_CHARS else sentence
    return without_mentions(body, find_periods(body, said_at))


def _is_made_of(sentence: str, terms: set[str]) -> bool:
    """Models put real quotes beside invented sentences, so half of the words must be known."""
    words = query_words(sentence)
    return bool(words) and 2 * sum(map(terms.isdisjoint, words)) <= len(words)


def _is_translation(sentence: str, original: str, texts: str) -> bool:
    """Whether a sentence is in another language than its text, and adds no name or number."""
    language = language_of(words_of(sentence))
    is_same_script = _is_latin(sentence) == _is_latin(original)
    if not sentence.strip() or (is_same_script and language is language_of(words_of(original))):
        return False
    names = set() if language.capitalises_nouns else wording.capitalised_words(sentence)
    has_new_name = is_same_script and any(
        name not in texts.lower() and not names_a_time(name) for name in names
    )
    return not has_new_name and wording.numbers_in(sentence) <= wording.numbers_in(texts)


def _is_latin(text: str) -> bool:
    letters = "".join(words_of(text))
    return 2 * sum(map(str.isascii, letters)) > len(letters)


async def store_summary(
    model: LanguageModel,
    agent: AgentProfile,
    sentences: Sequence[Sentence],
    sources: Sequence[Memory],
    subject: Mapping[str, Any],
) -> None:
    """Store sentences as the summary of `subject`. Raises NotFound if a source has changed."""
    day = day_of(max(each.created_at for each in sources))
    first = sentences[0]
    payload = {**subject, "content": " ".join(_as_stored(each, day) for each in sentences)}
    fact = FoundFact("write_summary", payload, CONFIDENCE, "low", first.quote)
    source = first.line.memory
    others = {each.id: each for each in sources if each.id != source.id}
    quotes = [each.quote for each in sentences]
    summary = SourcedFact(fact, source, tuple(others.values()))
    await apply_fact(model.context, agent, summary, quotes, ACTOR)


def _as_stored(sentence: Sentence, summary_day: str) -> str:
    """A sentence with its full stop. One such as "last Friday" also gets the day it was said on."""
    text = sentence.text
    text += "." if text[-1].isalnum() or text[-1] == ")" else ""
    said_at = sentence.line.said_at
    if day_of(said_at) != summary_day and has_relative_time(text, said_at):
        return f"{day_of(said_at)}: {text}"
    return text


def alike(memories: Sequence[Memory]) -> list[Memory]:
    """The largest group with the same scope and metadata, which callers use to keep data apart."""
    groups: dict[Labels, list[Memory]] = {}
    for each in memories:
        groups.setdefault(shared_labels(each), []).append(each)
    return max(groups.values(), key=len, default=[])
