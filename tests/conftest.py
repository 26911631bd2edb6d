"""Fixtures for every test: the session's asyncio thread and PostgreSQL, and databases made from it.

They cost nothing to a test that does not ask for them. The root of the repository goes on the
path, so that tests run against the sources without an installation. No example of a property
has a time limit: a busy machine must not turn a test red.
"""

from __future__ import annotations

import gc
import sys
from contextlib import suppress
from importlib import import_module
from pathlib import Path

import pytest
from hypothesis import settings

ROOT = str(Path(__file__).resolve().parent.parent)
if ROOT not in sys.path:
    sys.path.insert(0, ROOT)

gc.set_threshold(20_000, 20)  # mypy, hypothesis and imports allocate much that stays

# The same examples in every run, so that a failure follows from a change; see CONTRIBUTING.md.
settings.register_profile("mnemesh", deadline=None, derandomize=True, max_examples=40)
settings.register_profile("explore", deadline=None, max_examples=400)
settings.load_profile("mnemesh")

pytest_plugins = [
    "tests.support.asyncio_thread",
    "tests.support.postgres",
    "tests.support.memory",
    "tests.support.kernels",
]
collect_ignore = ["network"]  # they need root, and run only when named


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session: pytest.Session) -> None:
    """Share the compilation of the test modules between the workers.

    In a new clone, each worker would otherwise compile all modules at the same time as the others.
    """
    gc.disable()
    worker = getattr(session.config, "workerinput", None)
    if worker is None or session.config.option.file_or_dir:
        return
    found = Path(ROOT, "tests").rglob("test_*.py")
    files = sorted(each for each in found if each.parent.name not in collect_ignore)
    for file in files[int(worker["workerid"].removeprefix("gw")) :: worker["workercount"]]:
        with suppress(Exception, pytest.skip.Exception):  # the collection reports it
            import_module(".".join(file.relative_to(ROOT).with_suffix("").parts))


def pytest_collection_finish() -> None:
    """Keep the collected tests out of each garbage collection; they live until the end."""
    gc.freeze()
    gc.enable()
