"""`--user` and the other options that choose whose memories a command sees.

Commands do not receive them. `Node` adds them to every request that has the field `agent_id`, so
none of a command's requests can forget the user. `general` goes only to those that have that field.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

import click

from storage.users import user_id_problem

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
    elif option.name == "general" and value:
        fields["general"] = True
    elif option.name == "all_users" and value:
        fields["all_users"] = True
    elif option.name == "no_general" and value:
        fields["include_general"] = False


_option: Final = partial(click.option, callback=_keep, expose_value=False)
user_option: Final = _option(
    "--user",
    "--user-id",
    "user_id",
    metavar="ID",
    help="Act for this end user. Default: none, so only general memories are seen.",
)
GENERAL_HELP: Final = (
    "Store this for no user on purpose, which an agent that serves users asks for."
)
general_option: Final = _option("--general", is_flag=True, help=GENERAL_HELP)
all_users_option: Final = _option(
    "--all-users",
    is_flag=True,
    help="Include the memories of every end user; needs the permission all_users.",
)
no_general_option: Final = _option(
    "--no-general",
    is_flag=True,
    help="With --user or --all-users: leave out memories that have no user.",
)


def user_fields() -> Mapping[str, Any]:
    """The request fields for the options of the running command."""
    context = click.get_current_context(silent=True)
    found: Mapping[str, Any] = {} if context is None else context.meta.get(_FIELDS, {})
    return found
