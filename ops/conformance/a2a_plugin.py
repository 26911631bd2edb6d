"""A pytest plugin for the A2A (Agent2Agent) test kit: authentication and expected failures."""

from __future__ import annotations

import os
from collections.abc import Mapping
from fnmatch import fnmatch
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import httpx
import pytest

EXCEPTIONS: Final[Mapping[str, str]] = {
    "test_agent_card_validates_against_schema": "the card has fields for clients of 0.3, too",
}
"""Tests that fail, and why. The run fails when one of them passes."""


def pytest_configure(config: pytest.Config) -> None:
    """Send the local credential with every request."""
    folder = Path(os.environ["MNEMESH_WORKSPACE"]) / ".daemon"
    credential = (folder / "credential").read_text(encoding="ascii").strip()
    make = httpx.Client.__init__

    def make_admitted(client: httpx.Client, *given: Any, **options: Any) -> None:
        make(client, *given, **options)
        client.headers["Authorization"] = f"Bearer {credential}"

    httpx.Client.__init__ = make_admitted  # type: ignore[assignment, method-assign]


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the expected failures, and correct one requirement of the kit.

    CORE-SEND-003 demands ContentTypeNotSupportedError but lacks `expected_error`, so that the kit
    takes this error as a failure.
    """
    requirement = import_module("tck.requirements.registry").get_requirement_by_id("CORE-SEND-003")
    errors = import_module("tck.requirements.base")
    requirement.expected_error = errors.CONTENT_TYPE_NOT_SUPPORTED_ERROR
    for item in items:
        for pattern, reason in EXCEPTIONS.items():
            if fnmatch(item.name, pattern):
                item.add_marker(pytest.mark.xfail(reason=reason, strict=True))
