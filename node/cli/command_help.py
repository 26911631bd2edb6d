"""The help of a command: its common options first, and the others under headings."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import click

HEADINGS: Final = ("Options", "More options", "Filters", "Connection")


class FilterOption(click.Option):
    """An option that selects memories by one of their fields."""


class ConnectionOption(click.Option):
    """An option that selects the node which a command calls."""


class Command(click.Command):
    """A command whose help lists the options in `common` first, in that order.

    Without `common`, all options but the filters and those of the connection count as common.
    """

    def __init__(self, *args: Any, common: Sequence[str] = (), **more: Any) -> None:
        super().__init__(*args, **more)
        self.common = common

    def format_options(self, context: click.Context, formatter: click.HelpFormatter) -> None:
        options = [each for each in self.get_params(context) if isinstance(each, click.Option)]
        by_flag = {flag: each for each in options for flag in each.opts}
        first = [by_flag[flag] for flag in self.common]
        sections: dict[str, list[click.Option]] = {heading: [] for heading in HEADINGS}
        sections["Options"] += first
        for option in options:
            if option not in first:
                sections[self._heading(option)].append(option)
        for heading, members in sections.items():
            if rows := [row for each in members if (row := each.get_help_record(context))]:
                with formatter.section(heading):
                    formatter.write_dl(rows)

    def _heading(self, option: click.Option) -> str:
        if isinstance(option, FilterOption):
            return "Filters"
        if isinstance(option, ConnectionOption):
            return "Connection"
        return "More options" if self.common else "Options"
