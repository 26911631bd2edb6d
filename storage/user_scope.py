"""An end user of one agent or project as the scope of an erasure, a legal hold or a quota.

User ids are often guessable, such as e-mail addresses, so three values stand in for the id:

- The *digest*, a plain hash, finds the user's rows by an index. It stays in the database, and only
  while the user is being erased, restricted or held.
- The *handle* names the user in documents and the ledger. Without the mesh key no guess can be
  tested against it.
- The *proof* is the key of the handle for this one user. With it and their own id, a person can
  check that a certificate is theirs, and learns nothing about anybody else's.
"""

from __future__ import annotations

import hmac
from hashlib import sha256
from typing import Self

from storage.model import ID_BYTES, AgentId, Handle, ProjectId, Scope, ScopeKind, scope_handle


def user_digest(user_id: str) -> bytes:
    """The first 16 bytes of the id's SHA-256, as the SQL function `user_digest`."""
    return sha256(user_id.encode()).digest()[:ID_BYTES]


class UserScope(Scope, frozen=True):
    """The data that an agent, or the agents of a project (`owner`), keep for one user."""

    owner: Scope
    digest: bytes

    @classmethod
    def of(cls, owner: Scope, user_id: str) -> Self:
        return cls.of_digest(owner, user_digest(user_id))

    @classmethod
    def of_digest(cls, owner: Scope, digest: bytes) -> Self:
        return cls(ScopeKind.USER, sha256(owner.id + digest).digest()[:ID_BYTES], owner, digest)

    def proof(self, mesh_key: bytes) -> bytes:
        """The 32-byte key of the handle."""
        return scope_handle(mesh_key, "user-proof", self.owner.id + self.digest)

    def handle(self, mesh_key: bytes) -> Handle:
        """HMAC-SHA-256(proof, "user" || 0x00 || digest)."""
        return scope_handle(self.proof(mesh_key), ScopeKind.USER, self.digest)

    def covers(self, agent_id: AgentId, project_id: ProjectId | None, user_id: str | None) -> bool:
        """Whether a record with these fields is in the scope."""
        return (
            user_id is not None
            and self.owner.id in (agent_id, project_id)
            and hmac.compare_digest(user_digest(user_id), self.digest)
        )


def scopes_of_user(
    agent_id: AgentId, project_id: ProjectId | None, user_id: str | None
) -> list[UserScope]:
    """The scopes that cover a record with these fields; none if it has no user."""
    if user_id is None:
        return []
    digest = user_digest(user_id)
    owners = [Scope(ScopeKind.AGENT, agent_id)]
    if project_id is not None:
        owners.append(Scope(ScopeKind.PROJECT, project_id))
    return [UserScope.of_digest(owner, digest) for owner in owners]


def masked(digest: bytes, mesh_key: bytes, handle: Handle) -> bytes:
    """A digest encrypted for the members of the mesh; masking it again gives the digest.

    With the handle alone, a peer would have to try each of its users to find the erased one.
    """
    pad = scope_handle(mesh_key, "user-mask", handle)
    return bytes(one ^ other for one, other in zip(digest, pad, strict=False))
