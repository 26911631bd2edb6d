"""The graph of an agent stays on its old home, and follows the deletions of the new one."""

from __future__ import annotations

from functools import partial

import pytest

from node.memory.forget import soft_delete
from storage.model import Visibility
from tests.postgres.erasure.test_selected_names import tables_with
from tests.postgres.gossip.test_moved_agents import ROSES, adopted, has_none, moved
from tests.postgres.test_forgotten_names import derive_facts
from tests.postgres.test_remember_facts import TEXT
from tests.support.mesh import Town, until

NAMES = "alice|harbour|she moved|orbit"


@pytest.mark.parametrize("end", ["forget", "delete", "private", "revoke"])
async def test_a_text_that_leaves_the_old_home_takes_its_part_of_the_graph(
    town: Town, end: str
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    writer = await a.agent("writer", ROSES, await town.join("p", a, b))
    await a.linked(b)
    visibility = Visibility.PRIVATE if end == "private" else Visibility.GLOBAL
    text = await a.remember(writer, TEXT, visibility=visibility)
    await derive_facts(a, writer, text)
    await adopted(b, await moved(a, writer, b))

    async def has_moved() -> bool:
        return a.local.keys.left_agent(writer.id) is None

    await until(has_moved, "a knows the new home")
    if end == "forget":
        await b.forget(writer, text.id)
    elif end == "delete":
        await soft_delete(b.context, writer, [text.id])
    elif end == "revoke":
        await a.projects.revoke("p", b.id.hex())
    await until(partial(has_none, a, text), "a deletes the text")
    assert await tables_with(a, NAMES) == []
    # The claim is a memory of the new home, which decides on it.
    assert ("memories" in await tables_with(a, "lives in bergen")) == (end != "revoke")
