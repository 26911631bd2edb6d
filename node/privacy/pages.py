"""Renders the HTML pages for people from the Jinja templates in `templates/`."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import cache
from typing import TYPE_CHECKING

from erasure.offline.escaping import printable

if TYPE_CHECKING:
    from jinja2 import Environment


def render(template: str, **values: object) -> str:
    """Fill a template with values, which are all escaped. Any thread may call it."""
    return _environment().get_template(template).render(values)


def counted(count: int, noun: str) -> str:
    """A number with its noun, such as `1 text` or `1,200 texts`."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


@cache
def _environment() -> Environment:
    import jinja2  # only here, since most nodes never render a page

    environment = jinja2.Environment(
        loader=jinja2.PackageLoader("node.privacy"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        auto_reload=False,
    )
    environment.filters.update(
        counted=counted, day=_day, time_of_day=_time_of_day, printable=_printable
    )
    return environment


def _day(moment: datetime) -> str:
    at = moment.astimezone(UTC)
    return f"{at.day} {at:%B} {at.year}"


def _time_of_day(moment: datetime) -> str:
    return f"{moment.astimezone(UTC):%H:%M}"


def _printable(value: object) -> str:
    return printable(str(value))
