"""A member whose disk is older than discarded deletions is refused, and no other member is."""

from __future__ import annotations

from dataclasses import replace

import pytest

from erasure import driver, requests
from gossip.cores import twins
from gossip.wire.messages import Position
from node.admin import restore, went_back
from node.memory.modify import Changes, modify
from storage.model import Visibility
from storage.user_scope import UserScope
from tests.support.ageing import QUICK
from tests.support.erasure_nodes import project, request
from tests.support.mesh import until
from tests.support.mesh_erasures import closed

pytestmark = pytest.mark.slow

SECRET, NOTE = "the safe opens with 4471", "the plotter is on the second floor"
RECORDS = "SELECT (SELECT count(*) FROM tombstones) + (SELECT count(*) FROM withdrawals)"


async def image_with_a_removed_secret(aged, server, ann, removal="forget"):
    secret = await ann.write(SECRET)
    await ann.write(NOTE)
    await server.holds(SECRET, NOTE)
    image = await aged.image(ann)
    await aged.start(ann)
    if removal == "forget":
        await ann.node.forget(ann.agent, secret)
    else:
        await modify(ann.node.context, ann.agent, secret, Changes(visibility=Visibility.PRIVATE))
    for each in aged.members:
        await each.holds(NOTE)
    await aged.acknowledged(*aged.members)
    return image


@pytest.mark.parametrize("removal", ["forget", "unshare"])
async def test_even_a_later_member_refuses_an_old_image_which_then_serves_nothing(aged, removal):
    server, ann = await aged.join("server"), await aged.join("ann")
    image = await image_with_a_removed_secret(aged, server, ann, removal)
    await aged.roll_back(ann, image)
    await aged.wait(100)
    assert await server.node.value(RECORDS) == 0
    eve = await aged.join("eve")
    await eve.in_step()
    acl = await server.node.rows("SELECT encode(acl, 'hex'), acl_version FROM projects")
    await aged.stop(server)

    await aged.start(ann)
    await ann.node.change("UPDATE projects SET acl = '\\x{}', acl_version = {}".format(*acl[0]))
    await ann.node.mesh.membership.admit()

    await eve.reports("peer_went_back")
    await ann.reports("went_back")
    assert ann.node.services.lifecycle.not_ready == went_back.REFUSAL
    assert await eve.texts() == {NOTE}

    await aged.stop(ann, eve)
    await aged.start(ann)
    assert ann.node.services.lifecycle.not_ready == went_back.REFUSAL
    state = await restore.check_restore(ann.node.db, ann.node.services.workspace.ledger)
    assert (state.went_back, state.exit_code) == (True, 3)

    await aged.stop(ann)
    await aged.finish_restore(ann, alone=True)
    await aged.start(ann, server)
    await server.reports("peer_went_back")
    await ann.reports("went_back")
    assert ann.node.services.lifecycle.not_ready is None
    assert await server.texts() == {NOTE}


async def test_a_newer_image_ends_the_refusal(aged):
    server, ann = await aged.join("server"), await aged.join("ann")
    old = await image_with_a_removed_secret(aged, server, ann)
    newer = await aged.image(ann)
    await aged.wait(400)
    await aged.roll_back(ann, old)
    await aged.start(ann)
    await server.reports("peer_went_back")

    await aged.roll_back(ann, newer)
    await aged.start(ann)

    await ann.write("back again")
    await server.holds(NOTE, "back again")
    assert not {"went_back", "peer_went_back"} & (await server.problems() | await ann.problems())


async def test_two_old_images_cannot_vouch_for_each_other(aged):
    server, ann, bob = [await aged.join(name) for name in ("server", "ann", "bob")]
    await bob.in_step()
    images = {bob: await aged.image(bob)}
    await aged.start(bob)
    images[ann] = await image_with_a_removed_secret(aged, server, ann)
    for each, image in images.items():
        await aged.roll_back(each, image)
    await aged.wait(100)
    await aged.stop(server)
    await aged.start(ann, bob)
    await bob.holds(SECRET, NOTE)

    await aged.start(server)

    for each in images:
        await each.reports("went_back")
    assert await server.texts() == {NOTE}


