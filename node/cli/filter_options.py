"""Options that select memories by their fields: `--tag`, `--since`, `--project` and others."""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

import click

from mnemesh.generated.filters import FILTERS
from node.cli.calls import value_of
from node.cli.command_group import NumberRange, combined
from node.cli.command_help import FilterOption
from node.cli.times import age_or_time


def read_metadata(
    context: click.Context, parameter: click.Parameter, given: tuple[str, ...]
) -> dict[str, Any] | None:
    """The object of `--metadata` options; each is `KEY=VALUE` or a JSON object."""
    found: dict[str, Any] = {}
    for text in given:
        if text.lstrip().startswith("{"):
            found |= _json(text)
            continue
        key, equals, value = text.partition("=")
        if not key or not equals:
            raise click.BadParameter("expected KEY=VALUE or a JSON object")
        found[key] = _value(value)
    return found if given else None


def _json(text: str) -> dict[str, Any]:
    try:
        found: dict[str, Any] = json.loads(text)
    except ValueError as error:
        raise click.BadParameter(f"not valid JSON: {error}") from error
    return found


def _value(text: str) -> object:
    """The text parsed as a JSON number, boolean or null if it round-trips, else unchanged.

    So `1.10` and `007` stay text.
    """
    try:
        value = json.loads(text)
    except ValueError:
        return text
    is_scalar = value is None or isinstance(value, bool | int | float)
    return value if is_scalar and json.dumps(value) == text else text


metadata_option: Final = click.option(
    "--metadata",
    multiple=True,
    callback=read_metadata,
    metavar="KEY=VALUE",
    help="Metadata as KEY=VALUE or a JSON object; repeatable.",
)

_TIME_FORMS: Final = (
    "TIME is 7d, 12h or 30m (ago), 2026-08-01 or 2026-08-01T12:00; local unless it has a zone."
)
AS_OF: Final[str | None] = value_of(
    "as_of",
    click.option(
        "--as-of",
        callback=age_or_time,
        metavar="TIME",
        help=f"Show what was true at this time. {_TIME_FORMS}",
    ),
)


def _option(name: str) -> Any:
    """The option for a filter of a recall."""
    declared = FILTERS[name]
    flag = name.replace("_", "-")
    flags = ("--tag", "--tags", "tags") if name == "tags" else (f"--{flag}",)
    option = partial(click.option, cls=FilterOption, help=declared.meaning)
    values: dict[str, Any] = {"metavar": "NAME"}
    if declared.choices:
        values = {"type": click.Choice(declared.choices)}
    repeatable: dict[str, Any] = {"multiple": True, "help": f"{declared.meaning} Repeatable."}
    match declared.form:
        case "text":
            return option(*flags, **values)
        case "texts":
            return option(*flags, **values, **repeatable)
        case "time":
            meaning = f"{declared.meaning} {_TIME_FORMS}"
            return option(*flags, callback=age_or_time, metavar="TIME", help=meaning)
        case "number":
            return option(*flags, type=NumberRange(*declared.bounds), metavar="NUMBER")
        case "flag":
            return option(f"--{flag}/--not-{flag}", default=None)
        case "object":
            return option(*flags, callback=read_metadata, metavar="KEY=VALUE", **repeatable)


_OWN: Final = [name for name, each in FILTERS.items() if each.is_own]
_OF_HITS: Final = [name for name in FILTERS if name not in (*_OWN, "agent")]
filter_options: Final = combined(*map(_option, _OWN))
"""For commands that work on an agent's own memories."""
watch_filter_options: Final = combined(
    filter_options,
    click.option("--by", cls=FilterOption, metavar="AGENT", help="Only what this agent wrote."),
)
"""The filters that make sense for new memories.

`--by` is the filter `agent`, since the option `--agent` names the agent that a command acts for.
"""
hit_filter_options: Final = combined(watch_filter_options, *map(_option, _OF_HITS))
"""For commands that search or list all that an agent can read."""


def given_filters(options: Mapping[str, Any]) -> dict[str, Any]:
    """The `filters` of a request, without options that are not given."""
    return {
        name: list(value) if isinstance(value, tuple) else value
        for name, value in options.items()
        if value not in (None, ())
    }


def query_filters(options: Mapping[str, Any]) -> dict[str, Any]:
    """`given_filters` as the parameters of a query string, with lists and objects as JSON."""
    return {
        name: json.dumps(value) if isinstance(value, list | dict) else value
        for name, value in given_filters(options).items()
    }
