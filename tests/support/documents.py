"""What texts for operators name: commands, options, metrics and settings that must exist."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator

import click

from node.cli.main import cli
from node.config.load import Config
from node.config.reload import flatten
from ops.tooling.reference import NOTICE, ROOT, metrics

GENERATED = [x for x in ROOT.glob("docs/**/*.md") if x.read_text("utf-8").startswith(NOTICE)]
MANUAL = [page for page in ROOT.glob("docs/**/*.md") if page not in GENERATED]
"""The pages of the manual that are not generated."""
CALL = re.compile(r"(?:^|[\s`(/])mnemesh(?= [a-z])(?P<rest>[^`\n|;&#)]*)", re.M)
KEY = re.compile(r"`([a-z0-9_]+(?:\.[a-z0-9_]+)+)`")
FILES = {"agent.yaml", "database.dump", "log.jsonl"}
IGNORED = {"auth.login", "gossip.views"}
"""Keys of the first release that the changelog names."""
SUFFIXES = ("_bucket", "_sum", "_count")


def unknown_commands(code: str) -> list[str]:
    """Calls of `mnemesh` in some code whose command or option does not exist."""
    return [fault for match in CALL.finditer(code) for fault in _faults(match["rest"])]


def code_of(page: str) -> str:
    """The shell blocks, indented lines and text between backticks of a Markdown page."""
    blocks = re.findall(r"^```(?:ba)?sh\n(.*?)^```", page, re.M | re.S)
    prose = re.sub(r"(?ms)^```.*?^```", "", page)
    lines = [line for line in prose.splitlines() if line.startswith("    ")]
    inline = [each.replace("\n", " ") for each in re.findall(r"`([^`]+)`", prose)]
    return "\n".join([*blocks, *lines, *inline])


def unknown_metrics(text: str) -> set[str]:
    """Names that look like metrics of mnemesh but are none."""
    known = {name for name, *_ in metrics()}
    histograms = {name for name, kind, *_ in metrics() if kind == "histogram"}
    known |= {name + suffix for name in histograms for suffix in SUFFIXES}
    return set(re.findall(r"\bmnemesh_[a-z0-9_]+", text)) - known


def unknown_keys(page: str) -> set[str]:
    """Names between backticks that look like settings but are none."""
    keys = {*flatten(Config()), *IGNORED}
    sections = {key.partition(".")[0] for key in keys}
    return {
        name
        for name in KEY.findall(page)
        if name.partition(".")[0] in sections
        and not any(f"{key}.".startswith(f"{name}.") for key in keys)
    } - FILES


def _faults(rest: str) -> Iterator[str]:
    command: click.Command = cli
    try:
        words = shlex.split(rest)
    except ValueError:
        words = rest.split()
    for word in words:
        if isinstance(command, click.Group) and not word.startswith("-"):
            found = command.get_command(click.Context(command), word)
            if found is None:
                yield f"mnemesh{rest}: no command {word}"
                return
            if found.name == "verify":  # the offline verifier parses its own arguments
                return
            command = found
        elif word.startswith("-") and word != "-":
            options = {
                name for each in command.params for name in (*each.opts, *each.secondary_opts)
            }
            if word.partition("=")[0] not in options | {"--help", "--version"}:
                yield f"mnemesh{rest}: no option {word}"
