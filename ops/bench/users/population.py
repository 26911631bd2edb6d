"""Users with skewed numbers of memories, and which real texts are theirs."""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

import numpy as np

MEAN: Final = 10  # memories per user
LARGEST: Final = 5_000
ERASED_SIZE: Final = 100
"""Memories of each user that is erased; together these users have a tenth of all."""
SKEW: Final = 1.3
"""Sigma of the log-normal sizes: the median user has 4 memories, one in a hundred over 75."""


class User(NamedTuple):
    id: str
    first: int  # index of their first text; the others follow it
    size: int

    def texts(self, corpus: Sequence[str]) -> list[str]:
        """Distinct texts. Users share texts when the corpus is smaller than the node."""
        return [corpus[(self.first + n) % len(corpus)] for n in range(self.size)]


@dataclass(frozen=True, slots=True)
class Population:
    users: list[User]
    erased: list[User]
    asking: list[User]
    """Up to 100 users, drawn by their number of memories, as traffic would be."""

    @classmethod
    def of(cls, memories: int, corpus_size: int) -> Self:
        """`memories / 10` users with exactly `memories` memories."""
        rng = np.random.default_rng(1)
        n_erased = max(1, memories // ERASED_SIZE // 10)
        n_others, left = memories // MEAN - n_erased, memories - n_erased * ERASED_SIZE
        largest = min(LARGEST, corpus_size)
        shares = rng.lognormal(0, SKEW, n_others)
        shares = np.minimum(shares, shares.sum() * largest / left / 2)
        others = 1 + rng.multinomial(left - n_others, shares / shares.sum())
        sizes = [*[ERASED_SIZE] * n_erased, *others.tolist()]
        firsts = np.cumsum([0, *sizes]).tolist()
        users = [User(f"user-{n}@example.org", firsts[n], size) for n, size in enumerate(sizes)]
        drawn = rng.choice(n_others, min(100, n_others), replace=False, p=others / others.sum())
        return cls(users, users[:n_erased], [users[n_erased + n] for n in drawn])


def questions(users: Sequence[User], corpus: Sequence[str], n: int) -> list[tuple[User, str]]:
    """Queries for the users in turn: the start of one of their texts, without every third word."""
    rng, made = random.Random(1), []
    for number in range(n):
        user = users[number % len(users)]
        words = rng.choice(user.texts(corpus)).split()[:15]
        made.append((user, " ".join(word for at, word in enumerate(words) if at % 3 != 2)))
    return made