async def test_a_recent_backup_gets_a_deletion_that_a_laptop_brought_a_year_late(aged):
    server, ann, laptop = [await aged.join(name) for name in ("server", "ann", "laptop")]
    secret = await laptop.write(SECRET)
    for each in (server, ann):
        await each.holds(SECRET)
        await each.in_step()
    await aged.stop(server, ann)
    await laptop.node.forget(laptop.agent, secret)
    await aged.stop(laptop)
    await aged.wait(400)
    await aged.start(server, ann)
    await ann.in_step()
    image = await aged.image(ann)
    await aged.start(ann, laptop)
    await ann.holds()
    await aged.acknowledged(server, ann, laptop)
    await aged.stop(server)
    await aged.wait(2)

    await aged.roll_back(ann, image)
    await aged.start(ann)

    await ann.in_step()
    assert await ann.texts() == await laptop.texts() == set()
    await aged.acknowledged(ann, laptop)
    await aged.wait(90)
    assert await laptop.node.value(RECORDS) == 0


async def test_a_node_that_was_rolled_back_reuses_no_number_that_a_peer_has_passed(aged):
    server, ann = await aged.join("server"), await aged.join("ann")
    image = await image_with_a_removed_secret(aged, server, ann)
    passed = await server.node.value("SELECT received_recv_seq FROM sync_marks")
    await aged.stop(server)
    await aged.roll_back(ann, image)
    await aged.start(ann)
    assert await ann.node.value("SELECT last_value FROM recv_seq") > passed


async def test_a_false_horizon_does_not_stop_a_node_that_has_been_in_touch(aged):
    server, liar = await aged.join("server"), await aged.join("liar")
    await liar.node.linked(server.node)
    now_ms = liar.node.now_ms()
    await liar.node.stop()
    await liar.node.start(gossiping=False)
    channel = await liar.node.dial(server.node)

    await channel.send(Position(aged.project, now_ms, now_ms, now_ms + 60_000, False))

    await server.reports("went_back")
    assert server.node.services.lifecycle.not_ready is None
    await aged.revoke(liar)
    await server.in_step()
    assert "went_back" not in await server.problems()


async def test_twins_are_reported_and_no_erasure_closes_over_them(aged, monkeypatch):
    monkeypatch.setattr(twins, "OVERLAP_S", 0.5)
    monkeypatch.setattr(twins, "SHOWN_S", 5.0)
    monkeypatch.setattr("gossip.drivers.links.links.TURN_S", 1.5)
    server = await aged.join("server")
    ann = await aged.join("ann", settings=replace(QUICK, listen=None))
    await ann.write(SECRET, user_id="odile", visibility=Visibility.GLOBAL)
    for _ in range(3):
        image = await aged.image(ann)
        await aged.start(ann)
        await ann.in_step()
    assert "identity_shared" not in await server.problems()
    twin = replace(ann.node, name="twin", target=image.target, folder=image.folder, _scope=None)

    await twin.start()
    await twin.tasks.start(driver.run, twin.services.erasure)
    for each in (server, ann):
        await each.reports("identity_shared")
    user = UserScope.of(project(aged.project), "odile")
    erasure_id = (await requests.erase(server.node.services.erasure, request(user))).erasure_id

    async def is_held_back():
        query = "SELECT FROM outbox WHERE topic = 'erasure.document' AND attempts > 1"
        return await ann.node.rows(query) or await twin.rows(query)

    await until(is_held_back, "a receipt that is sent again")
    for each in (ann, replace(ann, node=twin)):
        await each.holds()
    assert await server.node.value("SELECT state FROM erasures") != "closed"
    await twin.stop()
    await closed(server.node, erasure_id)
    await ann.node.linked(server.node)  # the server has replaced the profile of the twin
    await ann.in_step()
    assert "identity_shared" not in await server.problems()
