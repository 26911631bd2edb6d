"""Authentication by `Authority.identify`, and authorization by `authorize`.

HTTP and the agent port (the binary protocol) use both. A source address grants no rights, since all
local accounts and reverse proxies share loopback. The OS user who runs the node is identified by
the unix socket or by the local credential, a secret that only this user can read.
"""

from __future__ import annotations

import hmac
import secrets
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, Literal, NamedTuple, Protocol, TypeAlias

from node.access import tokens
from node.access.open_watches import OpenWatches
from node.access.rate_limits import RateLimiter
from node.access.refusals import AccessDenied, Unauthenticated
from node.access.token_uses import TokenUses
from node.access.tokens import ALL, ROLES, Claims, Permission, TokenScope, TokenSecret
from node.config.field_types import is_loopback
from node.config.sections import AuthSection
from node.validation import not_allowed, one_of
from storage.errors import InvalidInput
from storage.model import AgentId, ProjectId, Scope, ScopeKind
from storage.users import UserId

OPEN: Final = "open"
"""Needs no credential."""
AUTHENTICATED: Final = "authenticated"
"""Needs a valid credential of any role."""

Need = Literal["open", "authenticated"] | Permission | tuple[Permission, ...]
"""The access that an operation requires; of several permissions one is enough."""

Reach: TypeAlias = Literal["node", "within", "exact"]
"""The scope that a credential needs: the node, one containing the target, or the target."""

USER_ROLES: Final = ("agent", "readonly")
"""The roles of a token that is bound to an end user."""

OUTSIDE: Final = "outside the scope of the credential"
"""The error text for out-of-scope agents and projects, whether they exist or not."""


@dataclass(frozen=True, slots=True)
class Credential:
    """An authenticated caller. `claims` is None for a local caller, which needs no token."""

    actor: str
    role: str
    permissions: frozenset[Permission]
    scope: TokenScope | None
    """None grants access to nothing."""
    claims: Claims | None = None
    secret: bytes = field(default=b"", repr=False)
    """The secret that signed the token."""

    @property
    def is_admin(self) -> bool:
        """Whether the role is `admin`."""
        return self.role == "admin"

    @property
    def bound(self) -> Scope | None:
        """The agent or project that the credential is restricted to."""
        return self.scope if isinstance(self.scope, Scope) else None

    @property
    def user_id(self) -> UserId | None:
        """The end user that the credential is restricted to."""
        return None if self.claims is None else self.claims.user_id


class AccessTarget(NamedTuple):
    """The agent that a request acts on, and its project; for a project `agent` is None.

    Both are None if the target does not exist.
    """

    agent: AgentId | None = None
    project: ProjectId | None = None


class ProtectedOperation(Protocol):
    """The fields of an operation that `authorize` reads."""

    @property
    def need(self) -> Need: ...
    @property
    def reach(self) -> Reach: ...
    @property
    def knows_users(self) -> bool: ...


def authorize(
    credential: Credential, operation: ProtectedOperation | None, target: AccessTarget | None = None
) -> None:
    """Raise AccessDenied unless the credential permits the operation, on `target` if given.

    Called without a target before the input is read, and with each target that it names.
    """
    if operation is None:
        raise AccessDenied("no such operation")
    need = operation.need
    if need == OPEN:
        return
    if need != AUTHENTICATED:
        wanted = need if isinstance(need, tuple) else (need,)
        if not any(each in credential.permissions for each in wanted):
            raise AccessDenied(f"role '{credential.role}' lacks '{wanted[0]}' permission")
    if credential.user_id is not None and not operation.knows_users:
        raise AccessDenied("the operation is not available to a token that is bound to a user")
    scope = credential.scope
    if scope == ALL:
        return
    if not isinstance(scope, Scope) or operation.reach not in ("within", "exact"):
        raise AccessDenied("the operation needs a credential with scope 'all'")
    if target is None:
        return
    if scope.kind is ScopeKind.AGENT:
        reached = target.agent == scope.id
    else:
        reached = target.project == scope.id and (
            operation.reach == "within" or target.agent is None
        )
    if not reached:
        raise AccessDenied(OUTSIDE)


TRUSTED_LOCAL: Final = Credential("local", "admin", ROLES["admin"], ALL)
NO_CREDENTIAL: Final = Credential("", "none", frozenset(), None)
ALWAYS_LIMITED: Final = frozenset({"remember", "recall"})
"""Rate limits that also apply to the node's OS user in mode `local`."""
SCRAPER: Final = Credential("scraper", "admin", frozenset({Permission.DIAGNOSTICS}), ALL)
"""A reader of metrics without a token, where `auth.open_metrics` allows it."""


