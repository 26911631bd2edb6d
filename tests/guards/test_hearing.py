"""Agents hear no less of what concerns them than they did, with the bundled model.

The floors are today's results, rounded down; `pytest -s` prints them. `ops/dev bench interests`
measures the same on public data.
"""

from __future__ import annotations

import random
from pathlib import Path
from statistics import fmean

import pytest
import yaml

from node.memory.delivery.feed import Feed
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from ops.bench.interests.subjects import Score, routine_notes
from storage.model import ReadPolicy
from tests.guards.quiet_node import SlowClock, dsn_of, quiet_node
from tests.support.watching import read_all

pytestmark = pytest.mark.postgres

SUBJECTS = yaml.safe_load(Path(__file__).with_name("subjects.yaml").read_bytes())
F1_FLOORS = {"described": 0.8, "busy": 0.8, "specialist": 0.55, "busy specialist": 0.25}


@pytest.fixture
def slow_clock():
    """pytest-trio runs a test on the clock among its arguments."""
    return SlowClock()


async def test_each_kind_of_listener_hears_its_subject(tmp_path, database_target, slow_clock):
    async with quiet_node(tmp_path / "node", dsn_of(database_target)) as (services, _):
        # The ids decide which of two similar texts is in the sample that sets the thresholds.
        object.__setattr__(services.writing.node, "random_bytes", random.Random(0).randbytes)
        project = (await services.projects.create("bikes")).project_id
        rng = random.Random(0)

        async def share(agent, texts):
            drafts = [Draft(content=x, agent_id=agent.id, project_id=project) for x in texts]
            if drafts:
                await remember_batch(services.writing, drafts)

        async def agent(name, description, texts):
            made = await services.registry.put(
                name, description=description, read_policy=ReadPolicy.SHARED, project_id=project
            )
            await share(made, texts)
            return made

        writer = await agent("writer", "", [x for texts in SUBJECTS.values() for x in texts[6:12]])
        listeners = []
        for place, (subject, texts) in enumerate(SUBJECTS.items()):
            for kind, description, written in (
                ("described", subject, []),
                ("busy", subject, routine_notes(20, rng)),
                ("specialist", "", texts[:6]),
                ("busy specialist", "", texts[:6] + routine_notes(6, rng)),
            ):
                made = await agent(f"{kind} {place}", description, written)
                listeners.append((kind, made, texts[12:]))
        await services.update_recipients()
        news = [x for texts in SUBJECTS.values() for x in texts[12:]] + routine_notes(20, rng)
        await share(writer, news)

        scores = {kind: [] for kind in F1_FLOORS}
        for kind, listener, wanted in listeners:
            feed = Feed(services.writing, lambda listener=listener: listener, 0)
            heard = {*await read_all(feed)}
            scores[kind].append(Score.of(heard & {*news}, wanted).f1)

    found = {kind: round(fmean(each), 2) for kind, each in scores.items()}
    print(found)
    assert {kind: each for kind, each in found.items() if each < F1_FLOORS[kind]} == {}
