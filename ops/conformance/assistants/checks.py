"""Comparisons of what is stored with what should be. Each returns its faults, as sentences."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from ops.conformance.assistants.expected import Expected, Said
from ops.conformance.assistants.memory import Turn

TAG: Final = re.compile(r"</?[a-z][a-z_-]+>")
"""The programs wrap their own texts in tags, and nobody in the scenario writes one."""


def not_stored_once(expected: Expected, turns: Sequence[Turn], *speakers: str) -> list[str]:
    faults = []
    for said in (each for each in expected.said if each.speaker in speakers):
        holders = [turn for turn in turns for _ in range(turn.text.count(said.text))]
        if len(holders) != 1:
            faults.append(f"{said.text!r} is stored {len(holders)} times")
        elif not _is_faithful(holders[0], said):
            faults.append(f"{said.text!r} of the {said.speaker} is stored as {holders[0]}")
    return faults


def unwanted_turns(expected: Expected, turns: Sequence[Turn]) -> list[str]:
    known = [said.text for said in expected.said] + expected.tolerated
    faults = []
    for turn in turns:
        unwanted = [text for text in expected.unwanted if text in turn.text]
        unwanted += TAG.findall(turn.text)
        if unwanted:
            faults.append(f"{unwanted[0]!r} is in {turn}")
        elif not any(text in turn.text for text in known):
            faults.append(f"nothing accounts for {turn}")
    return faults


def mentions(text: str, words: Iterable[str]) -> list[str]:
    """The different lines that have one of the words."""
    lines = dict.fromkeys(text.splitlines())
    return [f"found {line!r}" for line in lines if any(word in line for word in words)]


def changed_turns(before: Sequence[Turn], after: Sequence[Turn]) -> list[str]:
    """Turns count as the same only under the same id."""
    lost = [f"lost {turn}" for turn in before if turn not in after]
    return lost + [f"added {turn}" for turn in after if turn not in before]


def different_texts(
    by_hooks: Sequence[Turn], by_import: Sequence[Turn], forgotten: Sequence[Turn]
) -> list[str]:
    """An import cannot know which turns were forgotten by their ids, so it may have them."""
    hooked = Counter(map(str, by_hooks))
    imported = Counter(map(str, by_import))
    missing = hooked - imported
    extra = imported - hooked - Counter(map(str, forgotten))
    faults = [f"only the hooks stored {turn}" for turn in missing.elements()]
    return faults + [f"only the import stored {turn}" for turn in extra.elements()]


def _is_faithful(turn: Turn, said: Said) -> bool:
    has_extra_text = said.is_whole and turn.text != said.text
    return turn.speaker == said.speaker and not has_extra_text
