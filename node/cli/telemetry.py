"""`mnemesh telemetry`: the node's local measurements and logged recalls (memory searches)."""

from __future__ import annotations

import click

from node.cli.calls import Answer, calls, flag, option, value_of
from node.cli.command_group import CommandGroup, agent_option, combined, json_option
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import age, one_line, print_json, table
from node.cli.user_options import all_users_option


@click.group(cls=CommandGroup)
def telemetry() -> None:
    """Show request counts, durations, errors and logged recalls. Nothing leaves the node.

    `GET /metrics` exposes these and more for Prometheus.

    \b
    Example:
      mnemesh telemetry usage
    """


@telemetry.command("usage")
@json_option
@with_node
def usage(node: Node, as_json: bool) -> None:
    """Show call counts and durations per operation since startup.

    \b
    Example:
      mnemesh telemetry usage
    """
    routes = node.call(Api.usage)["endpoints"]
    times = node.call(Api.latency)
    if as_json:
        print_json({"endpoints": routes, "latency": times})
        return
    table(
        ("requests", "errors", "ms each", "route"),
        [
            (one["count"], one["errors"], f"{one['totalLatencyMs'] / one['count']:.1f}", route)
            for route, one in sorted(routes.items(), key=lambda each: -each[1]["count"])
            if one["count"]
        ],
    )
    click.echo()
    table(
        ("p50 ms", "p95 ms", "p99 ms", "operation"),
        [(one["p50"], one["p95"], one["p99"], name) for name, one in times.items()],
    )


@telemetry.command("errors")
@json_option
@with_node
def errors(node: Node, as_json: bool) -> None:
    """Show recent warnings and errors from the node's log.

    \b
    Example:
      mnemesh telemetry errors
    """
    found = node.call(Api.recent_errors)["errors"]
    if as_json:
        print_json(found)
        return
    table(
        ("age", "level", "part", "message"),
        [
            (
                age(one["timestamp"]),
                one["level"],
                one["category"],
                ": ".join(filter(None, (one["message"], one.get("error", {}).get("message")))),
            )
            for one in found
        ],
    )


@telemetry.command("recalls")
@calls(
    Api.recall_log,
    no_hits=flag("--no-hits", help="Only queries with no results."),
    limit=option(
        "--limit",
        type=click.IntRange(1, 500),
        default=50,
        show_default=True,
        help="Maximum number of results.",
    ),
    # Like --user, --all-users is added to the request along with the agent.
    agent_id=value_of("agent", combined(agent_option, all_users_option)),
)
def recalls(answer: Answer) -> None:
    """Show agents' queries and their results, to check recall quality.

    Disabled unless `telemetry.recall_qa_enabled` is set in agent.yaml.

    \b
    Example:
      mnemesh telemetry recalls --no-hits
    """
    table(
        ("age", "agent", "ms", "hits", "question", "best hit"),
        [
            (
                age(one["createdAt"]),
                one["agent"],
                round(one["durationMs"]),
                len(one["results"]),
                one_line(one["query"]),
                one_line(one["results"][0]["content"] or "-") if one["results"] else "-",
            )
            for one in answer["items"]
        ],
    )
    if not answer["enabled"]:
        click.echo(
            "set telemetry.recall_qa_enabled: true in agent.yaml, then run `mnemesh reload`",
            err=True,
        )


COMMANDS = (telemetry,)
