"""Output at any width and in any encoding: nothing is cut, nothing fails."""

from __future__ import annotations

import io
import json
import re
import sys

import click
import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from node.cli.command_group import CommandGroup, Failure
from node.cli.terminal import json_text, table

WORDS = st.text("abcdef0123456789-é漢", min_size=1, max_size=60)


def printed(width: int, heads: list[str], rows: list[list[str]]) -> str:
    """What a pipe gets when COLUMNS is set."""

    @click.command()
    def show() -> None:
        table(heads, rows)

    return CliRunner(env={"COLUMNS": str(width)}).invoke(show).output


@given(
    st.integers(20, 200),
    st.integers(1, 7).flatmap(
        lambda n: st.lists(st.lists(WORDS, min_size=n, max_size=n), min_size=1, max_size=4)
    ),
)
def test_always_every_cell_is_printed_as_a_whole(width: int, rows: list[list[str]]) -> None:
    heads = [f"head{number}" for number in range(len(rows[0]))]
    words = re.split(r"\s+", printed(width, heads, rows))
    assert [cell for row in rows for cell in row if cell not in words] == []


def test_a_row_without_room_becomes_lines() -> None:
    assert printed(40, ["id", "state", "due"], [["e" * 30, "certified", "2026-09-01"]]) == (
        f"id     {'e' * 30}\nstate  certified\ndue    2026-09-01\n"
    )


def test_a_text_is_not_wrapped_into_a_narrow_strip() -> None:
    heads = ["id", "created", "agent", "type", "text"]
    first_cells = ["e" * 36, "2y ago", "default", "fact"]
    assert "text     Fixed the kiln door\n" in printed(
        80, heads, [[*first_cells, "Fixed the kiln door"]]
    )
    assert "fact   Kiln" in printed(80, heads, [[*first_cells, "Kiln"]])
    assert "fact   Fixed the" in printed(120, heads, [[*first_cells, "Fixed the kiln door " * 9]])


@pytest.mark.parametrize("charset", ["ascii", "latin-1", "utf-8"])
def test_no_encoding_of_the_terminal_makes_a_command_fail(charset: str) -> None:
    text = "Grüße 漢字 \N{GRINNING FACE} \udce9"

    @click.group(cls=CommandGroup)
    def program() -> None:
        """A program."""

    @program.command()
    def show() -> None:
        table(["name", "text"], [["a", text]])
        click.echo(json_text(json.dumps({"text": text}, ensure_ascii=False)))
        raise Failure(f"no {text}")

    result = CliRunner(charset=charset).invoke(program, ["show"])
    assert result.exit_code == 1, result.exception
    (line,) = [line for line in result.stdout.splitlines() if line.startswith("{")]
    assert json.loads(line) == {"text": text}


def test_a_pipe_gets_one_line_for_each_row(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("COLUMNS", raising=False)
    monkeypatch.setattr(sys, "stdout", io.StringIO())
    table(["id", "text"], [["1" * 200, "word " * 40], ["2", "two\nlines"]])
    _, _, *rows = sys.stdout.getvalue().strip().splitlines()
    assert [row.split() for row in rows] == [["1" * 200, *["word"] * 40], ["2", "two", "lines"]]
