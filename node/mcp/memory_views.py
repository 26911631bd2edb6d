"""Memories in MCP answers: the fields that a model needs, within a budget, and as text."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import tzinfo
from typing import Any, Final, NamedTuple

from node.mcp.catalog import MEMORY_FIELDS
from node.mcp.local_times import local_date
from storage.conversations import TURN
from storage.file_names import file_of
from storage.model import short_id
from storage.rows.memory.sessions import SUMMARY
from storage.text.passages import best_passage, is_one_passage, keywords_of, searched_words
from storage.text.question import Question

BYTES_PER_TOKEN: Final = 4
"""Approximate, for English text."""
WHOLE_TOKENS: Final = 400
"""A recall shows a text of up to about two paragraphs whole, and a passage of a longer one."""
WHOLE_SHARE: Final = 0.1
"""A larger budget also keeps the texts whole that take at most this share of it."""
ENDING_CHARS: Final = 200
"""How much of the end of a long text follows its passage."""
MIN_SAVED_CHARS: Final = 20
_SPACE: Final = re.compile(r"\s+")
SIDES: Final = ("before", "after")
"""Fields of a hit that hold the texts of adjacent memories in its conversation or file."""
NEIGHBOURS: Final = "neighbours"
"""The field of a hit that describes the texts in `before` and `after`, in the same order."""
SHOWN_OF_NEIGHBOUR: Final = ("id", "side", "agent", "node", "who")
DETAILS: Final = ("pinned", "scope", "superseded_by", "metadata")
SHOWN: Final = (
    *(
        "id",
        "score",
        "relevance",
        "content",
        "claim",  # for a fact of the knowledge graph, its path there
        "agent",
        "node",  # of an agent on another node
        "user_id",
        "project",
        "type",
        "tags",
        "who",
        "importance",
        "pinned",
    ),
    *("created_at", "expires_at", "metadata", "sequence", "position", "scope", "superseded_by"),
    *("superseded_at", "source_type", "source_id", "version", "unconfirmed", "conflicts_with"),
    "outdated",
)
"""Memory fields included in results; the other HTTP fields are of little use to a model. `sequence`
names the conversation or file of a memory, and `scope` is a label of the agent's choice."""


def shown_fields(memory: Mapping[str, Any]) -> dict[str, Any]:
    return without_empty({name: memory[name] for name in SHOWN if name in memory})


class HitView:
    """Shows the hits of one question; of a long text, the passage that matches it."""

    def __init__(self, question: Question, tokens: int) -> None:
        words = searched_words(question.words)
        self._keywords = keywords_of(words, [1.0] * len(words))
        self._whole_tokens = min(tokens, max(WHOLE_TOKENS, round(WHOLE_SHARE * tokens)))

    def with_around(self, hit: Mapping[str, Any]) -> dict[str, Any]:
        """A hit with the texts `before` and `after` it."""
        shown = shown_fields(hit) | self._quoted(hit["content"])
        for each in hit.get("around", ()):
            quoted = self._quoted(each["content"])
            shown.setdefault(each["side"], []).append(quoted.pop("content"))
            about = without_empty({name: each.get(name) for name in SHOWN_OF_NEIGHBOUR})
            shown.setdefault(NEIGHBOURS, []).append(about | quoted)
        return shown

    def _quoted(self, text: str) -> dict[str, Any]:
        """The `content` for a text, and for a passage the fields that say so."""
        if shortened(text, self._whole_tokens) != text:
            passage = self._passage(text)
            if passage != text:
                return {"content": passage, "passage": True, "characters": len(text)}
        return {"content": text}

    def _passage(self, text: str) -> str:
        """What matches the question, and the end, since a conclusion seldom repeats its words."""
        start = _ending_start(text)
        body, ending = text[:start], text[start:].strip()
        if not ending or is_one_passage(body):
            return best_passage(text, self._keywords).text
        passage = best_passage(body, self._keywords).text
        space = "\n" if body.endswith("\n") or passage.endswith("```") else " "
        return f"{passage}{space}{ending}"


def _ending_start(text: str) -> int:
    """Where the last whole words within ENDING_CHARS begin, after any block of code."""
    start = max(len(text) - ENDING_CHARS, text.rfind("```"), 0)
    space = _SPACE.search(text, start)
    return space.end() if space else len(text)


def without_empty(fields: Mapping[str, Any]) -> dict[str, Any]:
    """The fields that are not None, False or empty; the number 0 stays."""
    return {
        name: value
        for name, value in fields.items()
        if value is not False and value not in (None, "", [], {})
    }


def fitting(memories: Iterable[dict[str, Any]], tokens: int) -> list[dict[str, Any]]:
    """The leading memories that fit the token budget; at least one.

    A text that exceeds the whole budget is truncated; `characters` gives its full length.
    """
    left = tokens * BYTES_PER_TOKEN
    kept: list[dict[str, Any]] = []
    for memory in memories:
        left -= len(json.dumps(memory, ensure_ascii=False).encode("utf-8", "replace"))
        if left < 0 and kept:
            break
        if left < 0:
            memory = {
                name: value for name, value in memory.items() if name not in (*SIDES, NEIGHBOURS)
            }
            text: str = memory["content"]
            cut = shortened(text, tokens)
            if len(cut) < len(text):
                memory = {"characters": len(text)} | memory | {"content": f"{cut}…"}
        kept.append(memory)
    return kept


def shortened(text: str, tokens: int) -> str:
    """The start of a text that fits the token budget."""
    room = tokens * BYTES_PER_TOKEN
    return text[:room].encode("utf-8", "replace")[:room].decode("utf-8", "ignore")


