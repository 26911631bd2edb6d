"""Without any one check between documents, or against the ledger, a test of the verifier fails.

The guards are found in the source: each call that reports an error. A mutant skips one of them.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

import pytest

from erasure.offline.crosscheck import Crosscheck
from erasure.offline.log_anchor import LogAnchor
from tests.unit.erasure import test_bad_documents as bad
from tests.unit.erasure import test_evidence_attacks as attacks

pytestmark = pytest.mark.slow

REPORTERS = ((Crosscheck, "_add_error"), (LogAnchor, "_error"))
CASES = [
    *(
        partial(attacks.test_an_attack_ends_with_its_exit_code_and_is_named, one)
        for one in attacks.ATTACKS
    ),
    *(partial(bad.test_bad_file_ends_with_its_exit_code, one) for one in bad.INDEX),
]


def guards() -> Iterator[str]:
    """Class and line of each call that reports an error."""
    for owner, method in REPORTERS:
        lines, first = inspect.getsourcelines(owner)
        for number, line in enumerate(lines, first):
            if f"self.{method}(" in line:
                yield f"{owner.__name__}:{number}"


def test_each_guard_is_needed(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    reached: set[str] = set()
    killed: set[str] = set()
    skipped = None

    def mutant(report: Callable[..., None]) -> Callable[..., None]:
        def unless_skipped(self: object, *given: Any) -> None:
            guard = f"{type(self).__name__}:{sys._getframe(1).f_lineno}"
            reached.add(guard)
            if guard != skipped:
                report(self, *given)

        return unless_skipped

    for owner, method in REPORTERS:
        monkeypatch.setattr(owner, method, mutant(getattr(owner, method)))
    for case in CASES:
        skipped = None
        reached.clear()
        case(Path(mkdtemp(dir=tmp_path)))
        for skipped in reached - killed:
            try:
                case(Path(mkdtemp(dir=tmp_path)))
            except AssertionError:
                killed.add(skipped)

    declared = {*guards()}
    print(f"guard mutants: {len(killed)} killed of {len(declared)}")
    assert sorted(declared - killed) == []
