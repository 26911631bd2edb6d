"""What the dry run for an agent or project says beside its counts: who erases, and who agrees."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import trio

from erasure.issue import nodes_to_notify
from erasure.requests import EraseRequest, ErasureStatus
from erasure.tombstone import NoSigningKey, fence_key
from node.api.operation import Call
from node.privacy.operations.names import key_holder_names, node_labels
from node.privacy.operations.results import PendingApproval
from node.services import Services
from storage.model import Scope, ScopeKind, iso_time
from storage.rows.deletion import erasures, scopes
from storage.rows.deletion.scopes import Bounds


async def with_conditions(
    call: Call, request: EraseRequest, planned: ErasureStatus
) -> ErasureStatus:
    """The dry run with the fields that `ErasurePlan` has only for an agent or project."""
    services = call.services
    scope = request.scope
    row = await services.db.read(scopes.by_handle, scope.kind, services.local.handle(scope))
    epoch = (row.open_epoch or row.closed_epoch) if row else 1
    if row is not None and row.open_epoch is None:
        earlier = await services.db.read(erasures.newest_of_scope, row.scope_id, epoch)
        if earlier is not None:
            return replace(planned, plan={**planned.plan, "earlier_erasure": earlier.erasure_id})
    found: dict[str, Any] = {"recipients": await _recipient_names(services, scope, epoch)}
    try:
        await trio.to_thread.run_sync(fence_key, services.local, services.access.current, scope)
    except NoSigningKey as error:
        found["refusal"] = str(naming_key_holders(services, scope, error))
    if scope.kind is ScopeKind.PROJECT and services.erasure.settings.two_keys:
        found["approvals"] = _pending_approvals(call, request)
    return replace(planned, plan={**planned.plan, **found})


def naming_key_holders(services: Services, scope: Scope, error: NoSigningKey) -> NoSigningKey:
    """The error with the nodes that can erase an agent or project, if those are known."""
    if project := services.access.current.projects.get(scope.id):
        holders = " or ".join(key_holder_names(services, project)) or "a key holder"
        return NoSigningKey(
            f"only a node with the key of the project {project.name} can erase it: {holders}"
        )
    if services.agents.node_name(scope.id) is not None:
        author = services.agents.author(scope.id)
        return NoSigningKey(f"only its own node can erase the agent {author}")
    return NoSigningKey(str(error))


async def _recipient_names(services: Services, scope: Scope, epoch: int) -> list[str]:
    bounds = Bounds.of(scope, "dry run", epoch)
    recipients = await services.db.read(nodes_to_notify, services.local, bounds)
    return node_labels(services, recipients)


def _pending_approvals(call: Call, asked: EraseRequest) -> list[PendingApproval]:
    services = call.services
    waiting = services.approvals.of_project(asked.scope, call.authority, services.local.wall())
    reads_register = call.credential.bound is None
    return [
        PendingApproval(
            id=key,
            basis=each.request.basis,
            by=each.request.by,
            request_date=iso_time(each.request.requested_at),
            subject_request=each.request.subject_request if reads_register else None,
            expires_at=iso_time(each.expires_at),
            is_own=each.request.requester == asked.requester,
        )
        for key, each in waiting.items()
    ]
