"""Counts how much of what the hooks have injected was worth reading. No IO.

A quotation is traced to the latest earlier exchange that has its letters. An exchange without a
judgement counts as unrelated, so the share on the subject errs on the low side.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from ops.bench.coding_logs import Developer, Judgement, blocks_of, is_prompt, text_of
from ops.bench.coding_replay import Injected

RECENT_CONVERSATIONS: Final = 5
"""A start may quote these for being recent. What it quotes of older ones should last."""
MIN_TRACED_LETTERS: Final = 12
RATIOS: Final = {
    "characters": ("characters", "prompts"),
    "on_subject": ("on_subject", "quoted"),
    "silent": ("silent", "unrelated"),
    "useful": ("useful", "in_need"),
    "lasting": ("lasting", "old"),
    "start_characters": ("start_characters", "starts"),
}
"""Each figure as the quotient of two counts."""
_LABEL: Final = re.compile(r"^\s*-? ?(?:\w+: )+")


@dataclass
class _Exchange:
    """Its texts are reduced to their letters."""

    id: str
    conversation: str
    time: str
    of_user: str = ""
    of_assistant: str = ""


def count(developer: Developer, injected: Sequence[Injected]) -> Counter[str]:
    """The counts from which `figures` are computed; those of several developers can be added."""
    exchanges = sorted(_exchanges(developer), key=lambda each: each.time)
    by_id = {each.id: each for each in exchanges}
    began = {each.id: each.lines[0]["timestamp"] for each in developer.conversations}
    counts = Counter[str]()
    received = defaultdict[str, str](str)
    old_words: set[str] = set()
    for each in injected:
        received[each.conversation] += _letters(each.text)
        prompt = each.event.get("uuid", "")
        if each.is_start:
            counts.update(starts=1, start_characters=len(each.text))
            earlier = [x for x in exchanges if x.time < began[each.conversation]]
            old_words |= _old_words_in(each.text, earlier)
        elif prompt in developer.prompts:
            earlier = [x for x in exchanges if x.time < by_id[prompt].time]
            others = [x for x in earlier if x.conversation != each.conversation]
            judgement = developer.prompts[prompt]
            counts.update(_judged(each.text, judgement, others, received[each.conversation]))
        elif prompt and not developer.prompts:
            counts.update(prompts=1, characters=len(each.text))
    if developer.prompts:
        counts.update(old=len(old_words), lasting=len(old_words & developer.lasting.keys()))
    return counts


def figures(counts: Counter[str]) -> dict[str, float]:
    """The means and shares, without those for which there are no judgements."""
    return {name: counts[x] / counts[of] for name, (x, of) in RATIOS.items() if counts[of]}


def _judged(
    text: str, judgement: Judgement, earlier: Sequence[_Exchange], received: str
) -> dict[str, int]:
    """`received` has the letters of all that the conversation has been given so far."""
    related = {*judgement.useful, *judgement.related}
    quoted = _quoted(text, {each.id: each.of_user + each.of_assistant for each in earlier})
    return {
        "prompts": 1,
        "characters": len(text),
        "quoted": quoted.total(),
        "on_subject": sum(quoted[each] for each in related),
        "unrelated": not related,
        "silent": not (related or text),
        "in_need": bool(judgement.useful),
        "useful": any(_letters(each) in received for each in judgement.useful.values()),
    }


def _old_words_in(start: str, earlier: Sequence[_Exchange]) -> set[str]:
    """The exchanges before the recent conversations from which a start quotes the user."""
    latest_first = list(dict.fromkeys(each.conversation for each in reversed(earlier)))
    recent = latest_first[:RECENT_CONVERSATIONS]
    quoted = _quoted(start, {each.id: each.of_user for each in earlier})
    return {each.id for each in earlier if each.id in quoted and each.conversation not in recent}


def _quoted(context: str, sources: Mapping[str, str]) -> Counter[str]:
    """The characters that a context has from each source; the last source is the latest."""
    found = Counter[str]()
    for line in context.splitlines():
        for piece in _LABEL.sub("", line).split("…"):
            letters = _letters(piece)
            if len(letters) < MIN_TRACED_LETTERS:
                continue
            source = next((key for key in reversed([*sources]) if letters in sources[key]), None)
            if source is not None:
                found[source] += len(piece)
    return found


def _exchanges(developer: Developer) -> Iterator[_Exchange]:
    """A tool's result has what the user typed into a dialog, and a tool's call may have a plan."""
    for conversation in developer.conversations:
        exchange = _Exchange("", conversation.id, "")  # what precedes the first prompt
        for line in conversation.lines:
            if is_prompt(line):
                typed = _letters(text_of(line))
                exchange = _Exchange(line["uuid"], conversation.id, line["timestamp"], typed)
                yield exchange
            elif not line.get("isMeta"):
                for block in blocks_of(line):
                    if block["type"] == "tool_result":
                        exchange.of_user += _letters(str(block.get("content")))
                    elif block["type"] == "tool_use":
                        exchange.of_assistant += _letters(str(block["input"].get("plan", "")))
                exchange.of_assistant += _letters(text_of(line))


def _letters(text: str) -> str:
    return re.sub(r"\W+", "", text.lower())
