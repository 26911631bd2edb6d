"""The seeds of generated histories: the same in every run, unless `SEED` names others."""

from __future__ import annotations

import os
from collections.abc import Iterable

import pytest


def each_seed(usual: Iterable[int]) -> pytest.MarkDecorator:
    """Runs a test with each `seed`; `-k seed` selects such tests."""
    return pytest.mark.parametrize("seed", seeds(usual), ids="seed{}".format)


def seeds(usual: Iterable[int]) -> list[int]:
    """`SEED=7` replaces the usual seeds with one, and `SEED=0-99` with a hundred."""
    if not (given := os.environ.get("SEED")):
        return list(usual)
    first, _, last = given.partition("-")
    return list(range(int(first), int(last or first) + 1))
