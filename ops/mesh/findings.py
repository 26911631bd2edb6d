"""Results of a run: figures, and checks that compare them with limits. No IO."""

from __future__ import annotations

import operator
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Literal

Relation = Literal[">=", "<=", "<", ">", "=="]
RELATIONS: Final[Mapping[str, Callable[[Any, Any], bool]]] = {
    ">=": operator.ge,
    "<=": operator.le,
    "<": operator.lt,
    ">": operator.gt,
    "==": operator.eq,
}


@dataclass(frozen=True, slots=True)
class Check:
    """A figure with its limit."""

    name: str  # dotted key in the report
    what: str  # meaning of the figure
    value: float | bool
    relation: Relation
    limit: float | bool
    look_at: str = ""  # module, table or command that explains a failure

    @property
    def ok(self) -> bool:
        """Whether the value is within the limit; NaN never is."""
        value = self.value
        if isinstance(value, float) and value != value:
            return False
        return bool(RELATIONS[self.relation](value, self.limit))

    @property
    def limit_text(self) -> str:
        """The limit with its relation."""
        return f"{self.relation} {shown(self.limit)}"

    def as_dict(self) -> dict[str, Any]:
        """The check for JSON."""
        return {
            "name": self.name,
            "what": self.what,
            "value": self.value,
            "bar": self.limit_text,
            "ok": self.ok,
            "look_at": self.look_at,
        }


@dataclass(slots=True)
class Findings:
    """All results of a run, in order."""

    figures: dict[str, Any] = field(default_factory=dict)
    checks: list[Check] = field(default_factory=list)
    failure: str = ""

    def note(self, name: str, value: Any) -> None:
        """Add a figure without a limit, under a dotted name."""
        place = self.figures
        *above, last = name.split(".")
        for part in above:
            place = place.setdefault(part, {})
        place[last] = value

    def check(
        self,
        name: str,
        what: str,
        value: float | bool,
        relation: Relation,
        limit: float | bool,
        look_at: str = "",
    ) -> bool:
        """Add a figure with a limit; returns whether the value is within the limit."""
        self.note(name, value)
        check = Check(name, what, value, relation, limit, look_at)
        self.checks.append(check)
        return check.ok

    @property
    def ok(self) -> bool:
        """Whether the run completed and all checks passed."""
        return not self.failure and bool(self.checks) and all(check.ok for check in self.checks)

    def as_dict(self) -> dict[str, Any]:
        """The report for JSON: figures, nested by their names, and checks."""
        return {
            **self.figures,
            "ok": self.ok,
            "failure": self.failure,
            "checks": [check.as_dict() for check in self.checks],
        }


def shown(value: Any) -> str:
    """Format a value with thousands separators and fixed decimals."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, float):
        return f"{value:,.3f}" if abs(value) < 10 else f"{value:,.1f}"
    if isinstance(value, int):
        return f"{value:,}"
    return str(value)


def share(part: int, whole: int) -> float:
    """`part / whole`, rounded to 4 places; NaN when `whole` is 0."""
    return round(part / whole, 4) if whole else float("nan")
