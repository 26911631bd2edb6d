"""Fixtures for every test: the session's asyncio thread and PostgreSQL, and databases made from it.

They cost nothing to a test that does not ask for them. The root of the repository goes on the
path, so that tests run against the sources without an installation. No example of a property
has a time limit: a busy machine must not turn a test red.
"""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Generator
from contextlib import suppress
from importlib import import_module
from pathlib import Path

import pytest
from hypothesis import settings

ROOT = str(Path(__file__).resolve().parent.parent)
if ROOT not in sys.path:
    sys.path.insert(0, ROOT)

os.environ["ORT_DISABLE_TELEMETRY"] = "1"  # for tests that import onnxruntime themselves
gc.set_threshold(20_000, 20)  # mypy, hypothesis and imports allocate much that stays

# The same examples in every run, so that a failure follows from a change; see CONTRIBUTING.md.
settings.register_profile("mnemesh", deadline=None, derandomize=True, max_examples=40)
settings.register_profile("explore", deadline=None, max_examples=400)
settings.load_profile("mnemesh")

# pytest shows the values in a failed assertion of a helper only if its module is registered. The
# histories are left out, because tests compare their messages with the names of invariants.
for helper in Path(ROOT, "tests", "support").glob("*.py"):
    if not helper.stem.endswith("_histories"):
        pytest.register_assert_rewrite(f"tests.support.{helper.stem}")

pytest_plugins = [
    "tests.support.asyncio_thread",
    "tests.support.postgres",
    "tests.support.memory",
    "tests.support.skipped_fixtures",
    "tests.support.tiers",
]
collect_ignore = ["frameworks", "install", "network", "processors", "unit/ops/test_promises.py"]
"""These run only when named. The folders need root or an index; `ops/dev check` runs the file."""


def pytest_configure() -> None:
    import_module("tests.support.jitter").install()


def pytest_report_header() -> str | None:
    return import_module("tests.support.jitter").settings()


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Keep the collected tests out of each garbage collection; they live until the end."""
    gc.disable()
    try:
        worker = getattr(session.config, "workerinput", None)
        if worker is not None and not session.config.option.file_or_dir:
            number = int(worker["workerid"].removeprefix("gw"))
            import_share(session.config, number, worker["workercount"])
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def import_share(config: pytest.Config, worker: int, workers: int) -> None:
    """Compile a share of the test modules; in a new clone, each worker would compile them all."""
    found = Path(ROOT, "tests").rglob("test_*.py")
    left_out = {Path(ROOT, "tests", name) for name in collect_ignore}
    files = sorted(each for each in found if left_out.isdisjoint((each, *each.parents)))
    if not config.getoption("all"):
        is_wholly_slow = import_module("tests.support.tiers").is_wholly_slow
        files = [each for each in files if not is_wholly_slow(each)]
    for file in files[worker::workers]:
        with suppress(Exception, pytest.skip.Exception):  # the collection reports it
            import_module(".".join(file.relative_to(ROOT).with_suffix("").parts))


@pytest.fixture(autouse=True)
def _own_surroundings(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Hooks see neither the developer's state folder nor an assistant that runs the tests."""
    state = tmp_path_factory.getbasetemp() / f"state-{os.urandom(8).hex()}"
    os.environ["XDG_STATE_HOME"] = str(state)
    for name in ("CLAUDE_CODE_ENTRYPOINT", "CLAUDE_CODE_SESSION_ATTENDED", "CLAUDE_PROJECT_DIR"):
        os.environ.pop(name, None)


@pytest.fixture(autouse=True)
def _process_without_users() -> None:
    """Each test is a new program, although an earlier one has opened a user's block."""
    if module := sys.modules.get("mnemesh.client.conversations"):
        module.reset_user_guard()
