"""What the HTTP API shows of a mesh."""

from __future__ import annotations

import json

import pytest

from gossip import views
from gossip.views import MemberView
from tests.support.mesh import Town

pytestmark = pytest.mark.postgres


async def test_a_node_alone_has_no_members(town: Town) -> None:
    mesh = (await town.node("a")).mesh
    status = views.status(mesh)
    assert views.members(mesh) == []
    assert status["members"] == 0
    assert json.loads(json.dumps(dict(status))) == dict(status)


@pytest.mark.slow
async def test_members_are_views(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    await town.join("p", a, b)
    (member,) = views.members(a.mesh)
    assert isinstance(member, MemberView)
    assert member.node_id == b.id