class Reader(NamedTuple):
    """The agent for which a text is written."""

    name: str
    zone: tzinfo | None
    whole_ids: Collection[str] = ()
    """The ids that have no short form for it, such as those of hits from other nodes."""

    def shown(self, memory_id: str) -> str:
        return memory_id if memory_id in self.whole_ids else short_id(memory_id)


def numbered(memories: Sequence[Mapping[str, Any]], reader: Reader) -> list[str]:
    """Memories as texts, after a line with the labels that all of them have."""
    labels = [_labels(memory, reader.name) for memory in memories]
    shared = _shared(labels)
    lines = [f"all: {', '.join(shared)}"] if shared else []
    for number, (memory, own) in enumerate(zip(memories, labels, strict=True), 1):
        rest = [one for one in own if one not in shared]
        has_version = _file(memory) is None  # a file's sections are edited in the file
        lines.append(f"{number}. {_as_text(memory, reader, rest, has_version=has_version)}")
    return lines


def _shared(labels: Sequence[Sequence[str]]) -> list[str]:
    """The labels that all memories have, if that saves enough to deserve a line."""
    shared = [one for one in labels[0] if all(one in others for others in labels)] if labels else []
    saved_chars = (len(labels) - 1) * len(", ".join(shared))
    return shared if saved_chars >= MIN_SAVED_CHARS else []


def in_detail(memory: Mapping[str, Any], reader: Reader) -> str:
    """One memory as text, with a line for the fields that lists leave out."""
    details = {name: memory[name] for name in DETAILS if name in memory}
    if "superseded_by" in details:
        details["superseded_by"] = reader.shown(details["superseded_by"])
    if memory["importance"] != MEMORY_FIELDS["importance"]["default"]:
        details["importance"] = memory["importance"]
    if "expires_at" in memory:
        details["expires"] = local_date(memory["expires_at"], reader.zone)
    text = _as_text(memory, reader, _labels(memory, reader.name), has_version=True)
    return f"{text}\n   {json.dumps(details, ensure_ascii=False)}" if details else text


def _file(memory: Mapping[str, Any]) -> str | None:
    return file_of(memory.get("sequence"), memory.get("source_id"))


def _labels(memory: Mapping[str, Any], reader: str) -> list[str]:
    """A memory's type, tags, author, and file or session."""
    file = _file(memory)
    is_plain_section = file is not None and memory["type"] == MEMORY_FIELDS["type"]["default"]
    labels = [] if is_plain_section else [memory["type"]]
    labels += [*memory.get("tags", ()), *authorship(memory, reader)]
    if file is not None:
        labels.append(file)
    elif "sequence" in memory:
        kind = "session" if memory.get("source_type") in (TURN, SUMMARY) else "sequence"
        labels.append(f"{kind} {memory['sequence']}")
    return labels


def _as_text(
    memory: Mapping[str, Any], reader: Reader, labels: Sequence[str], *, has_version: bool
) -> str:
    """A memory's content, then its date, labels, state, version and id."""
    facts = [local_date(memory["created_at"], reader.zone), *labels]
    if "claim" in memory:
        facts.insert(0, memory["claim"])
    if "superseded_at" in memory:
        facts.append(f"replaced on {local_date(memory['superseded_at'], reader.zone)}")
    for each in memory.get("outdated", ()):
        facts.append(f"{each['fact']} outdated since {each['since']}".lstrip())
    if "unconfirmed" in memory:
        facts.append("unconfirmed copy")
    if "conflicts_with" in memory:
        rivals = ", ".join(map(reader.shown, memory["conflicts_with"]))
        facts.append(f"conflicts with {rivals} until one memory replaces them all")
    if "characters" in memory:
        facts.append(_shortening(memory))
    is_own = memory.get("agent") == reader.name and "node" not in memory
    if has_version and is_own and "version" in memory:
        facts.append(f"version {memory['version']}")  # only its author can update it
    lines = [memory["content"], f"({', '.join(facts)}; id {reader.shown(memory['id'])})"]
    texts = [text for side in SIDES for text in memory.get(side, ())]
    for neighbour, text in zip(memory.get(NEIGHBOURS, ()), texts, strict=True):
        lines.append(_neighbour_text(neighbour, text, reader.name))
    return "\n   ".join(lines)


def authorship(memory: Mapping[str, Any], reader: str) -> list[str]:
    """The agent that stored a memory, unless it is the reader, and the speaker if that is another.

    Names are unique only within a node, so a namesake of the reader on another node is named.
    """
    agent = memory.get("agent", "an agent")
    speaker = memory.get("who")
    facts = []
    if "node" in memory:
        facts.append(f"from {agent} on {memory['node']}")
    elif agent != reader:
        facts.append(f"from {agent}")
    if speaker is not None and not (facts and speaker.casefold() == agent.casefold()):
        is_extracted = memory.get("source_type") == "ontology"
        facts.append(f"inferred from {speaker}" if is_extracted else f"said by {speaker}")
    return facts


def _shortening(memory: Mapping[str, Any]) -> str:
    how = "a passage" if "passage" in memory else "truncated"
    return f"{how} from {memory['characters']} characters; use get_memory for the full text"


def _neighbour_text(neighbour: Mapping[str, Any], text: str, reader: str) -> str:
    label = ", ".join([neighbour["side"], *authorship(neighbour, reader)])
    if "characters" in neighbour:
        return f"{label}: {text}\n   ({_shortening(neighbour)}; id {short_id(neighbour['id'])})"
    return f"{label}: {text}"
