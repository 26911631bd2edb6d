"""Refuses tests whose fixtures would silently not run.

pytest-trio runs an async fixture, and any fixture that depends on one, only if the arguments of the
test lead to it. `usefixtures` and `autouse` do not count.
"""

from __future__ import annotations

import inspect

import pytest


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Fail the collection of such a test."""
    info = metafunc.definition._fixtureinfo
    fixtures = {name: found[-1] for name, found in info.name2fixturedefs.items()}

    def with_dependencies(*names: str) -> set[str]:
        found, due = set(), {*names}
        while due := (due & fixtures.keys()) - found:
            found |= due
            due = {each for name in due for each in fixtures[name].argnames}
        return found

    for name in sorted(fixtures.keys() - with_dependencies(*info.argnames)):
        if any(is_async(fixtures[each].func) for each in with_dependencies(name)):
            test = metafunc.definition.nodeid
            pytest.fail(f"{test} must take the fixture {name} as an argument", pytrace=False)


def is_async(function) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
