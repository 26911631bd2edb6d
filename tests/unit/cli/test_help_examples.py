"""The help texts: commands by group, and examples that the program accepts."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from importlib import import_module

import click
import pytest
from click.testing import CliRunner

from node.cli.command_help import HEADINGS, Command
from node.cli.main import COMMON, GROUPS, cli
from ops.tooling.reference import commands

COMMANDS = commands(cli)

EXAMPLE = re.compile(r"\bmnemesh (?!COMMAND)([^|;`]+)")


def examples(help_text: str) -> Iterator[list[str]]:
    """The arguments of each command in the lines that are printed as they are."""
    for block in help_text.split("\b\n")[1:]:
        for line in block.partition("\n\n")[0].splitlines():
            for found in EXAMPLE.finditer(line):
                command = re.sub(r"\$\(.*?\)", "output", found[1].partition("   ")[0])
                yield shlex.split(command, comments=True)


def section(text: str, heading: str) -> list[str]:
    """The lines below a heading of a help text."""
    block = text.partition(f"\n{heading}:\n")[2].partition("\n\n")[0]
    return [line.strip() for line in block.splitlines()]


def wrong(arguments: list[str]) -> str | None:
    """Why the program would refuse these arguments."""
    command: click.Command = cli
    rest = list(arguments)
    while isinstance(command, click.Group) and rest and not rest[0].startswith("-"):
        name = rest.pop(0)
        found = command.get_command(click.Context(command), name)
        if found is None:
            return f"No such command '{name}'"
        command = found
    try:
        command.make_context("mnemesh", [each for each in rest if each != "--help"])
    except click.UsageError as error:
        text = error.format_message()
        return None if text.endswith("does not exist.") else text  # a file of the example
    return None


def test_the_topics_have_every_command_of_their_modules_once() -> None:
    modules = {module for group in GROUPS.values() for module in group}
    there = [each.name for name in modules for each in import_module(f"node.cli.{name}").COMMANDS]
    assert sorted(there) == sorted(cli.list_commands(click.Context(cli)))


def test_the_short_help_explains_a_dozen_commands_and_has_one_line_for_each_topic() -> None:
    text = CliRunner().invoke(cli, ["--help"], terminal_width=78).output
    common, topics = (section(text, f"{each} commands") for each in ("Common", "More"))
    assert (len(common), len(topics)) == (12, len(GROUPS))
    named = [name for line in topics for name in re.split(r"\s{2,}", line)[1].split(", ")]
    assert sorted([*COMMON, *named]) == sorted(name for name in COMMANDS if " " not in name)


def test_the_full_help_explains_every_command_and_the_exit_codes() -> None:
    text = CliRunner().invoke(cli, ["--help-all"], terminal_width=300).output
    shown = dict(line.split(None, 1) for topic in GROUPS for line in section(text, topic))
    assert shown == {
        name: each.get_short_help_str(200) for name, each in COMMANDS.items() if " " not in name
    }
    assert "2  the node cannot be reached" in section(text, "Exit codes")


def test_common_options_come_first_and_the_connection_last() -> None:
    text = CliRunner().invoke(cli, ["recall", "--help"], terminal_width=300).output
    assert re.findall(r"^(\w[\w ]*):$", text, re.M) == [*HEADINGS]
    flags = [[line.split()[0].rstrip(",") for line in section(text, each)] for each in HEADINGS]
    assert flags[0][:3] == ["--user", "--agent", "--limit"]
    assert ("--deadline" in flags[1], "--since" in flags[2]) == (True, True)
    assert flags[3] == ["--path", "--url", "--token"]


def test_every_option_is_in_the_help_once() -> None:
    for name, command in COMMANDS.items():
        if isinstance(command, Command):
            text = command.get_help(click.Context(command, terminal_width=400))
            shown = [line for heading in HEADINGS for line in section(text, heading)]
            options = [each for each in command.params if isinstance(each, click.Option)]
            listed = sum(line.startswith("-") for line in shown)
            assert listed == 1 + sum(not each.hidden for each in options), name  # with --help


@pytest.mark.slow
@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_has_an_example_that_parses(name: str) -> None:
    command = COMMANDS[name]
    shown = list(examples(command.help or ""))
    assert {shlex.join(each): wrong(each) for each in shown if wrong(each)} == {}
    assert shown
