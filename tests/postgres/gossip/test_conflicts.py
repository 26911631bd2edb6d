"""Two members correct the same memory while they cannot reach each other."""

from __future__ import annotations

import pytest

from node.access.authority import Credential
from node.access.tokens import Permission
from node.api.inputs import parse
from node.api.operation import Call
from node.contexts.operations.context import ContextInput, context
from node.search.operations.recall import RecallInput, recall
from tests.support.ageing import SHIPS
from tests.support.mesh import until

pytestmark = pytest.mark.slow

ONE, TWO, NONE, THREE = (f"pull requests need {n} approvals" for n in ("1", "2", "no", "3"))
ADMIN = Credential("admin", "admin", frozenset(Permission), "all")


async def run(member, operation, kind, **fields):
    services = member.node.services
    given = parse(kind, {"query": "pull requests approvals", "agent_id": repr(member), **fields})
    return await operation.handler(Call(services, services.authority, ADMIN, operation), given)


async def shows(member, expected, **options):
    """Wait until its hits and its context have these texts, each with its number of rivals."""
    options = {"reach": "local"} | options  # else a peer could answer before the copy has arrived

    async def is_shown():
        hits = (await run(member, recall, RecallInput, **options)).hits
        return {hit.memory.content: len(hit.conflicts_with) for hit in hits} == expected

    await until(is_shown, f"{member} shows {expected}", 20)
    found = await run(member, context, ContextInput, **options)
    assert {each.content: len(each.conflicts_with or ()) for each in found.parts} == expected
    assert found.text.count("[conflicts with") == sum(map(bool, expected.values()))


async def corrected_apart(aged, by_ann, by_bob, **options):
    ann, bob = await aged.join("ann"), await aged.join("bob")
    old = await ann.write(ONE, **options)
    await bob.holds(ONE)
    await aged.stop(bob)
    first = await ann.write(by_ann, replaces=(old,))
    await aged.stop(ann)
    await aged.start(bob)
    second = await bob.write(by_bob, replaces=(old,))
    await aged.start(ann)
    return ann, bob, first, second


@pytest.mark.parametrize("options", [{}, {"type": "constraint", "pinned": True}])
async def test_a_conflict_is_marked_everywhere_until_a_correction_replaces_both(aged, options):
    ann, bob, two, none = await corrected_apart(aged, TWO, NONE, **options)
    for each in (ann, bob):
        await shows(each, {TWO: 1, NONE: 1})
    without_copies = await aged.join("eve", SHIPS, keep_all=0)
    await shows(without_copies, {TWO: 1, NONE: 1}, reach="mesh")

    three = await ann.write(THREE, replaces=(two,))
    await shows(bob, {THREE: 1, NONE: 1})

    await bob.write(TWO, replaces=(three, none))
    for each in (ann, bob):
        await shows(each, {TWO: 0})


async def test_a_conflict_ends_when_one_side_is_forgotten(aged):
    ann, bob, _, none = await corrected_apart(aged, TWO, NONE)
    await shows(ann, {TWO: 1, NONE: 1})
    await bob.node.forget(bob.agent, none)
    await shows(ann, {TWO: 0})


async def test_equal_corrections_do_not_conflict(aged):
    ann, _, _, second = await corrected_apart(aged, TWO, TWO)
    await until(lambda: ann.node.has(second), "the other correction")
    await shows(ann, {TWO: 0})
