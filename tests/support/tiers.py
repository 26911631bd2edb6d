"""The two tiers of tests, and the programs that the README does not list as prerequisites.

A test is slow if it has that marker, starts node processes or needs such a program. Slow tests run
with `--all`, with `--lf`, or when their file or folder is named. Those that `.ci/long-tests` lists
also get the marker `long`, by which `.ci/run` and `.ci/long` divide the slow tests between them.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
E2E = TESTS / "e2e"
UNPACKED = TESTS.parent / ".venv-promtool"
"""Where `ops/dev promtool` puts that program."""
LONG_TESTS = TESTS.parent / ".ci" / "long-tests"
SLOW_MODULE = re.compile(r"^pytestmark = .*\bpytest\.mark\.(slow|e2e)\b", re.MULTILINE)
HINTS = {
    "chromium": "install the package chromium, or set CHROMIUM",
    "npm": "install the packages nodejs and npm",
    "promtool": "run `ops/dev promtool --version`, which downloads it",
    "systemd-analyze": "install the package systemd",
}


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("mnemesh")
    group.addoption("--all", action="store_true", help="also run the slow tests")
    group.addoption(
        "--require-programs",
        action="store_true",
        help="fail a test whose optional program is missing, instead of skipping it",
    )


def runs_slow_tests(config: pytest.Config) -> bool:
    is_named = config.args_source == pytest.Config.ArgsSource.ARGS
    return is_named or config.getoption("all") or config.getoption("lf", False)


def is_wholly_slow(path: Path) -> bool:
    """The default tier does not import these modules, and so needs none of their packages."""
    if path.is_relative_to(E2E):
        return True
    return path.match("test_*.py") and bool(SLOW_MODULE.search(path.read_text("utf-8")))


def long_patterns() -> list[str]:
    """The patterns for the ids of the slow tests that only `.ci/long` runs."""
    lines = LONG_TESTS.read_text("utf-8").splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    return True if not runs_slow_tests(config) and is_wholly_slow(collection_path) else None


@pytest.hookimpl(tryfirst=True)  # before `-m` reads the markers
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    patterns = long_patterns()
    for item in items:
        fixtures = getattr(item, "fixturenames", ())
        if item.path.is_relative_to(E2E):
            item.add_marker("e2e")
        if item.get_closest_marker("e2e") or "optional_program" in fixtures:
            item.add_marker("slow")
        is_slow = item.get_closest_marker("slow")
        if is_slow and any(fnmatchcase(item.nodeid, each) for each in patterns):
            item.add_marker("long")
        if item.path.is_relative_to(TESTS / "postgres") or "postgres_server" in fixtures:
            item.add_marker("postgres")
    if not runs_slow_tests(config):
        config.hook.pytest_deselected(items=[i for i in items if i.get_closest_marker("slow")])
        items[:] = [each for each in items if not each.get_closest_marker("slow")]


@pytest.fixture(scope="session")
def optional_program(pytestconfig: pytest.Config) -> Callable[[str], str]:
    """Returns the path of a program. Without that program, it ends the test and says what to do.

    An async test calls it in a fixture, since an exception group would hide that message.
    """

    def find(name: str) -> str:
        hint = HINTS[name]
        wanted = (name == "chromium" and os.environ.get("CHROMIUM")) or name
        if found := shutil.which(wanted) or shutil.which(UNPACKED / name):
            return os.fspath(found)
        if pytestconfig.getoption("require_programs"):
            pytest.fail(f"{name} is missing: {hint}", pytrace=False)
        pytest.skip(f"{name} is missing: {hint}")

    return find


@pytest.fixture(scope="session")
def with_chromium(optional_program: Callable[[str], str]) -> None:
    """For tests that open `ops.tooling.browser`."""
    optional_program("chromium")
