"""The hot graph against a dictionary: any order of writes, one set of visible memories."""

from __future__ import annotations

from hypothesis import HealthCheck, settings

from tests.support.hot_graph_machine import HotGraphMachine

TestHotGraph = HotGraphMachine.TestCase
TestHotGraph.settings = settings(
    max_examples=50,
    stateful_step_count=30,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
