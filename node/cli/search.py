"""`mnemesh recall`: search the memories."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final, Literal, cast

import click

from node.cli.command_group import agent_option, json_option
from node.cli.command_help import Command
from node.cli.filter_options import given_filters, hit_filter_options
from node.cli.highlight import excerpt, highlighted, word_pattern
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import Styled, created, print_json, print_lines, safe, table, writer
from node.cli.times import local_now
from node.cli.user_options import all_users_option, no_general_option
from node.search.degraded import warnings

if TYPE_CHECKING:
    from mnemesh.types import HitFilters

ADVICE: Final = {
    "late": "timed out; allow more time with `--deadline`",
    "busy": "it is handling too many queries; try again in a moment",
    # A node is in quarantine while it may have missed a deletion.
    "quarantined": "it sends nothing while either node is in quarantine; see `mnemesh status`",
    "refused": "its `ask.serve` is false, or it does not know yet that this node is a member",
    "error": "the search failed there; see that node's log",
    "unreachable": "the connection was closed; see `mnemesh status`",
}
"""Reasons why a member did not answer, with remedies."""


@click.command(
    cls=Command, common=("--user", "--agent", "--limit", "--full", "--explain", "--json")
)
@click.argument("query")
@agent_option
@all_users_option
@no_general_option
@click.option(
    "--limit",
    type=click.IntRange(1, 50),
    default=10,
    show_default=True,
    help="Maximum number of results.",
)
@click.option(
    "--around",
    type=click.IntRange(0, 3),
    help="Also show this many conversation turns or file chunks before and after each result.",
)
@click.option("--superseded", is_flag=True, help="Include superseded memories.")
@click.option(
    "--fast",
    is_flag=True,
    help="Search by vector alone, without keywords, the knowledge graph or other nodes. Cold "
    "memories are still found.",
)
@click.option(
    "--reach",
    type=click.Choice(["local", "auto", "mesh"]),
    help="mesh: also query other nodes in the agent's project; auto: only if local results are "
    "weak. Default: search.reach in agent.yaml.",
)
@click.option("--explain", is_flag=True, help="Show the score breakdown and search stages.")
@click.option("--full", is_flag=True, help="Show full texts instead of excerpts.")
@click.option(
    "--now",
    metavar="TIME",
    help='Reference time for words like "yesterday": 2026-08-01T12:00:00+02:00, a zone such as '
    "Asia/Tokyo, or 2026-08-01T12:00[Asia/Tokyo]; default: the local time.",
)
@hit_filter_options
@click.option(
    "--deadline",
    type=click.IntRange(1, 60_000),
    metavar="MS",
    help="Return the results found so far after this many milliseconds.",
)
@json_option
@with_node
def recall(
    node: Node,
    query: str,
    agent: str | None,
    by: str | None,
    limit: int,
    around: int | None,
    superseded: bool,
    fast: bool,
    reach: Literal["local", "auto", "mesh"] | None,
    explain: bool,
    full: bool,
    now: str | None,
    deadline: int | None,
    as_json: bool,
    **filters: Any,
) -> None:
    """Search memories by meaning and by keyword, best match first.

    Shows score, age, agent, tier and text. The tier is hot (in-memory graph), cold (PostgreSQL),
    mesh (another node) or unsigned (another node, without the agent's signature). In a terminal,
    words from QUERY are highlighted unless NO_COLOR is set. Long texts are shortened to the part
    around the first match.

    \b
    Examples:
      mnemesh recall "when do we deploy?"
      mnemesh recall "deploy" --agent bob --limit 3 --explain
      mnemesh recall "deploy" --tag ops --since 7d
      mnemesh recall "where does Ada live?" --as-of 2024-06-01
      mnemesh recall "what is the dog called?" --around 1
      mnemesh recall "deploy" --reach mesh --explain
      mnemesh recall "deploy" --json | jq -r '.results[].content'
    """
    wanted = given_filters(filters)
    if now is None and "as_of" not in wanted:
        now = local_now()
    answer = node.call(
        Api.recall,
        query=query,
        agent_id=agent or by,
        about=by,
        limit=limit,
        around=around,
        now=now,
        include_superseded=superseded or None,
        fast=fast or None,
        reach=reach,
        explain=explain or None,
        deadline_ms=deadline,
        filters=cast("HitFilters", wanted) or None,
    )
    if as_json:
        print_json(answer)
        return
    hits = answer["results"]
    words = word_pattern(query)
    for hit in hits:
        hit["content"] = _hit_text(hit, words, full=full)
    for rule in answer["constraints"]:
        click.echo(f"rule for {safe(rule['entity'])}: {safe(rule['content'])}")
    if not hits and answer["meta"]["weak"]:
        click.echo("no good results: all matches are weak (below search.min_score)")
    elif not hits:
        click.echo("no results")
    elif explain:
        table(
            ("score", "cosine", "words", "by", "created", "agent", "tier", "id and text"),
            [_explained(hit) for hit in hits],
        )
        for stage in answer["meta"]["stages"]:
            click.echo(safe(f"{stage['name']}: {stage['count']} in {stage['durationMs']:.1f} ms"))
    else:
        table(("score", "created", "agent", "tier", "text"), [_hit(hit) for hit in hits])
    if "mesh" in answer:
        _print_mesh(node, answer["mesh"], is_empty=not hits)
    print_lines(warnings(answer["meta"]["degraded"]), err=True)


def _hit_text(hit: dict[str, Any], words: re.Pattern[str] | None, *, full: bool) -> str:
    """A hit's text with the query's words marked, then its neighbours, source and remarks."""

    def marked(content: str) -> str:
        return highlighted(content if full else excerpt(content, words), words)

    text = marked(hit["content"])
    for neighbour in hit.get("around", ()):
        text += click.style(f"\n{_neighbour_label(hit, neighbour)}: ", dim=True)
        text += marked(neighbour["content"])
    if "claim" in hit:  # its path in the knowledge graph
        text += click.style(f"\n{safe(hit['claim'])}", dim=True)
    elif hit["source_id"] is not None:
        text += click.style(f"\nfrom {safe(hit['source_id'])}", dim=True)
    if rivals := hit.get("conflicts_with"):
        text += click.style(f"\nconflicts with {safe(rivals)}", fg="yellow")
    if dates := [tag for tag in hit["tags"] if tag.startswith(("from:", "until:"))]:
        text += click.style(f"\n{safe(dates)}", dim=True)
    for each in hit.get("outdated", ()):
        ended = f"{each['fact']} outdated since {each['since']}".lstrip()
        text += click.style(f"\n{safe(ended)}", fg="yellow")
    return text


def _print_mesh(node: Node, mesh: dict[str, Any], *, is_empty: bool) -> None:
    """Print the queried members; with `--explain`, one line each.

    For an empty result, also print the reason and a remedy.
    """
    from node.cli.members import labels  # most recalls ask no other node

    if not mesh["asked"]:
        click.echo(f"no other node was asked: {safe(mesh['reason'])}")
        return
    click.echo(
        f"asked {mesh['asked']} of {mesh['members']} other nodes, {mesh['answered']} answered"
    )
    if unreachable := mesh["unreachable"]:
        click.echo(
            f"{unreachable} of {mesh['members']} could not be reached; see `mnemesh members`"
        )
    if mesh["reason"]:
        click.echo(f"their answers are missing: {safe(mesh['reason'])}")
    named = labels(node) if mesh["late"] or "nodes" in mesh else str
    for late in mesh["late"]:
        why = ADVICE.get(late["why"], late["why"])
        click.echo(safe(f"no answer from {named(late['node'])}: {why}"))
    if is_empty and not mesh["late"] and not mesh["reason"]:
        click.echo(
            "they found nothing: an agent finds only what others in its project share, never "
            "private memories"
        )
    if "nodes" in mesh:
        table(
            ("node", "answer", "ms", "bound", "results"),
            [
                (
                    named(each["node"]),
                    each["status"],
                    each["durationMs"],
                    f"{each['bound']:.3f}",  # estimated best score of its memories
                    each["hits"],
                )
                for each in mesh["nodes"]
            ],
        )


def _neighbour_label(hit: dict[str, Any], neighbour: dict[str, Any]) -> str:
    """The side of a neighbour, with its author if that is not the hit's."""
    side = neighbour["side"]
    if neighbour["agent_id"] == hit["agent_id"]:
        return str(side)
    return f"{side}, {safe(neighbour['agent'] or neighbour['agent_id'])}"


def _hit(hit: dict[str, Any]) -> tuple[object, ...]:
    return (
        f"{hit['score']:.3f}",
        created(hit),
        writer(hit),
        _tier(hit),
        Styled(hit["content"]),
    )


def _tier(hit: dict[str, Any]) -> str:
    if hit.get("unconfirmed"):
        return "unconfirmed"
    return str(hit["tier"]) if hit.get("verified", True) else "unsigned"


def _explained(hit: dict[str, Any]) -> tuple[object, ...]:
    score, *rest = _hit(hit)
    parts = (f"{hit['cosine']:.3f}", f"{hit['words']:.3f}", hit["source"])
    shares = ", ".join(
        f"{name} {each['part']:+.3f}"
        for name, each in sorted(hit["explain"].items(), key=lambda pair: -pair[1]["part"])
        if round(each["part"], 3)
    )
    shares += f"; relevance {hit['relevance']:.3f}"
    text = f"{safe(hit['id'])}\n{hit['content']}\n{click.style(safe(shares), dim=True)}"
    return (score, *parts, *rest[:-1], Styled(text))


COMMANDS = (recall,)
