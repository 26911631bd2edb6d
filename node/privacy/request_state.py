"""What a data subject request has left open, and what comes next. No IO.

The page, the commands and the letter all take a request's state from here, so they agree.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final, Literal, get_args

import msgspec

from erasure.erasure_context import State, reached
from erasure.issue import FINAL
from erasure.offline.schema import BASES
from erasure.requests import ErasureStatus
from storage.identity.order_records import Verdict
from storage.model import NodeId, ScopeKind
from storage.rows.privacy.subject_requests import CHECK, EXPORT, RESTRICTION, Gap, SubjectRequest

OpenStep = Literal[
    "export_again",
    "allow_restriction",
    "await_restriction",
    "restrict_again",
    "erase_rest",
    "await_erasure",
    "ask_operator",
]
"""What makes up for a step that has not covered every node."""
NextStep = Literal[
    "identity",
    "export",
    "restrict",
    "correct",
    "erase",
    OpenStep,
    "search_again",
    "check",
    "answer",
    "send",
]
_AFTER_LEFTOVER: Final[Mapping[str, OpenStep]] = {
    "stored": "erase_rest",
    "unanswered": "await_erasure",
    "revoked": "ask_operator",
    "outdated": "ask_operator",
    "unseen": "ask_operator",
}
"""What a legal hold keeps leaves no step open: the letter gives the ground for it."""
_UNDER_WAY: Final = ("running", "unconfirmed")
"""A check that has found one of these is out of date once the erasure is confirmed."""
_ASKED_FOR: Final[Mapping[str, tuple[str, NextStep]]] = {
    "gdpr-15": (EXPORT, "export"),
    "gdpr-20": (EXPORT, "export"),
    "gdpr-18": (RESTRICTION, "restrict"),
    "gdpr-21": (RESTRICTION, "restrict"),
}
"""By legal basis, the kind of step that fulfils a request, and the next step until it is taken."""


class RequestFile(msgspec.Struct, frozen=True):
    """A request with the erasures that were made for it."""

    request: SubjectRequest
    erasures: Sequence[ErasureStatus]
    is_held_by_peers: bool  # a legal hold keeps records at another node
    own_node: NodeId = b""
    verdicts: Mapping[NodeId, Verdict | None] = {}  # of those that lack one of its restrictions
    unsearched: Collection[NodeId] = ()  # the nodes that each erased list of matches has missed
    gone: Collection[NodeId] = ()  # the nodes that a step has missed, and that were wiped since
    revoked: Collection[NodeId] = ()  # those that have left, but were not declared wiped

    @property
    def found_nothing(self) -> bool:
        """Whether there were erasures, and none has found a record."""
        return bool(self.erasures) and all(each.found_nothing for each in self.erasures)

    def open_steps(self) -> dict[OpenStep, set[NodeId]]:
        """What is missing from the steps that were taken, the most urgent first, with its nodes."""
        found: dict[OpenStep, set[NodeId]] = {step: set() for step in get_args(OpenStep)}
        for gap in self.request.gaps:
            if gap.node_id not in self.gone and (step := self._step_after(gap)):
                found[step].add(gap.node_id)
        for erasure in self.erasures:
            if not reached(erasure.state, State.CERTIFIED):
                found["await_erasure"].add(self.own_node)
            found["await_erasure"].update(
                x for x, status in erasure.recipients if status not in FINAL
            )
        return {step: nodes for step, nodes in found.items() if nodes}

    def next_step(self) -> NextStep:
        request = self.request
        if request.decision is None and request.identity_checked_at is None:
            return "identity"
        if request.decision != "refused" and (open_steps := self.open_steps()):
            step = next(iter(open_steps))
            can_search = request.decision is None and self.unsearched
            return "search_again" if step == "await_erasure" and can_search else step
        if request.decision != "refused" and self._needs_check():
            return "check"
        if request.decision is not None:
            return "send"
        if request.basis in _ASKED_FOR:
            kind, first_step = _ASKED_FOR[request.basis]
            if kind not in request.steps:
                return first_step
        elif not self.erasures:
            return "erase" if request.basis in BASES else "correct"
        return "search_again" if self.unsearched else "answer"

    def _needs_check(self) -> bool:
        """Whether a user was erased, and nobody has looked for leftovers since that has ended."""
        if all(each.kind != ScopeKind.USER for each in self.erasures):
            return False
        causes = {gap.step.person for gap in self.request.gaps if gap.step.kind == CHECK}
        return CHECK not in self.request.steps or not causes.isdisjoint(_UNDER_WAY)

    def _step_after(self, gap: Gap) -> OpenStep | None:
        if gap.step.kind == CHECK:
            return _AFTER_LEFTOVER.get(gap.step.person)
        if gap.step.kind == EXPORT:
            return "export_again"
        if gap.node_id in self.revoked:
            return "ask_operator"
        if gap.node_id not in self.verdicts:  # nothing is on its way, as after a partial search
            return "restrict_again"
        return "await_restriction" if self.verdicts[gap.node_id] is None else "allow_restriction"
