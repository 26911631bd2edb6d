"""Imports the programs that benchmarks compare with; requirements.txt lists them."""

from __future__ import annotations

import importlib
from typing import Any


class BaselineMissing(Exception):
    """A program to compare with is missing; the text has the reason."""


def import_baseline(module: str, package: str) -> Any:
    """A module of a package. Raises BaselineMissing."""
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        raise BaselineMissing(f"the package {package} is not installed ({error})") from error
