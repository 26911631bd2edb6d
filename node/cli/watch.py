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
from node.cli.filter_options import query_filters, watch_filter_options
from node.cli.node_api import Node, http_request, is_away, open_node
from node.cli.terminal import json_text, one_line, safe, writer

PAUSE_S = 1.0
"""Seconds between reconnection attempts."""
MAX_BLOCKED_S = 1.0
"""Seconds that the output may hold up the deliveries of one connection. Those that wait may be
erased meanwhile, so the command then asks the node for them again."""


@click.command(cls=Command)
@agent_option
@click.option(
    "--about",
    multiple=True,
    metavar="SUBJECT",
    help="Memories on this subject, in place of the agent's interests; repeatable.",
)
@click.option("--everything", is_flag=True, help="All memories that the agent may read.")
@click.option(
    "--removals",
    is_flag=True,
    help="Also print each new version of a memory, and a notice when it is gone or no longer "
    "passes the filters.",
)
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
@watch_filter_options
@json_option
@node_options
def watch(
    agent: str | None,
    about: tuple[str, ...],
    everything: bool,
    removals: bool,
    by: str | None,
    after: int | None,
    count: int | None,
    as_json: bool,
    path: str | None,
    url: str | None,
    token: str | None,
    **filters: Any,
) -> None:
    """Print other agents' memories that concern an agent, until Ctrl-C.

    The agent's interests decide, unless you give --about, filters or --everything. Pinned rules
    and corrections arrive whatever their subject.

    Each line shows the delivery number, the agent that stored the memory, and the text. If the node
    stops, the command reconnects and resumes after the last delivery. To resume after restarting
    your own program, pass the last number it processed to --after, with the same subjects and
    filters.

    \b
    Examples:
      mnemesh watch --agent bob
      mnemesh watch --agent bob --after 0 --count 10 --json
      mnemesh watch --agent bob --about "suppliers and prices" --tag urgent
    """
    authors = (by,) if by else ()
    subscription = query_filters(
        {
            **filters,
            "agent": authors,
            "about": about,
            "everything": everything or None,
            "removals": removals or None,
        }
    )
    left = count
    connected = False
    waiting = False
    was_blocked = False
    while left is None or left > 0:
        try:
            if connected and not was_blocked:
                time.sleep(PAUSE_S)
            was_blocked = False
            output = _Output()
            node = open_node(path, url, token)
            request = http_request("watch", {"agent_id": agent, "after": after, **subscription})
            with node.stream_request(**request) as lines:
                connected = True
                for line in lines:
                    message = _parse(node, line)
                    if "watching" in message and after is None:
                        after = message["after"]
                    if missed := message.get("missed"):
                        click.echo(_gap(missed, message["after"]), err=True)
                    if "seq" not in message:
                        if _is_closed():
                            return
                        waiting = False
                        continue
                    if not output.print_in_time(json_text(line) if as_json else _line(message)):
                        was_blocked = True
                        break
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


class _Output:
    """Standard output, with the time for which it has held up the deliveries of one connection."""

    def __init__(self) -> None:
        self._blocked_s = 0.0

    def print_in_time(self, text: str) -> bool:
        """Print a line once there is room, unless MAX_BLOCKED_S is over; returns whether it did."""
        began = time.monotonic()
        _poll_output(select.POLLOUT, timeout_ms=None)
        if self._blocked_s + time.monotonic() - began > MAX_BLOCKED_S:
            return False
        click.echo(text)
        self._blocked_s += time.monotonic() - began
        return True


def _gap(missed: int, after: int) -> str:
    return (
        f"warning: missed deliveries after number {after}: {missed}. The node no longer keeps "
        "them; `mnemesh list` shows the memories that are still stored."
    )


def _is_closed() -> bool:
    """Whether the reader of standard output, such as `head`, has closed it."""
    return bool(_poll_output(select.POLLERR, timeout_ms=0) & select.POLLERR)


def _poll_output(wanted: int, timeout_ms: int | None) -> int:
    """Wait for events of standard output; returns those that it has."""
    poll = select.poll()
    try:
        poll.register(sys.stdout.fileno(), wanted)
    except OSError:  # not a file
        return 0
    return sum(events for _, events in poll.poll(timeout_ms))


def _parse(node: Node, line: str) -> dict[str, Any]:
    try:
        message: dict[str, Any] = json.loads(line) if line.strip() else {}
    except ValueError as error:
        raise Failure(f"{node.url} sent a line that is not JSON") from error
    return message


def _line(message: dict[str, Any]) -> str:
    if "removed" in message:
        return f"{message['seq']}  removed  {safe(message['removed'])}"
    memory = message["memory"]
    return f"{message['seq']}  {safe(writer(memory))}  {safe(one_line(memory['content']))}"


COMMANDS = (watch,)
