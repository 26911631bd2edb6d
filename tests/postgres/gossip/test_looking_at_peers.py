"""A model on a peer looks around as one on the author's node does, and corrects what it finds."""

from __future__ import annotations

import re

import pytest

from node.access.authority import Credential
from node.access.tokens import Permission
from node.mcp.tool_call import ToolCall
from node.mcp.tools import answer
from storage.model import id_text
from tests.support.ageing import SHIPS
from tests.support.mesh import until

pytestmark = pytest.mark.slow

SIX, TEN = "the gate opens at six", "the gate opens at ten"
ADMIN = Credential("admin", "admin", frozenset(Permission), "all")


async def said(member, name, **arguments):
    services = member.node.services
    call = ToolCall(services, services.authority, ADMIN, repr(member), 0)
    found = await answer(call, name, arguments, "request")
    assert not found.failed, found.text
    return found


async def test_a_peer_has_the_versions_and_the_news_of_the_author(aged):
    ann, bob = await aged.join("ann"), await aged.join("bob")
    old = await ann.write(SIX)
    await bob.holds(SIX)
    for each in (ann, bob):
        await said(each, "list_memories", show="news")
    new = await ann.write(TEN, replaces=(old,))

    async def is_replaced():
        return "superseded_at" in (await said(bob, "get_memory", id=old.hex()[:8])).fields

    await bob.holds(SIX, TEN)
    await until(is_replaced, "bob has the mark")

    async def seen_by(member):
        news = await said(member, "list_memories", show="news")
        lines = await said(member, "list_memories", exact="GATE", include_superseded=True)
        versions = await said(member, "get_memory", id=new.hex()[:8], history=True)
        entries = (*news.fields["entries"], *lines.fields["entries"], *versions.fields["versions"])
        return [{name: each[name] for name in each.keys() - {"agent"}} for each in entries]

    at_home = await seen_by(ann)
    assert [each["id"] for each in at_home] == [*map(id_text, (new, old, new, old, new))]
    assert at_home[0]["change"] == "changed"
    assert await seen_by(bob) == at_home


async def test_a_hit_from_another_node_has_its_whole_id_and_can_be_corrected(aged):
    ann = await aged.join("ann")
    old = id_text(await ann.write(SIX))
    eve = await aged.join("eve", SHIPS, keep_all=0)

    async def is_found():
        return f"id {old})" in (await said(eve, "recall", query=SIX, reach="mesh")).text

    await until(is_found, "eve finds it at ann")
    assert f"[{old}]" in (await said(eve, "context", query=SIX)).text
    stored = await said(eve, "remember", content=TEN, replaces=[old])
    assert f"recorded as a correction of {old}" in stored.text
    hits = await said(eve, "recall", query=SIX, reach="mesh")
    assert re.findall(r"^\d\. (.*)", hits.text, re.MULTILINE) == [TEN]
