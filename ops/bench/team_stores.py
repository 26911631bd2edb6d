"""Larger stores that are made from a team's runs, to time its contexts."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from ops.bench.team_runs import Message, Run, Team

LONG_KEY: Final = "longrun"
"""The key of the long run, and a word that only its texts have."""
_STRETCH: Final = re.compile(r"\S+(?:[ \t]+\S+){0,24}")
"""Up to 25 words of one line, which is less than half a passage."""


def copies(runs: Sequence[Run], count: int) -> list[Run]:
    """The runs `count` times: as they are, and then under other keys and with other texts."""
    return [*runs] + [
        Run(f"{run.id}-{number}", tuple(_marked(each, f"v{number}") for each in run.messages))
        for number in range(1, count)
        for run in runs
    ]


def long_run(team: Team, turns: int) -> Run:
    """One run that goes through all messages again and again, with other texts in each lap."""
    messages = team.messages()
    places = (divmod(number, len(messages)) for number in range(turns))
    return Run(LONG_KEY, tuple(_marked(messages[at], f"{LONG_KEY} {lap}") for lap, at in places))


def _marked(message: Message, mark: str) -> Message:
    """The message with a mark in each line and passage, so that a cache of those misses too."""
    return replace(message, text=_STRETCH.sub(rf"\g<0> {mark}", message.text))
