"""Questions, removals and faults in any order: `AskMesh` checks what must always hold."""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule

from tests.support.ask_mesh import DEADLINE_MS, AskingNode, AskMesh, Faults

numbers = st.integers(0, 99)


class AskMachine(RuleBasedStateMachine):
    """Questions, removals and faults in any order."""

    @initialize(size=st.integers(3, 8), seed=numbers, liars=st.integers(0, 1))
    def start(self, size: int, seed: int, liars: int) -> None:
        self.mesh = AskMesh(size, seed, liars)
        for home in self.mesh.nodes:
            self.mesh.pull(home)
        self.mesh.run(30)

    @rule(
        loss=st.sampled_from([0.0, 0.1, 1.0]),
        repeat=st.sampled_from([0.0, 0.3]),
        delay_ms=st.sampled_from([20, 400]),
    )
    def change_network(self, loss: float, repeat: float, delay_ms: int) -> None:
        self.mesh.faults = Faults(loss, repeat, delay_ms)

    @rule(home=numbers)
    def pull(self, home: int) -> None:
        self.mesh.pull(self._node(home))

    @rule(home=numbers, memory=numbers)
    def forget(self, home: int, memory: int) -> None:
        if texts := [*self._node(home).texts]:
            self.mesh.forget(texts[memory % len(texts)])

    @rule(home=numbers)
    def leave(self, home: int) -> None:
        self.mesh.leave(self._node(home))

    @rule(asker=numbers, memory=numbers)
    def ask(self, asker: int, memory: int) -> None:
        self.mesh.ask(self._node(asker).number, memory % len(self.mesh.written))

    @rule(ms=st.integers(1, 500))
    def wait(self, ms: int) -> None:
        self.mesh.run(ms)

    def _node(self, number: int) -> AskingNode:
        return self.mesh.nodes[number % len(self.mesh.nodes)]

    def teardown(self) -> None:
        if hasattr(self, "mesh"):
            self.mesh.run()
            self.mesh.check_end()


TestAskMachine = AskMachine.TestCase
TestAskMachine.settings = settings(
    max_examples=12,
    stateful_step_count=30,
    deadline=None,
    suppress_health_check=list(HealthCheck),
)


def ask_for_all(mesh: AskMesh, every: int = 1) -> None:
    """Other nodes ask for each memory."""
    for memory in [memory for each in mesh.nodes for memory in each.texts][::every]:
        askers = [each.number for each in mesh.nodes if memory not in each.texts]
        mesh.ask(mesh.rng.choice(askers), memory)


@pytest.mark.slow
@pytest.mark.parametrize("size", [3, 8])
def test_memories_of_others_are_found(size: int) -> None:
    mesh = AskMesh(size, 1)
    for home in mesh.nodes:
        mesh.pull(home)
    mesh.run()
    ask_for_all(mesh)
    mesh.run()
    assert mesh.found() == 1.0


def test_forgotten_and_forged_memories_are_in_no_answer() -> None:
    """A member tells them; removals arrive before, while and after it is asked."""
    mesh = AskMesh(4, 5, liars=1)
    mesh.faults = Faults(delay_ms=100)
    for home in mesh.nodes:
        mesh.pull(home)
    mesh.run()
    for memory in range(0, 24, 3):
        mesh.ask((memory + 1) // 2 % 3, memory)
        mesh.run(30)
        mesh.forget(memory)
        mesh.ask((memory + 1) // 2 % 3, memory)
    mesh.run()
    mesh.check_end()
    assert mesh.left_out > 10


def test_one_seed_gives_one_run() -> None:
    logs = []
    for _ in range(2):
        mesh = AskMesh(5, 7, liars=1)
        mesh.faults = Faults(0.1, 0.1, 400)
        for home in mesh.nodes:
            mesh.pull(home)
        ask_for_all(mesh, 4)
        mesh.run()
        logs.append(mesh.log)
    assert logs[0] == logs[1]
    assert len(logs[0]) > 50


def test_a_network_that_loses_all_ends_each_question_at_its_deadline() -> None:
    mesh = AskMesh(4, 3)
    for home in mesh.nodes:
        mesh.pull(home)
    mesh.run()
    mesh.faults = Faults(loss=1.0)
    ask_for_all(mesh, 8)
    mesh.run()
    assert {each.ended_ms - each.started_ms for each in mesh.questions} == {DEADLINE_MS}
    assert all(each.end and each.end.partial and not each.end.replies for each in mesh.questions)
