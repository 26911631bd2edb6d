"""Options that select memories by their fields: `--tag`, `--since`, `--project` and others."""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

import click

from node.cli.calls import value_of
from node.cli.command_group import NumberRange, combined
from node.cli.command_help import FilterOption
from node.cli.times import utc_time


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

_as_of: Final = partial(
    click.option,
    "--as-of",
    callback=utc_time,
    metavar="TIME",
    help="Show what was true at TIME: 7d (ago), 2026-08-01 or 2026-08-01T12:00:00Z.",
)
AS_OF: Final[str | None] = value_of("as_of", _as_of())

_filter: Final = partial(click.option, cls=FilterOption)
filter_options: Final = combined(
    _filter("--project", multiple=True, metavar="NAME", help="Shared in this project; repeatable."),
    _filter(
        "--type", multiple=True, metavar="TYPE", help="Of this type, such as fact; repeatable."
    ),
    _filter(
        "--tag",
        "--tags",
        "tags",
        multiple=True,
        metavar="TAG",
        help="With all of these tags; repeatable.",
    ),
    _filter("--who", multiple=True, metavar="WHO", help="Said by this person or agent."),
    _filter(
        "--since",
        callback=utc_time,
        metavar="TIME",
        help="Created at or after TIME: 7d, 12h or 30m (ago), 2026-08-01 or 2026-08-01T12:00:00Z.",
    ),
    _filter("--until", callback=utc_time, metavar="TIME", help="Created before TIME."),
    _filter(
        "--importance-min",
        type=NumberRange(0, 1),
        metavar="0..1",
        help="With at least this importance.",
    ),
    _filter("--pinned/--not-pinned", default=None, help="Only pinned, or only unpinned, memories."),
    _filter(
        "--visibility",
        type=click.Choice(["global", "private"]),
        help="Only memories that other agents can read, or only private ones.",
    ),
    # A scope label is free text by which users group their memories.
    _filter("--scope", metavar="LABEL", help="With this scope label."),
    _filter(
        "--source-type", metavar="TYPE", help="From this type of source, such as file or turn."
    ),
    _filter("--source-id", metavar="ID", help="From this source, such as a file."),
    _filter(
        "--sequence",
        metavar="NAME",
        help="Part of this conversation or file; `list` shows it in order.",
    ),
    _filter(
        "--metadata",
        multiple=True,
        callback=read_metadata,
        metavar="KEY=VALUE",
        help="With this metadata, optionally as JSON with $eq, $ne, $gt, $gte, $lt or $lte: "
        '\'{"year": {"$gte": 2024}}\'; repeatable.',
    ),
)
"""The fields of `OwnFilters`, for commands that work on an agent's own memories."""

watch_filter_options: Final = combined(
    filter_options,
    _filter("--by", metavar="AGENT", help="Only what this agent wrote."),
)
"""The filters that make sense for new memories.

`--by` is the filter `agent`, since the option `--agent` names the agent that a command acts for.
"""

hit_filter_options: Final = combined(
    watch_filter_options,
    # l1 summarises similar memories, l2 similar l1 clusters; a beacon is an l2 that lasted a day.
    _filter(
        "--kind",
        multiple=True,
        type=click.Choice(["cell", "l1", "l2", "beacon"]),
        help="Only cells (memories as stored), or only summaries of clusters: l1, l2 and beacons. "
        "`list` shows no summaries.",
    ),
    _as_of(cls=FilterOption),
)
"""The fields of `HitFilters`, for commands that search or list all that an agent can read."""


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
