"""`mnemesh ontology claim versions`, `undo` and `explain`: the values that a claim has had.

A claim is addressed by its entity, aspect (topic), group (subtopic) and key. Its kind is
`attribute`, or `constraint` for a rule to follow.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import click

from node.cli.calls import AGENT, Answer, argument, calls, option, value_of
from node.cli.command_group import Failure, agent_option, json_option
from node.cli.command_help import Command
from node.cli.knowledge.changes import print_change
from node.cli.knowledge.entities import VALUE_HEADS, value_line
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import age, one_line, print_json, table
from node.cli.user_options import user_fields

group_option: Final = click.option(
    "--group", default="general", help="The claim's group [general]."
)
GROUP: Final[str] = value_of("group", group_option)


@click.command("versions", cls=Command)
@calls(
    Api.claim_versions,
    entity=argument("entity"),
    aspect=argument("aspect"),
    claim=argument("claim"),
    kind=option(
        "--kind", type=click.Choice(["attribute", "constraint"]), help="The kind [attribute]."
    ),
    group=GROUP,
    agent_id=AGENT,
)
def versions(answer: Answer) -> None:
    """List all values of a claim, newest first.

    \b
    Example:
      mnemesh ontology claim versions Mnemesh runtime db
    """
    table(VALUE_HEADS, [value_line(one) for one in answer["items"]])


@click.command("undo", cls=Command)
@click.argument("entity")
@click.argument("aspect")
@click.argument("claim")
@group_option
@agent_option
@json_option
@with_node
def undo(
    node: Node, entity: str, aspect: str, claim: str, group: str, agent: str | None, as_json: bool
) -> None:
    """Revert a claim to its previous value.

    \b
    Example:
      mnemesh ontology claim undo Mnemesh runtime db
    """
    known = node.call(
        Api.claim_versions, entity=entity, aspect=aspect, group=group, claim=claim, agent_id=agent
    )["items"]
    active = [one for one in known if one["status"] == "active"]
    former = [one["previousAttributeId"] for one in active if one["previousAttributeId"]]
    if not former:
        raise Failure("the claim has no previous value")
    answer = node.call(
        Api.change_ontology,
        operation="restore_claim_version",
        payload={"attribute": former[0]},
        agent_id=agent,
        general="user_id" not in user_fields(),  # it stores no new text
    )
    # Every change is recorded as a proposal, also one that is applied at once.
    print_json(answer) if as_json else print_change(answer["proposal"])


@click.command("explain", cls=Command)
@calls(
    Api.explain_claim,
    entity=argument("entity"),
    aspect=argument("aspect"),
    claim=argument("claim"),
    group=GROUP,
    agent_id=AGENT,
)
def explain(found: Answer) -> None:
    """Show a claim's values with their evidence and any statements that dispute them.

    \b
    Example:
      mnemesh ontology claim explain Mnemesh runtime db
    """
    rows = [(*value_line(one)[1:], one_line(_reasons(one))) for one in found["versions"]]
    for one in found["assertions"]:  # who said what about the claim
        said = f"{one['speaker'] or 'somebody'} {one['predicate']}: {one['content'] or '-'}"
        rows.append(("said", age(one["assertedAt"]), one["id"], one_line(said), "-"))
    table((*VALUE_HEADS[1:], "evidence"), rows)


def _reasons(claim: Mapping[str, Any]) -> str:
    """The evidence of a value, and its source."""
    texts = [str(text) for each in claim["evidence"] for text in each.values()]
    source = claim["sourcePath"] or claim["sourceId"]
    return "; ".join([*texts, source] if source else texts) or "-"


CLAIM_COMMANDS: Final = (versions, undo, explain)
