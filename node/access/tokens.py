"""Bearer tokens: claims in JSON, signed with the secret of this node.

A token is `b64url(claims) . b64url(HMAC-SHA256(secret, first part))`, unpadded. Replacing or
removing the secret's file revokes every token within a second.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
import json
import logging
import os
import secrets
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Any, Final, Literal, TypeAlias

from node.access.refusals import Unauthenticated
from storage.durable_files import write_file
from storage.errors import InvalidInput, Unavailable
from storage.identity.key_files import SharedStore
from storage.model import OWNERS, Scope, ScopeKind, id_text, parse_id
from storage.users import UserId, user_id_problem

log = logging.getLogger(__name__)

SECRET_BYTES: Final = 32
SHARED_SECRET: Final = ".daemon/auth-secret"
"""The name of the secret among the files in the database."""
MAX_TOKEN_CHARACTERS: Final = 8192
MAX_TTL_S: Final = 365 * 86_400
CHECK_INTERVAL_S: Final = 1.0
"""Seconds between two checks whether the secret's file has changed."""
ALL: Final = "all"
"""The scope of a token that is valid for the whole node."""

TokenScope: TypeAlias = Literal["all"] | Scope
"""What a token is valid for: the whole node, one project or one agent."""


class Permission(StrEnum):
    """What an operation requires of its caller."""

    REMEMBER = "remember"
    RECALL = "recall"
    MODIFY = "modify"
    FORGET = "forget"  # delete memories
    RECOVER = "recover"  # undo a deletion
    ADMIN = "admin"
    DIAGNOSTICS = "diagnostics"
    ANALYTICS = "analytics"
    ERASE = "erase"  # remove data for good, with a certificate
    AUDIT = "audit"
    ALL_USERS = "all_users"  # list and search the memories of all end users at once


_OFFICER = frozenset({Permission.ERASE, Permission.AUDIT})

ROLES: Final[Mapping[str, frozenset[Permission]]] = {
    "admin": frozenset(Permission),
    "operator": frozenset(Permission) - _OFFICER - {Permission.ADMIN, Permission.ALL_USERS},
    "agent": frozenset(
        {
            Permission.REMEMBER,
            Permission.RECALL,
            Permission.MODIFY,
            Permission.FORGET,
            Permission.RECOVER,
        }
    ),
    "readonly": frozenset({Permission.RECALL}),
    "officer": _OFFICER,
}
"""The permissions of each role. A data protection `officer` erases and reads certificates."""


@dataclass(frozen=True, slots=True)
class Claims:
    """The content of a token."""

    id: str
    role: str
    scope: TokenScope
    iat: int  # issued at, in seconds since 1970
    exp: int  # expires at, in seconds since 1970
    user_id: UserId | None = None  # the only end user that it acts for
    all_users: bool = False

    @property
    def permissions(self) -> frozenset[Permission]:
        """Those of its role, and ALL_USERS if it was issued with that."""
        return ROLES[self.role] | {Permission.ALL_USERS} if self.all_users else ROLES[self.role]

    def as_dict(self) -> dict[str, Any]:
        """The claims in the order in which they are written."""
        scope = self.scope
        return {
            "jti": self.id,
            "scope": scope if isinstance(scope, str) else {scope.kind.value: id_text(scope.id)},
            "role": self.role,
            "iat": self.iat,
            "exp": self.exp,
            **({} if self.user_id is None else {"user_id": self.user_id}),
            **({"all_users": True} if self.all_users else {}),
        }


class TokenSecret:
    """The secret in `shared`, or in a file, which is reloaded when it changes. Thread-safe."""

    def __init__(self, path: Path, shared: SharedStore | None = None) -> None:
        self._path = path
        self._shared = shared
        self._value = b""
        self._loaded: tuple[int, int] | None = None  # inode, and mtime in nanoseconds
        self._next_check = 0.0  # monotonic seconds
        self._lock = threading.Lock()

    def current(self) -> bytes:
        """The 32-byte secret, cached for up to a second. Blocking. Raises Unavailable."""
        if self._shared is not None:
            if (secret := self._shared.read(SHARED_SECRET)) is None:
                raise Unavailable("the secret of tokens is missing from the database")
            return secret
        with self._lock:
            if time.monotonic() >= self._next_check:
                try:
                    self._reload_if_changed()
                except OSError as error:
                    raise Unavailable("the secret of tokens cannot be read") from error
                self._next_check = time.monotonic() + CHECK_INTERVAL_S
            return self._value

    def _reload_if_changed(self) -> None:
        present = self._stat()
        if present is None or present != self._loaded:
            self._value = load_or_create_secret(self._path)
            self._loaded = present

    def _stat(self) -> tuple[int, int] | None:
        try:
            found = os.lstat(self._path)
        except FileNotFoundError:
            return None
        return found.st_ino, found.st_mtime_ns


