"""The time and CPU that one load took."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Cpu:
    """CPU seconds of nodes, and of their PostgreSQL servers."""

    node_s: float
    postgres_s: float

    def __sub__(self, earlier: Cpu) -> Cpu:
        return Cpu(self.node_s - earlier.node_s, self.postgres_s - earlier.postgres_s)

    @property
    def total_s(self) -> float:
        return self.node_s + self.postgres_s


@dataclass(frozen=True, slots=True)
class Cost:
    """What it took to store or forget `count` memories on each of `nodes` nodes."""

    count: int  # for a quiet mesh, of seconds
    nodes: int
    seconds: float
    cpu: Cpu
    details: dict[str, float] = field(default_factory=dict)  # figures that only this load has

    @property
    def rate(self) -> float:
        """Memories a second."""
        return self.count / self.seconds

    @property
    def cpu_ms(self) -> float:
        """CPU time per memory and node, so that a shared memory compares with a private one."""
        return self._ms_each(self.cpu.total_s)

    @property
    def node_ms(self) -> float:
        return self._ms_each(self.cpu.node_s)

    @property
    def postgres_ms(self) -> float:
        return self._ms_each(self.cpu.postgres_s)

    def _ms_each(self, seconds: float) -> float:
        return 1000 * seconds / (self.count * self.nodes)
