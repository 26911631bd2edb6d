"""Reads what was said in a transcript, for the hook and for imports alike.

Tool calls and their results are never stored; they are large, and often contain files and secrets.
Nor is narration, which is two thirds of what a model writes and is of no use to a later reader:

    Let me read the config.                                       before a call: dropped
    The pool has 5 connections, and the report holds them all.
    Let me raise the limit.                                       before a call: kept, as a finding
    Done.                                                         before a pause: kept
"""

from __future__ import annotations

import re

from mnemesh.assistants import claude_code, codex, forgetting
from mnemesh.assistants.speakers import cleaned
from mnemesh.assistants.steps import ASSISTANT, MESSAGE, PAUSE, PROMPT, QUEUED, Step
from mnemesh.scrub import Scrubber

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

FINDING_CHARS = 60
"""What a message before a call must say, apart from its lead-in, to count as a finding."""
LEAD_IN_CHARS = 80
"""A shorter sentence right before a call is taken for its lead-in, whatever its language."""
_LEAD_IN = (
    r"(?i)\b(?:let me|let['’]s|i(?:['’]ll| will|['’]m going to| (?:\w+ )?need to| should))\b"
    r"|^(?:now|next|first)\b|^#+ |^\*\*.*\*\*$|[:：]$"
)
"""A sentence that announces a step, or a heading."""
_SENTENCE_END = r"(?<=[.!?])\s+|(?<=[。！？])|\n"


class Said:
    """A turn of a transcript. `line` is the one that it comes from, and `place` the caller's."""

    __slots__ = ("kind", "line", "original", "place", "raw", "text", "who")

    def __init__(self, step: Step, line: dict[str, Any], place: Any, scrubber: Scrubber) -> None:
        self.kind = step.kind
        self.who = step.who
        self.text = cleaned(step.text, scrubber, is_reply=step.who == ASSISTANT)
        self.original = (
            self.text if step.original == step.text else cleaned(step.original, scrubber)
        )
        self.raw = step.original.strip()
        """With all that is removed today, some of which an earlier release has kept."""
        self.line = {name: line.get(name) for name in ("timestamp", "uuid")}
        self.place = place


class Exchange:
    """A prompt, and all that follows until the next one."""

    def __init__(self, prompt: str = "") -> None:
        self.prompt = prompt
        self.turns: list[Said] = []
        self.forgets = False
        """Whether the assistant has forgotten memories, which these turns are likely to name."""
        self.may_forget = False
        """Whether anything after the prompt hints at that. It takes the node's word to be sure."""
        self.is_copy = False
        """Whether a fork has taken it over from another conversation."""

    @property
    def was_asked_to_forget(self) -> bool:
        return forgetting.speaks_of_forgetting(self.prompt)

    def is_confirmed_by(self, later: Exchange) -> bool:
        """Whether it ends with a question such as "Shall I delete it?", which `later` answers."""
        if not self.turns or self.turns[-1].who != ASSISTANT:
            return False
        asked = self.was_asked_to_forget
        awaits = forgetting.asks_for_consent(self.turns[-1].text, was_asked_to_forget=asked)
        return awaits and forgetting.is_consent(later.prompt, was_asked_to_forget=asked)


class Reader:
    """Collects the exchanges of the lines that it is given."""

    def __init__(self, harness: str, scrubber: Scrubber | None = None) -> None:
        self._scrubber = scrubber or Scrubber()
        self._lines = codex.Lines() if harness == "codex" else claude_code.Lines()
        self.exchanges = [Exchange()]
        self._is_past_copies = False
        self._last_message: Said | None = None
        """The last turn, if it is the model's and the next step decides whether it stays."""

    def read(self, line: dict[str, Any], place: Any = None) -> list[Step]:
        """Take the next line, and return its steps."""
        steps = self._lines.steps(line)
        for step in steps:
            self._take(step, line, place)
        self._is_past_copies = self._is_past_copies or claude_code.is_own(line)
        if not self._is_past_copies and claude_code.is_copy(line):
            for exchange in self.exchanges:
                exchange.is_copy = True
        return steps

    def _take(self, step: Step, line: dict[str, Any], place: Any) -> None:
        exchange = self.exchanges[-1]
        if step.kind == MESSAGE and not step.text.strip():
            return
        is_final = step.kind in (PROMPT, PAUSE)
        if self._last_message and not (is_final or is_finding(self._last_message.text)):
            exchange.turns.pop()
        self._last_message = None
        # A request to forget that is typed meanwhile must not take the running task with it.
        is_new_request = step.kind == QUEUED and forgetting.speaks_of_forgetting(step.text)
        if step.kind == PROMPT or (is_new_request and not exchange.was_asked_to_forget):
            exchange = Exchange(step.text)
            self.exchanges.append(exchange)
        elif step.kind != PAUSE:
            exchange.forgets = exchange.forgets or forgetting.forgets(step)
            exchange.may_forget = exchange.may_forget or forgetting.hints_at_forgetting(step)
        if step.is_spoken and (said := Said(step, line, place, self._scrubber)).text:
            exchange.turns.append(said)
            self._last_message = said if step.kind == MESSAGE else None

    def to_store(self) -> list[Exchange]:
        """The exchanges without a fork's copies, and without the requests to forget."""
        kept: list[Exchange] = []
        next_request: Exchange | None = None
        for exchange in reversed(self.exchanges):
            is_confirmed = next_request is not None and exchange.is_confirmed_by(next_request)
            is_request = exchange.forgets or is_confirmed
            next_request = exchange if is_request else None
            if not (is_request or exchange.is_copy):
                kept.append(exchange)
        return kept[::-1]


def is_finding(message: str) -> bool:
    """Whether a message before a tool call says more than what the model will do next."""
    sentences = [each.strip() for each in re.split(_SENTENCE_END, message) if each.strip()]
    if sentences and len(sentences[-1]) < LEAD_IN_CHARS:
        del sentences[-1]
    return sum(len(each) for each in sentences if not re.search(_LEAD_IN, each)) >= FINDING_CHARS