def load_or_create_secret(path: Path) -> bytes:
    """The 32 bytes that sign tokens. Creates the file, with mode 0600, when there is none.

    A file of another length is replaced with a warning, which revokes all tokens. A symbolic link
    is not followed and raises OSError. Blocking.
    """
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
    except FileNotFoundError:
        return _create_secret(path)
    with os.fdopen(descriptor, "rb") as file:
        secret = file.read(SECRET_BYTES + 1)
    if len(secret) == SECRET_BYTES:
        return secret
    log.warning("the secret of tokens had the wrong length and was replaced")
    return _create_secret(path)


def _create_secret(path: Path) -> bytes:
    secret = secrets.token_bytes(SECRET_BYTES)
    write_file(path, secret)
    return secret


def sign(claims: Claims, secret: bytes) -> str:
    """The signed token for these claims."""
    text = json.dumps(claims.as_dict(), separators=(",", ":"), ensure_ascii=False)
    payload = _b64(text.encode("utf-8"))
    return f"{payload}.{_mac(payload, secret)}"


def verify(token: str, secret: bytes, now_s: float) -> Claims:
    """The claims of a token whose signature is valid and which has not expired at `now_s`.

    `now_s` is in seconds since 1970. Raises Unauthenticated with the reason.
    """
    payload, _, mac = token.partition(".")
    if len(token) > MAX_TOKEN_CHARACTERS or not (payload and mac) or not token.isascii():
        raise Unauthenticated("malformed token")
    if not hmac.compare_digest(_mac(payload, secret), mac):
        raise Unauthenticated("invalid signature")
    claims = _parse_claims(payload)
    if now_s >= claims.exp:
        raise Unauthenticated("token expired")
    return claims


def _parse_claims(payload: str) -> Claims:
    try:
        raw: Any = json.loads(base64.urlsafe_b64decode(payload + "=" * (-len(payload) % 4)))
    except (binascii.Error, ValueError, RecursionError) as error:
        raise Unauthenticated("malformed payload") from error
    if not isinstance(raw, dict):
        raise Unauthenticated("malformed payload")
    token_id = raw.get("jti")
    role = raw.get("role")
    if not isinstance(token_id, str) or not token_id:
        raise Unauthenticated("invalid id")
    if not isinstance(role, str) or role not in ROLES:
        raise Unauthenticated("invalid role")
    if not all(_is_time(raw.get(key)) for key in ("iat", "exp")):
        raise Unauthenticated("invalid timestamps")
    user_id = raw.get("user_id")
    if "user_id" in raw and (not isinstance(user_id, str) or user_id_problem(user_id)):
        raise Unauthenticated("invalid user")
    scope = _parse_scope(raw.get("scope"))
    all_users = raw.get("all_users") is True
    return Claims(token_id, role, scope, raw["iat"], raw["exp"], user_id, all_users)


def _parse_scope(raw: object) -> TokenScope:
    if raw == ALL:
        return ALL
    if isinstance(raw, dict) and len(raw) == 1:
        ((kind, text),) = raw.items()
        if kind in OWNERS and isinstance(text, str):  # kind is "agent" or "project"
            try:
                return Scope(ScopeKind(kind), parse_id(text, "scope"))
            except InvalidInput as error:
                raise Unauthenticated("invalid scope") from error
    raise Unauthenticated("invalid scope")


def _is_time(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def _mac(payload: str, secret: bytes) -> str:
    return _b64(hmac.new(secret, payload.encode("ascii"), hashlib.sha256).digest())


def _b64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode("ascii")
