"""Finds out which turns of a coding assistant's transcript a session has, or has had.

A turn is known by its text. The hook and the transcript give it slightly different times, so the
time only tells repeated texts apart. Hooks before 0.9 stored other texts than are read today: they
kept some wrappers of a prompt, and joined the messages of an answer. Such a turn is known by its
place, which is its *exchange*: a prompt, and all that follows until the next one.

    transcript          session                        result
    Why is it slow?     Why is it slow?                known by its text
    No index.           No index. I have added it.     known: the exchange has an answer
    I have added it.                                   known, for the same reason
    Forget the client.  (forgotten)                    lost
    The client is gone.                                lost: nothing is added to such an exchange
    Deploy it.                                         new
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from itertools import accumulate
from typing import Final, Literal, NamedTuple, TypeAlias

from storage.model import MemoryId

CODING_ASSISTANTS: Final = ("claude-code", "codex")
SLACK_MS: Final = 5_000
"""How far the hook's time of a turn may be from the transcript's; a hook runs for 3 s at most."""
Place: TypeAlias = MemoryId | Literal["new", "lost"]


class Spoken(NamedTuple):
    """A turn of a transcript."""

    digest: bytes
    said_ms: int | None
    is_answer: bool
    """Whether it is one of the model's messages, and not part of a dialog."""
    is_prompt: bool
    """Whether it begins an exchange."""


class Stored(NamedTuple):
    """A turn that the session has had. One that was removed has no id, and no known speaker."""

    digest: bytes | None
    said_ms: int | None
    id: MemoryId | None = None
    is_answer: bool = False


def match(
    given: Sequence[Spoken], stored: Sequence[Stored], withheld: Collection[int] = ()
) -> list[Place]:
    """For each given turn, the memory that has it, or else whether it may be stored.

    `stored` is in the order of time. `withheld` are given turns that were removed elsewhere.
    """
    exchanges = [*accumulate(int(each.is_prompt) for each in given)]
    partners = _by_text(given, stored)
    partners |= _prompts_by_time(given, stored, partners)
    lost = {exchanges[at] for at in withheld}
    lost |= {exchanges[at] for at, partner in partners.items() if stored[partner].id is None}
    answers: dict[int, Stored] = {}
    for exchange, unmatched in _places_of_unmatched(given, stored, partners, exchanges):
        if unmatched.id is None:
            lost.add(exchange)
        elif unmatched.is_answer:
            answers[exchange] = unmatched

    found: list[Place] = []
    for at, turn in enumerate(given):
        answer = answers.get(exchanges[at]) if turn.is_answer else None
        if at in partners:
            found.append(stored[partners[at]].id or "lost")
        elif exchanges[at] in lost:
            found.append("lost")
        elif answer is not None and answer.id is not None and not _is_after(turn, answer):
            found.append(answer.id)
        else:
            found.append("new")
    return found


def copied(given: Sequence[Spoken], other: Sequence[Stored], own: Sequence[Stored]) -> list[Stored]:
    """The turns of another session that a transcript has too, as that of a fork does.

    They have the same text at the same time. A single such message is no copy, since people type
    "commit" into several sessions at once; but if it was removed, it stays away in doubt. `own` are
    the turns that are accounted for already.
    """
    accounted = _by_text(given, own)
    partners = _by_text(given, other)
    found = []
    for at, turn in enumerate(given):
        if at in partners and at not in accounted:
            original = other[partners[at]]
            if _distance_ms(turn, original) <= SLACK_MS:
                found.append(original)
    is_single = len({each.said_ms for each in found}) == 1
    return [each for each in found if each.id is None] if is_single else found


def _by_text(given: Sequence[Spoken], stored: Sequence[Stored]) -> dict[int, int]:
    """Pairs of indexes with equal texts. One stored turn accounts for one given, the nearest."""
    holders: dict[bytes | None, list[int]] = defaultdict(list)
    for index, turn in enumerate(stored):
        holders[turn.digest].append(index)
    candidates = sorted(
        (_distance_ms(turn, stored[index]), at, index)
        for at, turn in enumerate(given)
        for index in holders.get(turn.digest, ())
    )
    partners: dict[int, int] = {}
    taken: set[int] = set()
    for _, at, index in candidates:
        if at not in partners and index not in taken:
            partners[at] = index
            taken.add(index)
    return partners


def _prompts_by_time(
    given: Sequence[Spoken], stored: Sequence[Stored], partners: dict[int, int]
) -> dict[int, int]:
    """Pairs for the prompts that were stored with another text, and for their further pieces."""
    taken = set(partners.values())
    free = [index for index, turn in enumerate(stored) if index not in taken and not turn.is_answer]
    by_moment: dict[int | None, int] = {}
    for at, turn in enumerate(given):
        if turn.is_prompt and at not in partners and free:
            distance, nearest = min((_distance_ms(turn, stored[index]), index) for index in free)
            if distance <= SLACK_MS:
                by_moment[turn.said_ms] = nearest
    return {
        at: by_moment[turn.said_ms]
        for at, turn in enumerate(given)
        if at not in partners and turn.said_ms in by_moment
    }


def _places_of_unmatched(
    given: Sequence[Spoken],
    stored: Sequence[Stored],
    partners: dict[int, int],
    exchanges: Sequence[int],
) -> list[tuple[int, Stored]]:
    """The stored turns that have no partner, each with its exchange.

    That is the exchange of the stored turn before it, unless another has clearly begun since.
    """
    exchange_of = {index: exchanges[at] for at, index in partners.items()}
    prompts = [(exchanges[at], turn) for at, turn in enumerate(given) if turn.is_prompt]
    places = []
    previous = 0
    for index, turn in enumerate(stored):
        if index in exchange_of:
            previous = exchange_of[index]
        else:
            begun = (exchange for exchange, prompt in prompts if _is_after(turn, prompt))
            places.append((max([previous, *begun]), turn))
    return places


def _distance_ms(one: Spoken, other: Stored) -> float:
    if one.said_ms is None or other.said_ms is None:
        return float("inf")
    return abs(one.said_ms - other.said_ms)


def _is_after(later: Spoken | Stored, earlier: Spoken | Stored) -> bool:
    if later.said_ms is None or earlier.said_ms is None:
        return False
    return later.said_ms > earlier.said_ms + SLACK_MS
