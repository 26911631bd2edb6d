"""Project erasure requests that await approval by a second credential; lost on restart."""

from __future__ import annotations

import secrets
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

import msgspec

from erasure.erasure_context import ApprovalRequired
from erasure.requests import EraseRequest
from node.access.authority import Authority, Credential
from node.access.refusals import AccessDenied, Unauthenticated
from storage.model import Scope, iso_time

VALID_FOR: Final = timedelta(hours=24)


class Unapproved(msgspec.Struct, frozen=True):
    """A request that waits, and who made it when."""

    request: EraseRequest
    credential: Credential
    at: datetime

    @property
    def expires_at(self) -> datetime:
        return self.at + VALID_FOR


class Approvals:
    """The pending requests of a node, one per project and credential. Called from trio."""

    def __init__(self) -> None:
        self._waiting: dict[str, Unapproved] = {}

    def add(self, request: EraseRequest, credential: Credential, now: datetime) -> str:
        """Store a pending request for 24 h; returns the id by which it is approved."""
        self._waiting = {
            key: each
            for key, each in self._waiting.items()
            if now < each.expires_at
            and (each.request.scope, each.request.requester) != (request.scope, request.requester)
        }
        key = f"ap_{secrets.token_hex(8)}"
        self._waiting[key] = Unapproved(request, credential, now)
        return key

    def of_project(
        self, scope: Scope, authority: Authority, now: datetime
    ) -> dict[str, Unapproved]:
        """The requests for a project that can still be approved, by their ids."""
        return {
            key: each
            for key, each in self._waiting.items()
            if each.request.scope == scope and now < each.expires_at
            if _is_valid(each.credential, authority)
        }

    def drop(self, scope: Scope) -> None:
        """Discard the pending requests for a project that is in use again after its erasure."""
        self._waiting = {
            key: each for key, each in self._waiting.items() if each.request.scope != scope
        }

    def approve(
        self, key: str, second: EraseRequest, authority: Authority, now: datetime
    ) -> EraseRequest:
        """The pending request, with the requester of `second` as its approver.

        It keeps its request id, so a repeat returns the same erasure. Raises ApprovalRequired,
        AccessDenied.
        """
        found = self._waiting.get(key)
        if found is None or found.request.scope != second.scope or now >= found.expires_at:
            raise ApprovalRequired("no such request is pending for this project; submit it again")
        first = found.request
        if first.requester == second.requester:
            raise AccessDenied("the approval must use a different credential from the request")
        if _fields_to_match(first) != _fields_to_match(second):
            raise ApprovalRequired("basis, by and request_date must match the request")
        if not _is_valid(found.credential, authority):
            raise ApprovalRequired(
                "the requester's token is no longer valid; submit the request again"
            )
        registered = first if first.subject_request else second
        return replace(
            first,
            approver=second.requester,
            subject_request=registered.subject_request,
            answer_due=registered.answer_due,
            group=registered.group or first.group,
            requested_at=first.requested_at or found.at,
            dry_run=second.dry_run,
        )


def _is_valid(credential: Credential, authority: Authority) -> bool:
    try:
        authority.check(credential)
    except Unauthenticated:
        return False
    return True


def _fields_to_match(request: EraseRequest) -> tuple[object, ...]:
    """The legal basis, who asked for the erasure, and when, as precisely as the API shows it."""
    return request.basis, request.by, iso_time(request.requested_at)
