"""No adapter makes a lost user's words general. `--framework` chooses one of the `drivers`."""

from __future__ import annotations

import contextvars
import inspect
import threading
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module

import pytest
from drivers import Part

import mnemesh
from mnemesh import UserRequired
from mnemesh.client import conversations

SECRET = "I take insulin"
WAIT_S = 120


def test_a_run_without_a_user_is_refused_before_the_model_is_called(driver, team):
    part = Part(team.careful("researcher"), context="")
    with pytest.raises(UserRequired):
        driver.run(part, SECRET)
    assert part.prompts == []
    assert team.researcher.list().memories == ()


@pytest.mark.parametrize("stream", [False, True])
def test_the_refusal_of_a_helper_reaches_the_program_and_not_only_the_model(driver, team, stream):
    helper = Part(team.careful("colleague"), "Planned", context="")
    with pytest.raises(UserRequired):
        driver.run(Part(team.researcher, helper=helper), SECRET, stream=stream)
    assert "Planned" not in str(team.texts(team.colleague))


def test_an_outage_does_not_hide_the_refusal(driver, own_node):
    careful = own_node.client(require_user=True, connect_timeout_s=1)
    with own_node.stopped():
        if not driver.HOLDS_STATE:  # the process now knows of the outage, and skips its calls
            driver.run(Part(careful, user_id="ann"), SECRET)
        with pytest.raises(UserRequired):
            driver.run(Part(careful, context=""), SECRET)


def test_a_whole_run_for_nobody_on_purpose_is_stored(driver, team):
    helper = Part(team.careful("colleague"), "Planned")
    with mnemesh.without_user():
        driver.run(Part(team.careful("researcher"), "Agreed", helper=helper), "Plan the launch")
    general = str(team.texts(team.researcher))
    assert "Planned" in general
    assert "Agreed" in general


@pytest.mark.parametrize("requires_user", [False, True])
def test_a_run_that_outlives_its_block_is_stored_for_the_user(driver, team, requires_user):
    is_thinking, has_closed = threading.Event(), threading.Event()

    def think():
        is_thinking.set()
        assert has_closed.wait(WAIT_S)

    client = team.careful("researcher") if requires_user else team.researcher
    with ThreadPoolExecutor() as threads:
        with mnemesh.conversation("ticket-7", user_id="ann"):
            part = Part(client, "Mind your dose", on_prompt=think)
            running = threads.submit(contextvars.copy_context().run, driver.run, part, SECRET)
            assert is_thinking.wait(WAIT_S)
        has_closed.set()
        running.result()
    assert "Mind your dose" in str(team.texts(team.researcher, "ann"))
    assert team.researcher.list().memories == ()


def test_a_run_in_the_context_of_a_closed_block_is_refused(driver, team):
    with mnemesh.conversation("ticket-7", user_id="ann"):
        driver.run(Part(team.researcher), SECRET)
        left_over = contextvars.copy_context()
    for client in (team.researcher, team.careful("researcher")):
        visitor = Part(client, context="")
        with pytest.raises(UserRequired, match="outside the `conversation` block"):
            left_over.run(driver.run, visitor, "What do I take?")
        assert visitor.prompts == []


def remove_the_wrapper(client, driver_name):
    """As a library does that puts back the method which it has found before the first adapter."""
    driver = import_module(driver_name)
    kind, name = driver.RUN_METHOD
    original = inspect.getattr_static(kind, name)
    assert original.__module__.startswith(kind.__module__.partition(".")[0])
    assert "Wrapper" not in type(original).__name__, "the import has patched it"
    driver.run(Part(client, user_id="ann"), "Hello")
    assert inspect.getattr_static(kind, name) is not original
    setattr(kind, name, original)

    driver.run(Part(client, user_id="ann", helper=Part(client)), SECRET)
    conversations._has_had_user = False  # or a driver's block would be the reason for the refusal
    with pytest.raises(UserRequired, match="another library has removed our wrapper"):
        driver.run(Part(client), "This may be the rest of a run of hers")
    with mnemesh.without_user():
        driver.run(Part(client), "For everyone")


def test_an_import_patches_nothing_and_a_removed_wrapper_makes_nothing_general(driver, team):
    warnings = team.in_new_process(remove_the_wrapper, driver.__name__)
    assert "has run without our wrapper" in warnings
    assert SECRET in str(team.texts(team.researcher, "ann"))
    general = str(team.texts(team.researcher))
    assert ["For everyone" in general, SECRET in general, "hers" in general] == [True, False, False]
