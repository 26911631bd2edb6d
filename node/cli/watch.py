"""`mnemesh watch`: memories as the node delivers them to an agent."""

from __future__ import annotations

import json
import select
import sys
import time
from typing import Any

import click

from node.cli.command_group import Failure, agent_option, json_option, node_options
from node.cli.command_help import Command
from node.cli.node_api import Node, http_request, is_away, open_node
from node.cli.terminal import json_text, one_line, safe, writer

PAUSE_S = 1.0
"""Seconds between reconnection attempts."""


@click.command(cls=Command)
@agent_option
@click.option(
    "--after",
    type=click.IntRange(min=0),
    metavar="SEQ",
    help="Start after this delivery; 0 starts with the oldest one kept. Default: only new "
    "deliveries.",
)
@click.option(
    "--count", type=click.IntRange(min=1), metavar="N", help="Exit after this many deliveries."
)
@json_option
@node_options
def watch(
    agent: str | None,
    after: int | None,
    count: int | None,
    as_json: bool,
    path: str | None,
    url: str | None,
    token: str | None,
) -> None:
    """Print other agents' memories that match an agent's interests, until Ctrl-C.

    Each line shows the delivery number, the agent that stored the memory, and the text. If the node
    stops, the command reconnects and resumes after the last delivery. To resume after restarting
    your own program, pass the last number it processed to --after.

    \b
    Examples:
      mnemesh watch --agent bob
      mnemesh watch --agent bob --after 0 --count 10 --json
    """
    left = count
    connected = waiting = False
    while left is None or left > 0:
        try:
            if connected:
                time.sleep(PAUSE_S)
            node = open_node(path, url, token)
            request = http_request("watch", {"agent_id": agent, "after": after})
            with node.stream_request(**request) as lines:
                connected = True
                for line in lines:
                    message = _parse(node, line)
                    if "watching" in message and after is None:
                        after = message["after"]
                    if "memory" not in message:
                        if _is_closed():
                            return
                        waiting = False
                        continue
                    click.echo(json_text(line) if as_json else _line(message))
                    after = message["seq"]
                    left = None if left is None else left - 1
                    if left == 0:
                        return
        except Failure as error:
            if not (connected and is_away(error)):
                raise
            if not waiting:
                click.echo("the node is not reachable; waiting for it", err=True)
            waiting = True
        except KeyboardInterrupt:
            return


def _is_closed() -> bool:
    """Whether the reader of standard output, such as `head`, has closed it."""
    poll = select.poll()
    try:
        poll.register(sys.stdout.fileno(), select.POLLERR)
    except OSError:  # not a file
        return False
    return any(event & select.POLLERR for _, event in poll.poll(0))


def _parse(node: Node, line: str) -> dict[str, Any]:
    try:
        message: dict[str, Any] = json.loads(line) if line.strip() else {}
    except ValueError as error:
        raise Failure(f"{node.url} sent a line that is not JSON") from error
    return message


def _line(message: dict[str, Any]) -> str:
    memory = message["memory"]
    return f"{message['seq']}  {safe(writer(memory))}  {safe(one_line(memory['content']))}"


COMMANDS = (watch,)