class Authority:
    """Authenticates callers, counts their calls and signs tokens; one for each node.

    `settings` returns the current section `auth`, `wall` is the wall clock. Thread-safe; nothing
    here reads the database.
    """

    def __init__(
        self, secret: TokenSecret, settings: Callable[[], AuthSection], wall: Callable[[], datetime]
    ) -> None:
        self._secret = secret
        self.local_credential = secrets.token_urlsafe(32)
        """The secret that the node's OS user sends instead of a token; new at each start."""
        self._settings = settings
        self._wall = wall
        self._rates = RateLimiter(wall)
        self._watches = OpenWatches()
        self._revoked: frozenset[str] = frozenset()
        self.uses = TokenUses(secret)

    @property
    def mode(self) -> str:
        """`local` (loopback only), `hybrid` (any address) or `team` (tokens only)."""
        return self._settings().mode

    @property
    def open_metrics(self) -> bool:
        """Whether metrics need no token."""
        return self._settings().open_metrics

    def identify(self, authorization: str | None, peer: str | None) -> Credential:
        """The credential of a request with this header from this address.

        `peer` is the address of the socket, None for a request that a proxy forwarded. The local
        credential is valid only from loopback, and never in mode `team`. Raises Unauthenticated.
        """
        kind, _, token = (authorization or "").partition(" ")
        if kind.lower() != "bearer" or not token.strip():
            raise Unauthenticated("authentication required")
        if hmac.compare_digest(
            token.strip().encode("utf-8", "replace"), self.local_credential.encode("ascii")
        ):
            if self.mode == "team" or peer is None or not is_loopback(peer):
                raise Unauthenticated("the local credential is not valid here")
            return TRUSTED_LOCAL
        return self._of_token(token.strip())

    def _of_token(self, token: str) -> Credential:
        secret = self._secret.current()
        claims = tokens.verify(token, secret, self._wall().timestamp())
        permissions = claims.permissions
        credential = Credential(claims.id, claims.role, permissions, claims.scope, claims, secret)
        self.check(credential)
        return credential

    def check(self, credential: Credential) -> None:
        """Note the use of a credential, or raise Unauthenticated if it is no longer valid."""
        claims = credential.claims
        if claims is None:
            return
        now = self._wall()
        if now.timestamp() >= claims.exp:
            raise Unauthenticated("token expired")
        if claims.id in self._revoked:
            raise Unauthenticated("token revoked")
        if credential.secret != self._secret.current():
            raise Unauthenticated("invalid signature")
        self.uses.notes[claims.id] = now, credential.secret

    def spend(
        self,
        credential: Credential,
        operation: str,
        agent: AgentId | None = None,
        calls: int = 1,
        size: int = 0,
    ) -> None:
        """Count calls and their bytes against the rate limit `operation`.

        Limits apply per token or, without a token, per `agent`. Raises TooManyRequests.
        """
        settings = self._settings()
        is_local = credential.claims is None
        if is_local and settings.mode == "local" and operation not in ALWAYS_LIMITED:
            return
        limit = getattr(settings.rate_limits, operation)
        actor = (credential.actor, agent) if is_local else credential.actor
        self._rates.spend(actor, operation, limit, calls, size)

    def check_watches(self, credential: Credential) -> None:
        """Raise TooManyWatches if the credential or the node is at its limit of subscriptions."""
        self._watches.check(None if credential.claims is None else credential.actor)

    def count_watch(self, credential: Credential, watch: object) -> None:
        """Count an open subscription until `watch` is freed. Called from trio.

        Raises TooManyWatches.
        """
        self._watches.add(None if credential.claims is None else credential.actor, watch)

    def issue(
        self,
        role: str,
        scope: TokenScope,
        ttl_s: int | None,
        user_id: UserId | None = None,
        *,
        all_users: bool = False,
    ) -> tuple[Claims, str]:
        """The claims and the text of a new token. Raises InvalidInput."""
        if role not in ROLES:
            raise not_allowed("role", one_of(ROLES), role)
        if role == "admin" and scope != ALL:
            raise InvalidInput("scope must be 'all' for the role admin")
        if user_id is not None and all_users:
            raise InvalidInput("user_id and all_users cannot be combined")
        if user_id is not None and role not in USER_ROLES:
            raise not_allowed("role", f"{one_of(USER_ROLES)} for a token of one user", role)
        if ttl_s is None:
            ttl_s = max(1, self._settings().default_token_ttl // 1000)
        now = int(self._wall().timestamp())
        claims = Claims(
            f"tok_{secrets.token_hex(8)}", role, scope, now, now + ttl_s, user_id, all_users
        )
        return claims, tokens.sign(claims, self._secret.current())

    def prove(self, message: bytes) -> bytes:
        """A 32-byte proof that this process has the secret of tokens; never a token's signature."""
        key = hmac.digest(self._secret.current(), b"\0readers", "sha256")
        return hmac.digest(key, message, "sha256")

    def revoke(self, token_ids: Iterable[str]) -> None:
        """Refuse these tokens from now on, also on open connections."""
        self._revoked = self._revoked.union(token_ids)
