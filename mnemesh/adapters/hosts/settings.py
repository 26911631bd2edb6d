"""What an operator writes into a host's configuration."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias, TypeVar

import msgspec

from mnemesh.adapters.common import CONTEXT_TOKENS
from mnemesh.client import InvalidArgument

Name: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"\S")]
Prefix: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"^[\w.-]{1,64}$")]
"""It has no colon, so that the ids of two keys' users can never be equal."""


class Settings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """`address`, `token` and `fingerprint` are those of a client."""

    project: Name | None = None
    name: Name | None = None
    address: Name | list[Name] | None = None
    token: Name | None = None
    fingerprint: Name | None = None
    visibility: Literal["private", "global"] = "private"
    max_tokens: Annotated[int, msgspec.Meta(gt=0)] = CONTEXT_TOKENS


class HermesSettings(Settings, frozen=True):
    owner: Name = "owner"
    groups: bool = False
    share: bool = False
    private_dms: list[Name] = []
    """The platforms on which the operator knows every direct chat to have only one person."""


class LiteLLMSettings(Settings, frozen=True):
    keys: dict[str, Prefix] = {}
    """The prefix of an API key's users, by the key's alias or hash."""


S = TypeVar("S", bound=Settings)


def read_settings(given: object, kind: type[S], place: str) -> S:
    """The settings from the section `place` of a configuration. Raises InvalidArgument."""
    try:
        return msgspec.convert({} if given is None else given, kind)
    except msgspec.ValidationError as error:
        raise InvalidArgument(f"{place}: {error}") from None
