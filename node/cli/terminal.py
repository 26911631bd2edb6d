"""Human-readable output: tables and short lines, with control characters replaced."""

from __future__ import annotations

import codecs
import io
import json
import os
import shutil
import sys
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final

import click
from rich.cells import cell_len, set_cell_size

from erasure.offline.escaping import escaped, printable

PLAIN_WIDTH: Final = 120  # columns, if the width is unknown
MIN_WRAP_WIDTH: Final = 24  # columns
MEMORY_HEADS: Final = ("id", "created", "agent", "type", "text")
"""The columns of `memory_rows`."""


class Styled(str):
    """A cell of a table that is `safe` already, apart from the codes of `click.style`."""


def terminal_width() -> int:
    """The output width: $COLUMNS, else the terminal's width, else 120."""
    return shutil.get_terminal_size((PLAIN_WIDTH, 0)).columns


def allow_all_characters() -> None:
    """Make stdout and stderr escape characters that their encoding lacks, instead of raising."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")


def json_text(text: str) -> str:
    """JSON for standard output, with control and unencodable characters escaped."""
    shown = escaped(text)
    all_known = codecs.lookup(sys.stdout.encoding or "utf-8").name == "utf-8"
    if shown.isascii() or (all_known and shown.isprintable()):
        return shown
    return "".join(
        one if one.isascii() or (all_known and one.isprintable()) else json.dumps(one)[1:-1]
        for one in shown
    )


def print_json(value: Any) -> None:
    """Prints compact JSON on one line."""
    click.echo(json_text(json.dumps(value, ensure_ascii=False, separators=(",", ":"))))


def table(heads: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    """Print a table whose last column takes the remaining width; `none` without rows.

    Nothing is truncated: if the last column has too little room, each row is printed as a block.
    A file or a pipe has no width unless $COLUMNS is set, and gets one line for each row.
    """
    styled = [[cell if isinstance(cell, Styled) else safe(cell) for cell in row] for row in rows]
    cells = [[click.unstyle(cell) for cell in row] for row in styled]
    if not cells:
        sys.stdout.write("none\n")
        return
    columns = [
        [head, *column] for head, column in zip(heads, zip(*cells, strict=True), strict=True)
    ]
    if not sys.stdout.isatty() and not os.environ.get("COLUMNS"):
        _print_unwrapped(columns)
        return
    room = terminal_width() - 3 * len(heads) - 1  # without lines and spaces between columns
    room -= sum(max(map(_longest_line, column)) for column in columns[:-1])
    if room < _readable_width(columns[-1]):
        _print_blocks(heads, cells)
        return
    _print_wrapped(heads, styled)


def _print_wrapped(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    from rich import box  # 35 ms, which only a table in a terminal needs
    from rich.console import Console
    from rich.table import Table
    from rich.text import Text

    shown = Table(box=box.SIMPLE_HEAD, pad_edge=False)
    for position, head in enumerate(heads):
        last = position + 1 == len(heads)
        shown.add_column(head, overflow="fold", no_wrap=not last, ratio=1 if last else None)
    for row in rows:
        shown.add_row(*map(Text.from_ansi, row))
    Console(
        file=sys.stdout,
        width=terminal_width(),
        height=len(rows),  # without it rich ignores the width for TERM=dumb
        highlight=False,
        emoji=False,
        no_color=bool(os.environ.get("NO_COLOR")),  # rich 13 also obeys an empty value
    ).print(shown)


def _print_unwrapped(columns: Sequence[Sequence[str]]) -> None:
    """Print the layout of a terminal, but with each row on one line, however long that is.

    Rich pads every row to the longest one, so one text of 20 kB among 1,000 rows makes it write
    20 MB. For short rows it takes ten times the CPU time of this function.
    """
    texts = [[cell.replace("\n", " ") for cell in column] for column in columns]
    widths = [max(map(cell_len, column)) for column in texts[:-1]]
    lines = []
    for *first, last in zip(*texts, strict=True):
        padded = map(set_cell_size, first, widths)
        lines.append("   ".join([*padded, last]).rstrip())
    is_unicode = (sys.stdout.encoding or "utf-8").lower().startswith("utf")
    rule = ("─" if is_unicode else "-") * cell_len(lines[0])
    lines.insert(1, rule)
    body = "".join(f" {line}\n" for line in lines)
    sys.stdout.write(f"\n{body}\n")


def _readable_width(column: Sequence[str]) -> int:
    """The least width at which a column breaks no word and is not wrapped into a narrow strip."""
    longest_word = max(map(_longest_word, column))
    longest_line = max(map(_longest_line, column))
    return max(longest_word, min(longest_line, MIN_WRAP_WIDTH))


def _longest_line(cell: str) -> int:
    return max(map(cell_len, cell.split("\n")))


def _longest_word(cell: str) -> int:
    return max(map(cell_len, cell.split()), default=0)


def _print_blocks(heads: Sequence[str], rows: Iterable[Sequence[str]]) -> None:
    """Print each row as name-value lines, with a blank line between rows.

    In so little room, a table of rich would break the ids that users copy.
    """
    for position, row in enumerate(rows):
        if position:
            sys.stdout.write("\n")
        print_pairs(zip(heads, row, strict=True))


def print_pairs(pairs: Iterable[tuple[str, object]]) -> None:
    """Print names and values, one aligned pair per line.

    A table of rich would add its import to commands that print no other.
    """
    known = [(name, safe(value)) for name, value in pairs]
    width = max((len(name) for name, _ in known), default=0)
    for name, value in known:
        sys.stdout.write(f"{name:<{width}}  {value}\n")


def print_lines(lines: Iterable[str], *, err: bool = False) -> None:
    """Print each line with its control characters replaced; with `err`, to standard error."""
    for line in lines:
        click.echo(safe(line), err=err)


def safe(value: object) -> str:
    """A value as text; control characters except line ends are replaced."""
    if value is None:
        return "-"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list | tuple):
        return ", ".join(safe(one) for one in value) or "-"
    return "\n".join(printable(line) for line in str(value).split("\n"))


def duration(seconds: float) -> str:
    """A duration in round words, such as `5 minutes` or `an hour`."""
    import humanize  # 16 ms, which commands without a duration do not spend

    return humanize.naturaldelta(max(seconds, 0))


def age(text: str | None, now: datetime | None = None) -> str:
    """The `duration` since an ISO 8601 time; `-` for None."""
    if text is None:
        return "-"
    elapsed = (now or datetime.now(UTC)) - datetime.fromisoformat(text)
    return duration(elapsed.total_seconds())


def memory_count(count: int) -> str:
    """A number with its noun: `1 memory`, `1,200 memories`."""
    return "1 memory" if count == 1 else f"{count:,} memories"


def next_page(page: Mapping[str, Any]) -> None:
    """Print how to get the next page, if there is one."""
    if page.get("nextCursor"):
        sys.stdout.write(f"more: rerun with --cursor {safe(page['nextCursor'])}\n")


def memory_rows(memories: Iterable[dict[str, Any]]) -> list[tuple[object, ...]]:
    """Table rows for memories, in the columns of MEMORY_HEADS; each text is on one line."""
    return [
        (one["id"], created(one), writer(one), one["type"], one_line(one["content"]))
        for one in memories
    ]


def created(memory: Mapping[str, Any]) -> str:
    """A memory's age by `created_at`, the field that lists sort and filter by: `5 minutes ago`.

    A superseded memory also says until when it held.
    """
    since = f"{age(memory['created_at'])} ago"
    ended = memory.get("superseded_at")
    return f"{since}, until {datetime.fromisoformat(ended).astimezone().date()}" if ended else since


def writer(memory: Mapping[str, Any]) -> str:
    """The name of a memory's agent; for another node's agent, also the name of that node."""
    name = memory["agent"]
    label = str(memory["agent_id"])
    if node := memory.get("node"):
        return f"{name or label[:8]} on {node}"
    return label if name in (None, label) else f"{name} ({label[:8]})"


def one_line(text: str) -> str:
    """The text with each run of whitespace collapsed to one space."""
    return " ".join(text.split())
