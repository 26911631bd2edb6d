"""Warns of tokens whose expiry is about to lock a client out."""

from __future__ import annotations

from typing import Final

from node.services import Services
from node.telemetry.problem_list import NodeProblem
from storage.errors import MnemeshError
from storage.rows.local.issued_tokens import ExpiringToken

CODE: Final = "token_expiring"
MAX_NAMED_TOKENS: Final = 10


async def token_warnings(services: Services, *, with_labels: bool) -> list[NodeProblem]:
    """The earliest expiry comes first. Labels can name people, so they are for admins only."""
    try:
        tokens = await services.authority.uses.expiring(services.db, services.local.wall())
    except MnemeshError:  # the database is among the problems
        return []
    warnings = [_warning(each, with_label=with_labels) for each in tokens[:MAX_NAMED_TOKENS]]
    if len(tokens) > MAX_NAMED_TOKENS:
        text = f"in all, {len(tokens):,} tokens that are in use expire soon"
        warnings.append(NodeProblem(CODE, text, "see `mnemesh token list`, and replace them"))
    return warnings


def _warning(token: ExpiringToken, *, with_label: bool) -> NodeProblem:
    label = f" ({token.label})" if with_label and token.label else ""
    return NodeProblem(
        CODE,
        f"the {token.role} token {token.id}{label} is in use, and expires on "
        f"{token.expires_at:%Y-%m-%d at %H:%M} UTC",
        "give its client a new one from `mnemesh token create`, with the scope that "
        f"`mnemesh token list` shows; then run `mnemesh token revoke {token.id}`",
    )
