"""A patch is applied once, says what a framework lacks, and outlasts whoever removes it."""

from __future__ import annotations

import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
from types import ModuleType
from unittest import mock

import pytest
import wrapt

import mnemesh
from mnemesh.adapters import patches as module
from mnemesh.adapters.acting import user_for
from mnemesh.adapters.patches import Patch, Patches


@pytest.fixture
def runner(monkeypatch):
    """The class of a framework, in a process in which nothing is patched yet."""

    class Runner:
        def run(self):
            return "run"

    Runner.run.__module__ = "framework"
    framework = ModuleType("framework")
    framework.Runner = Runner
    monkeypatch.setitem(sys.modules, "framework", framework)
    monkeypatch.setattr(module, "_applied", ())
    return Runner


def wrapper(method, runner, args, kwargs):
    return f"our {method(*args, **kwargs)}"


def patches_of(target="framework:Runner.run", **options):
    return Patches("wrapt", [Patch(target, wrapper, **options)])  # any installed package would do


def store_for_nobody():
    return user_for("store", None, is_required=False).user_id


def test_threads_that_create_adapters_at_once_all_find_one_wrapper(runner):
    patches = patches_of()
    start = threading.Barrier(8)

    def create_and_run(_):
        start.wait(60)
        patches.apply()
        return runner().run()

    assert runner().run() == "run"
    with ThreadPoolExecutor(8) as threads:
        assert {*threads.map(create_and_run, range(8))} == {"our run"}


@pytest.mark.parametrize("target", ["framework:Runner.go", "framework:Gone.run", "gone:Runner.run"])
def test_a_missing_name_is_warned_of_once_and_no_user_is_lost(runner, caplog, target):
    patches = patches_of(target)
    patches.apply()
    assert store_for_nobody() is None  # no run has had a user to lose
    patches.apply(has_users=True)
    (warning,) = [each for each in caplog.messages if target in each]
    assert f"wrapt {version('wrapt')} has no {target}, so a run cannot pass its user on" in warning
    with pytest.raises(mnemesh.UserRequired, match=target):
        store_for_nobody()
    with mnemesh.without_user():
        assert store_for_nobody() is None
    with mnemesh.conversation(user_id="ann"):
        assert store_for_nobody() == "ann"


def test_an_optional_class_may_be_missing_but_not_its_method(runner, caplog):
    patches_of("framework:Gone.run", is_optional=True).apply(has_users=True)
    assert caplog.messages == []
    patches_of("framework:Runner.go", is_optional=True).apply()
    assert "has no framework:Runner.go" in caplog.text


@pytest.mark.parametrize("has_users", [False, True])
def test_a_removed_wrapper_returns_with_the_next_call_of_an_adapter(runner, has_users):
    original = runner.run
    patches_of().apply(has_users=has_users)
    runner.run = original
    assert user_for("read", None, is_required=False).user_id is None
    assert runner().run() == "our run"
    assert (module.cause_of_lost_users() is not None) is has_users


def test_a_later_tracer_and_a_mock_come_and_go_without_harm(runner):
    patches_of().apply(has_users=True)
    found = runner.run
    wrapt.wrap_function_wrapper(runner, "run", lambda method, *_: f"traced {method()}")
    assert (store_for_nobody(), runner().run()) == (None, "traced our run")
    runner.run = found
    assert (store_for_nobody(), runner().run()) == (None, "our run")
    with mock.patch.object(runner, "run", autospec=True, return_value="mock"):
        assert store_for_nobody() is None
    assert (store_for_nobody(), runner().run()) == (None, "our run")
