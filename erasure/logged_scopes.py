"""Scopes as the log of deletions names them: by id, and a user by keyed hashes only."""

from __future__ import annotations

import msgspec

from storage.local_node import LocalNode
from storage.model import Handle, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import scopes, user_scopes
from storage.user_scope import UserScope, masked


class LoggedScope(msgspec.Struct, frozen=True, array_like=True):
    """An agent or project; with `user`, what it keeps for one user."""

    kind: ScopeKind
    id: bytes
    handle: Handle
    user: bytes | None = None
    """The user's digest, masked as in a fence."""

    @classmethod
    def of(cls, node: LocalNode, scope: Scope) -> LoggedScope:
        handle = node.handle(scope)
        if not isinstance(scope, UserScope):
            return cls(scope.kind, scope.id, handle)
        user = masked(scope.digest, node.scopes.handle_key, handle)
        return cls(scope.owner.kind, scope.owner.id, handle, user)

    def scope(self, node: LocalNode) -> Scope | None:
        """The scope; None for a user who was logged before the node joined another mesh."""
        owner = Scope(self.kind, self.id)
        if self.user is None:
            return owner
        user = UserScope.of_digest(owner, masked(self.user, node.scopes.handle_key, self.handle))
        return user if node.handle(user) == self.handle else None


def log_restriction(tx: Tx, node: LocalNode, user: UserScope, *, restricted: bool) -> None:
    """Log that a user's restriction was placed or lifted."""
    tx.log_deletion("user_restricted", (LoggedScope.of(node, user), restricted))


async def anonymise_erased(tx: Tx, node: LocalNode, scope_id: int) -> None:
    """Remove the raw id of an erased scope, and log that this ends the restrictions of its users.

    They follow the erasure's fence in the log, so a restore would otherwise place them again.
    """
    for user in await user_scopes.restricted_in_closed(tx, scope_id):
        log_restriction(tx, node, user, restricted=False)
    await scopes.clear_raw_id(tx, scope_id)
