"""What `@operation` takes from a handler, and the declarations that it refuses."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from node.access.authority import OPEN
from node.api import table
from node.api.inputs import Nothing
from node.api.operation import Call, operation
from node.api.results import Count
from node.memory.operations import reads


@operation(OPEN)
async def list_(call: Call, given: Nothing) -> Count:
    """Count nothing."""
    return Count(0)


def test_an_operation_is_described_by_its_handler() -> None:
    assert (list_.name, list_.summary) == ("list", "Count nothing")
    assert (list_.input_type, list_.result_type) == (Nothing, Count)


async def unannotated(call: Call, given): ...
async def no_input(call: Call): ...
async def not_an_input(call: Call, given: Count): ...


@pytest.mark.parametrize("handler", [unannotated, no_input, not_an_input])
def test_a_handler_must_name_its_input_class(handler, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(globals(), handler.__name__)  # as when a decorator runs
    with pytest.raises(TypeError, match=f"operation {handler.__name__}: .* subclass of Input"):
        operation(OPEN)(handler)


def test_a_handler_cannot_hide_another_name_of_its_module() -> None:
    with pytest.raises(TypeError, match=r"operation list_: .* already has that name"):

        @operation(OPEN)
        async def list_(call: Call, given: Nothing) -> None: ...


@pytest.fixture
def fresh_table() -> Iterator[None]:
    table._by_name.cache_clear()
    yield
    table._by_name.cache_clear()


@pytest.mark.usefixtures("fresh_table")
def test_two_modules_cannot_declare_the_same_name(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reads, "second", list_, raising=False)
    with pytest.raises(TypeError, match="two operations are named list"):
        table.OPERATIONS["list"]
