"""`mnemesh knowledge`: read the knowledge graph.

An entity has aspects (topics), which hold groups of claims (facts); links connect entities.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, cast

import click

from node.cli.calls import AGENT, Answer, argument, calls, option
from node.cli.command_group import CommandGroup, agent_option, json_option
from node.cli.filter_options import AS_OF
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import age, one_line, print_json, print_lines, print_pairs, safe, table

VALUE_HEADS: Final = ("version", "status", "since", "id", "value")
"""The columns of `value_line`."""


@click.group(cls=CommandGroup)
def knowledge() -> None:
    """Browse the knowledge graph: what an agent knows about people, projects and things.

    Entities have aspects, aspects have groups of claims, and a claim has one or more current
    values. Use `mnemesh ontology` to change the graph.

    \b
    Example:
      mnemesh knowledge entities
      mnemesh knowledge tree Mnemesh
      mnemesh knowledge attributes Mnemesh runtime general db --status all
    """


@knowledge.command("entities")
@calls(
    Api.browse_entities,
    q=option("-q", metavar="TEXT", help="Only names containing this text."),
    type=cast(
        "Any", option("--type", metavar="TYPE", help="Only entities of this type, such as person.")
    ),
    limit=option("-l", "--limit", type=click.INT, help="Entities per page, 1 to 200 [50]."),
    offset=option("--offset", type=click.INT, help="Number of entities to skip."),
    agent_id=AGENT,
)
def entities(answer: Answer) -> None:
    """List entities: pinned ones first, then by how many memories mention them.

    \b
    Example:
      mnemesh knowledge entities --type person -q ann
    """
    table(
        ("entity", "type", "claims", "links", "texts", "changed", "id"),
        [
            (
                each["entity"]["name"],
                each["entity"]["entityType"],
                each["attributeCount"] + each["constraintCount"],
                each["dependencyCount"],
                each["entity"]["mentions"],
                age(each["entity"]["updatedAt"]),
                each["entity"]["id"],
            )
            for each in answer["items"]
        ],
    )


@knowledge.command("entity")
@click.argument("entity")
@agent_option
@json_option
@with_node
def entity_facts(node: Node, entity: str, agent: str | None, as_json: bool) -> None:
    """Show an entity with its aliases and links.

    \b
    Example:
      mnemesh knowledge entity Mnemesh
    """
    found = node.call(Api.browse_entity, entity=entity, agent_id=agent)
    if as_json:
        print_json(found)
        return
    one = found["entity"]
    aliases = node.call(Api.list_aliases, one["id"], agent_id=agent)["items"]
    links = node.call(Api.list_links, one["id"], agent_id=agent)["items"]
    task = one.get("task") or {}  # only for an entity that is a task
    print_pairs(
        (
            ("name", one["name"]),
            ("type", one["entityType"]),
            ("other names", [each["alias"] for each in aliases]),
            ("description", one["description"]),
            ("pinned", one["pinned"]),
            ("aspects", found["aspectCount"]),
            ("claims", found["attributeCount"] + found["constraintCount"]),
            ("texts", one["mentions"]),
            ("status", task.get("status")),
            ("kept until", task.get("retentionUntil")),
            ("id", one["id"]),
        )
    )
    if links:
        click.echo()
        table(("from", "link", "to", "why"), [link_line(each) for each in links])


def link_line(link: Mapping[str, Any]) -> tuple[object, ...]:
    """A link as a row: source, type, target, reason."""
    ends = link["sourceEntityName"], link["dependencyType"], link["targetEntityName"]
    return (*ends, link["reason"])


@knowledge.command("tree")
@calls(
    Api.outline_entity,
    entity=argument("entity"),
    depth=option(
        "--depth",
        type=click.IntRange(1, 3),
        default=3,
        help="1: aspects; 2: aspects and groups; 3: everything [3].",
    ),
    max_aspects=100,
    max_groups=100,
    max_claims=200,
    as_of=AS_OF,
    agent_id=AGENT,
)
def tree(answer: Answer) -> None:
    """Show all claims of an entity by aspect and group.

    \b
    Example:
      mnemesh knowledge tree Mnemesh
    """
    click.echo(safe(f"{answer['entity']['name']}  ({answer['entity']['entityType']})"))
    print_lines(tree_lines(answer["items"]))


def tree_lines(aspects: Iterable[Mapping[str, Any]]) -> Iterable[str]:
    """Aspects, groups and claims, each level indented by two blanks."""
    for aspect in aspects:
        yield f"  {aspect['aspect']['name']}{_hidden(aspect, 'groups')}"
        for group in aspect["groups"]:
            yield f"    {group['groupKey']}{_hidden(group, 'claims')}"
            for claim in group["claims"]:
                value = one_line(claim["preview"] or "-")
                more = claim["activeCount"] - 1
                others = f"  (+{more})" if more > 0 else ""
                yield f"      {claim['claimKey']}: {value}{others}"


def _hidden(level: Mapping[str, Any], below: str) -> str:
    """The number of claims, for a tree level whose children are not all shown."""
    count = level["groupCount" if below == "groups" else "claimCount"]
    return f"  (claims: {level['claimCount']})" if count > len(level[below]) else ""


@knowledge.command("aspects")
@calls(Api.browse_aspects, entity=argument("entity"), as_of=AS_OF, agent_id=AGENT)
def aspects(answer: Answer) -> None:
    """List the aspects of an entity.

    \b
    Example:
      mnemesh knowledge aspects Mnemesh
    """
    table(("aspect", "claims", "constraints", "id"), map(_aspect_line, answer["items"]))


def _aspect_line(item: Mapping[str, Any]) -> Sequence[object]:
    aspect = item["aspect"]
    return aspect["name"], item["attributeCount"], item["constraintCount"], aspect["id"]


@knowledge.command("groups")
@calls(
    Api.browse_groups,
    entity=argument("entity"),
    aspect=argument("aspect"),
    as_of=AS_OF,
    agent_id=AGENT,
)
def groups(answer: Answer) -> None:
    """List the groups of claims in an aspect.

    \b
    Example:
      mnemesh knowledge groups Mnemesh runtime
    """
    table(
        ("group", "claims", "changed"),
        [
            (each["groupKey"], each["claimCount"], age(each["latestUpdatedAt"]))
            for each in answer["items"]
        ],
    )


@knowledge.command("claims")
@calls(
    Api.browse_claims,
    entity=argument("entity"),
    aspect=argument("aspect"),
    group=argument("group"),
    as_of=AS_OF,
    agent_id=AGENT,
)
def claims(answer: Answer) -> None:
    """List the claims of a group with their current values.

    \b
    Example:
      mnemesh knowledge claims Mnemesh runtime general
    """
    table(
        ("claim", "values", "changed", "value"),
        [
            (
                each["claimKey"],
                each["activeCount"],
                age(each["latestUpdatedAt"]),
                one_line(each["preview"] or "-"),
            )
            for each in answer["items"]
        ],
    )


@knowledge.command("attributes")
@calls(
    Api.browse_values,
    entity=argument("entity"),
    aspect=argument("aspect"),
    group=argument("group"),
    claim=argument("claim"),
    status=option(
        "--status",
        type=click.Choice(["active", "superseded", "deleted", "all"]),
        help="Filter values by status [active].",
    ),
    as_of=AS_OF,
    agent_id=AGENT,
)
def attributes(answer: Answer) -> None:
    """List a claim's values, newest first.

    \b
    Example:
      mnemesh knowledge attributes Mnemesh runtime general db --status all
    """
    table(VALUE_HEADS, map(value_line, answer["items"]))


def value_line(claim: Mapping[str, Any]) -> Sequence[object]:
    """A value of a claim as a row."""
    since = age(claim["createdAt"])
    content = one_line(claim["content"] or "-")
    return claim["version"], claim["status"], since, claim["id"], content


@knowledge.command("hygiene")
@calls(
    Api.check_graph,
    limit=option(
        "-l", "--limit", type=click.INT, help="Maximum findings of each kind, 1 to 200 [50]."
    ),
    agent_id=AGENT,
)
def hygiene(answer: Answer) -> None:
    """List entities with suspicious names or no known facts, and ambiguous names.

    \b
    Example:
      mnemesh knowledge hygiene
    """
    found = [(one["name"], one["reason"], one["id"]) for one in answer["suspiciousEntities"]]
    for one in answer["duplicateEntities"]:
        found += [(one["canonicalName"], "same_name", each) for each in one["ids"]]
    table(("entity", "why", "id"), found)


@knowledge.command("communities")
@calls(
    Api.list_communities,
    limit=option(
        "-l", "--limit", type=click.INT, help="Maximum number of communities, 1 to 200 [50]."
    ),
    agent_id=AGENT,
)
def communities(answer: Answer) -> None:
    """List clusters of closely linked entities.

    \b
    Example:
      mnemesh knowledge communities
    """
    table(("entities", "cohesion", "community"), map(_community_line, answer["items"]))


def _community_line(found: Mapping[str, Any]) -> Sequence[object]:
    """A community as a row; `cohesion` is the share of its link strength that stays inside it."""
    return found["member_count"], found["cohesion"], one_line(found["summary"])


COMMANDS = (knowledge,)
