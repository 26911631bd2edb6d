"""Whether the hot graph has every memory, which decides where a recall searches.

Other modules report what happened, and only `IndexState` changes the fields. Wrongly assuming cold
memories only costs time, but wrongly ruling them out hides memories from recalls.
"""

from __future__ import annotations


class IndexState:
    """What is known about the memories outside the hot graph."""

    def __init__(self) -> None:
        self._has_cold = False
        self._marks = 0
        self._keeps_cold = False
        self._is_filling = False
        self._degraded: str | None = None

    @property
    def has_cold(self) -> bool:
        """False only while every live row with a vector of any model is known to be resident."""
        return self._has_cold

    @property
    def marks(self) -> int:
        """A counter that rises whenever rows may have become cold."""
        return self._marks

    @property
    def keeps_cold(self) -> bool:
        """Whether rows are cold because they were idle before this start."""
        return self._keeps_cold

    @property
    def is_filling(self) -> bool:
        """Whether the node has started with an empty graph, and no load has ended since."""
        return self._is_filling

    @property
    def degraded(self) -> str | None:
        """The fault because of which the graph is not filled yet; None without one."""
        return self._degraded

    def mark_cold(self) -> None:
        """Note that some rows may be missing from the graph."""
        self._has_cold = True
        self._marks += 1

    def compared(self, *, has_cold: bool) -> None:
        """Record the result of a comparison of the graph with the rows."""
        if has_cold:
            self.mark_cold()
        else:
            self._has_cold = False

    def found_idle(self, *, has_idle: bool) -> None:
        """Record whether a start has left idle rows cold, which no load may then bring back."""
        self._keeps_cold = has_idle

    def begin_filling(self) -> None:
        """Mark the graph as incomplete until a load has ended."""
        self._is_filling = True
        self.mark_cold()

    def degrade(self, reason: str) -> None:
        """`begin_filling` because of a fault, which the status reports."""
        self._degraded = reason
        self.begin_filling()

    def loaded(self, marks: int, *, has_cold: bool) -> bool:
        """End a load that began at `marks`; returns whether its result was still valid.

        The result is ignored if rows became cold during the load.
        """
        self._is_filling = False
        self._degraded = None
        is_valid = marks == self._marks
        if is_valid:
            self.compared(has_cold=has_cold)
        return is_valid
