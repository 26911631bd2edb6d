"""A command that is declared with `calls` sends its options as the fields that they stand for."""

from __future__ import annotations

import json
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from node.cli.calls import AGENT, Answer, argument, calls, converted, flag, option
from node.cli.node_api import Api
from tests.support.scripted_node import URL, answer_with

ROOT = Path(__file__).parents[3]


@click.command()
@calls(
    Api.recall,
    query=argument("text"),
    limit=option("-l", "--at-most", type=click.INT),
    fast=flag("--fast", help="Quickly."),
    reach="local",
    agent_id=AGENT,
)
def find(answer: Answer) -> None:
    """Find memories."""
    click.echo(f"found {answer['count']}")


@pytest.mark.parametrize(
    ("given", "fields"),
    [
        ("", {}),
        ("-l 3 --fast", {"limit": 3, "fast": True}),
        ("--agent bob --user ann", {"agent_id": "bob", "user_id": "ann"}),
    ],
)
def test_only_constants_and_given_options_are_sent(
    monkeypatch: pytest.MonkeyPatch, given: str, fields: dict[str, object]
) -> None:
    sent = answer_with(monkeypatch, '{"count": 2}')
    done = CliRunner().invoke(find, f"tea {given} --url {URL}")
    assert done.output == "found 2\n"
    assert json.loads(sent[0].body) == {"query": "tea", "reach": "local", **fields}


def test_json_is_printed_instead_of_the_text(monkeypatch: pytest.MonkeyPatch) -> None:
    answer_with(monkeypatch, '{"count": 2}')
    assert CliRunner().invoke(find, f"tea --json --url {URL}").output == '{"count":2}\n'


def test_a_converted_value_is_sent_instead_of_the_given_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    @click.command()
    @calls(Api.recall, query=converted(argument("text"), str.upper))
    def shout(answer: Answer) -> None:
        """Print nothing."""

    sent = answer_with(monkeypatch, "{}")
    CliRunner().invoke(shout, f"tea --url {URL}")
    assert json.loads(sent[0].body) == {"query": "TEA"}


@pytest.mark.slow
def test_mypy_rejects_an_option_that_the_operation_cannot_take(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    head = [
        "import click",
        "from node.cli.calls import argument, calls, converted, flag, option",
        "from node.cli.node_api import Api",
        'calls(Api.list_contradictions, status=option("--status", type=click.Choice(["all"])))',
    ]
    wrong = [
        'calls(Api.list_contradictions, status=option("--status", type=click.Choice(["some"])))',
        'calls(Api.list_contradictions, colour=option("--colour"))',
        'calls(Api.list_contradictions, limit=option("--limit"))',
        'calls(Api.list_contradictions, agent_id=flag("--agent", help=""))',
        'calls(Api.get_agent, name=option("--name"))',
        'calls(Api.get_request, id=argument("number"))',
        'calls(Api.get_agent, name=converted(argument("name"), len))',
        "calls(Api.get_agent)",
    ]
    file = tmp_path / "commands.py"
    file.write_text("\n".join([*head, *wrong]))
    monkeypatch.chdir(ROOT)
    from mypy import api  # not installed for the default tier

    report, _, _ = api.run([str(file), "--follow-imports=silent", f"--cache-dir={tmp_path}"])
    lines = {int(line.split(":")[1]) for line in report.splitlines() if ": error:" in line}
    assert lines == {len(head) + number for number, _ in enumerate(wrong, 1)}, report
