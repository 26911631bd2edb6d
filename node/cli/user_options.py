"""`--user` and the other options that choose whose memories a command sees.

Commands do not receive them. `Node` adds them to every request that has the field `agent_id`, so
none of a command's requests can forget the user.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, TypeVar

import click

from storage.users import user_id_problem

F = TypeVar("F", bound=Callable[..., Any])

_FIELDS: Final = "mnemesh.users"
"""The key of the request fields in the context's `meta`."""


def read_user_id(context: click.Context, option: click.Parameter, text: str | None) -> str | None:
    """The callback of an option that takes a user id."""
    if text is not None and (problem := user_id_problem(text)):
        raise click.BadParameter(f"the id {problem}", context, option)
    return text


def _keep(context: click.Context, option: click.Parameter, value: Any) -> None:
    fields = context.meta.setdefault(_FIELDS, {})
    if option.name == "user_id" and value is not None:
        fields["user_id"] = read_user_id(context, option, value)
    elif option.name == "all_users" and value:
        fields["all_users"] = True
    elif option.name == "no_general" and value:
        fields["include_general"] = False


def _option(*names: str, **more: Any) -> Callable[[F], F]:
    return click.option(*names, callback=_keep, expose_value=False, **more)


def user_option(command: F) -> F:
    """Adds `--user`."""
    about = "Act for this end user. Default: none, so only general memories are seen."
    return _option("--user", "--user-id", "user_id", metavar="ID", help=about)(command)


def all_users_option(command: F) -> F:
    """Adds `--all-users`."""
    about = "Include the memories of every end user; needs the permission all_users."
    return _option("--all-users", is_flag=True, help=about)(command)


def no_general_option(command: F) -> F:
    """Adds `--no-general`."""
    about = "With --user or --all-users: leave out memories that have no user."
    return _option("--no-general", is_flag=True, help=about)(command)


def user_fields() -> Mapping[str, Any]:
    """The request fields for the options of the running command."""
    context = click.get_current_context(silent=True)
    found: Mapping[str, Any] = {} if context is None else context.meta.get(_FIELDS, {})
    return found
