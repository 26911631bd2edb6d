"""Sets and enforces the retention rules of a node in the test's process."""

from __future__ import annotations

from dataclasses import astuple

from node.workers.policy import recovery
from tests.support.memory import config


def configure(node, **retention):
    """Replace the section `retention`."""
    reloader = node.services.reloader
    section = config(retention=retention).retention
    reloader.current = reloader.current.model_copy(update={"retention": section})


async def sweep(node):
    """Run all steps; returns the number of memories that they have deleted."""
    report = await node.services.workers.retention.sweep()
    assert report["failedSteps"] == []
    return report["memoriesExpired"]


async def recover_all(node, since=None):
    """The numbers of recovered, still due and refused memories."""
    policy = node.services.workers.retention.rules.policy()
    return astuple(await recovery.recover(node.context, policy, since, actor="test"))


async def live_texts(node):
    return {row[0] for row in await node.rows("SELECT content FROM live_rows WHERE kind = 'cell'")}
