"""Commands that each run one change to the knowledge graph, generated from a table.

An entity has aspects (topics), which hold groups of claims (facts). An `attribute` is one value of
a claim; a `proposal` is the log record of a change.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import click

from node.cli.command_group import agent_option, combined, json_option
from node.cli.command_help import Command
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import print_json, print_pairs
from node.cli.user_options import general_option


@dataclass(frozen=True, slots=True)
class ChangeCommand:
    """The command for an operation; `arguments` and `options` name fields of its payload."""

    name: str
    operation: str
    summary: str
    arguments: tuple[str, ...]
    example: str
    options: tuple[str, ...] = ()


CLAIM: Final = ("entity", "aspect", "claim_key", "value")
CLAIM_OPTIONS: Final = (
    "group_key",
    "kind",
    "entity_type",
    "confidence",
    "importance",
    "created_at",
)
LINK_OPTIONS: Final = ("strength", "confidence")

CHANGE_COMMANDS: Final[Mapping[str, tuple[str, tuple[ChangeCommand, ...]]]] = {
    "entity": (
        "People, projects, tools and other things.",
        (
            ChangeCommand("create", "create_entity", "Create an entity if it does not exist.",
                          ("name",), "Mnemesh --type project", ("entity_type", "description")),
            ChangeCommand("rename", "rename_entity", "Rename an entity.",
                          ("entity", "new_name"), "Mnemesh 'Mnemesh node'"),
            ChangeCommand("archive", "archive_entity", "Hide an entity and delete its claims.",
                          ("entity",), "Mnemesh", ("force",)),
            ChangeCommand("pin", "pin_entity", "Pin an entity to the top of lists.",
                          ("entity",), "Mnemesh"),
            ChangeCommand("unpin", "unpin_entity", "Unpin an entity.",
                          ("entity",), "Mnemesh"),
            ChangeCommand("alias", "create_entity_alias", "Add an alias for an entity.",
                          ("entity", "alias"), "Mnemesh 'the memory node'"),
            ChangeCommand("unalias", "archive_entity_alias", "Remove an alias by its id.",
                          ("entity", "alias_id"), "Mnemesh 5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876"),
            ChangeCommand("summarise", "write_summary", "Store the summary of an entity.",
                          ("entity", "content"), "Mnemesh 'A memory node for agents.'"),
            ChangeCommand("merge", "merge_entities", "Merge SOURCES into an entity.",
                          ("entity", "sources"), "Mnemesh 'memory node' 'the node'", ("force",)),
            ChangeCommand("undo-merge", "undo_merge", "Undo a merge by its id in the log.",
                          ("proposal_id",), "5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876"),
        ),
    ),
    "aspect": (
        "Named dimensions of an entity, such as `runtime`.",
        (
            ChangeCommand("create", "create_aspect", "Create an aspect if it does not exist.",
                          ("entity", "aspect"), "Mnemesh runtime", ("weight",)),
            ChangeCommand("rename", "rename_aspect", "Rename an aspect.",
                          ("entity", "aspect", "new_name"), "Mnemesh runtime platform"),
            ChangeCommand("archive", "archive_aspect", "Hide an aspect and delete its claims.",
                          ("entity", "aspect"), "Mnemesh runtime", ("force",)),
            ChangeCommand("merge", "merge_aspects", "Merge the claims of SOURCES into an aspect.",
                          ("entity", "aspect", "sources"), "Mnemesh runtime platform 'run time'"),
        ),
    ),
    "claim": (
        "Versioned facts about an entity.",
        (
            ChangeCommand("set", "set_claim_value", "Make VALUE the claim's only current value.",
                          CLAIM, "Mnemesh runtime db Postgres", (*CLAIM_OPTIONS, "force")),
            ChangeCommand("add", "add_claim_value", "Add VALUE to a claim's current values.",
                          CLAIM, "Alice food likes 'green tea'",
                          (*CLAIM_OPTIONS, "replaces", "force")),
            ChangeCommand("archive", "archive_claim_value", "Delete a value by its id.",
                          ("attribute",), "5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876", ("force",)),
            ChangeCommand("restore", "restore_claim_version",
                          "Restore an earlier value by its id.",
                          ("attribute",), "5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876"),
        ),
    ),
    "link": (
        "Links between entities.",
        (
            ChangeCommand("create", "create_link", "Link two entities.",
                          ("source_entity", "link_type", "target_entity"), "Mnemesh uses Postgres",
                          (*LINK_OPTIONS, "aspect", "source_type", "target_type")),
            ChangeCommand("update", "update_link", "Change a link by its id.",
                          ("link",), "5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876 --strength 0.9",
                          ("link_type", "aspect", *LINK_OPTIONS)),
            ChangeCommand("archive", "archive_link", "Hide a link by its id.",
                          ("link",), "5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876"),
        ),
    ),
    "task": (
        "Tasks: entities that can be completed.",
        (
            ChangeCommand("set", "set_task", "Set a task's status, creating it if needed.",
                          ("entity",), "'Paint the hull' --status in_progress",
                          ("status", "expires_at", "retention_until")),
            ChangeCommand("finish", "finish_task", "Close a task.",
                          ("entity",), "'Paint the hull' --keep-until 2027-01-01T00:00:00Z",
                          ("status", "retention_until")),
        ),
    ),
    "assertion": (
        "What someone said about an entity; assertions do not change claims.",
        (
            ChangeCommand("create", "create_assertion", "Record what someone said.",
                          ("entity", "predicate", "content"),
                          "Mnemesh decided 'we keep Postgres' --speaker Ann --evidence minutes.md",
                          ("speaker", "asserted_at", "attribute", "confidence")),
            ChangeCommand("supersede", "supersede_assertion", "Replace an assertion, by its id.",
                          ("assertion", "content"),
                          "5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876 'we use SQLite'", ("speaker",)),
            ChangeCommand("archive", "archive_assertion", "Delete an assertion by its id.",
                          ("assertion",), "5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876"),
            ChangeCommand("link", "link_assertion", "Link an assertion to a claim.",
                          ("assertion", "attribute"), "5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876 "
                          "0a9be2d3-4876-4f1c-9f1c-5f1c0a9be2d3"),
        ),
    ),
}  # fmt: skip
"""The groups of commands with their summaries."""

_OPTIONS: Final[Mapping[str, tuple[str, str]]] = {
    "entity_type": ("--type", "The type of a new entity, such as person, project or tool."),
    "description": ("--description", "A description of the entity."),
    "group_key": ("--group", "The claim's group [general]."),
    "kind": ("--kind", "`attribute` or `constraint`; replacing a constraint requires --force."),
    "confidence": ("--confidence", "Confidence, from 0 to 1."),
    "importance": ("--importance", "Importance, from 0 to 1."),
    "created_at": ("--at", "When it became true: a date, or ISO 8601 with a time zone [now]."),
    "replaces": ("--replaces", "The id or text of the value that this one supersedes."),
    "weight": ("--weight", "Sort weight of the aspect, from 0 to 1 [0.5]."),
    "aspect": ("--aspect", "The aspect of the source entity that the link belongs to."),
    "strength": ("--strength", "Link strength, from 0 to 1."),
    "link_type": ("--type", "The type of the link, such as uses."),
    "source_type": ("--source-type", "The type of the first entity if it is new."),
    "target_type": ("--target-type", "The type of the second entity if it is new."),
    "status": ("--status", "open, in_progress, blocked, done or cancelled."),
    "expires_at": ("--until", "When to cancel the task if it is still unfinished."),
    "retention_until": ("--keep-until", "When to delete the task once it is finished [never]."),
    "speaker": ("--speaker", "Who said it."),
    "asserted_at": ("--at", "When, as ISO 8601 with a time zone [now]."),
    "attribute": ("--claim-id", "The id of the claim it refers to."),
    "force": ("--force", "Also apply to pinned entities and constraints."),
}


change_options: Final = combined(
    click.option("--dry-run", is_flag=True, help="Validate the change without storing it."),
    click.option("--propose", is_flag=True, help="Save the change as a proposal to review later."),
    general_option,
)


def make_command(group: str, row: ChangeCommand) -> click.Command:
    """Build the click command for a table row."""

    @change_options
    @click.option("--reason", default="", metavar="TEXT", help="The reason, recorded in the log.")
    @click.option("--evidence", multiple=True, metavar="TEXT", help="Supporting text; repeatable.")
    @agent_option
    @json_option
    @with_node
    def change(
        node: Node,
        dry_run: bool,
        propose: bool,
        reason: str,
        evidence: tuple[str, ...],
        agent: str | None,
        as_json: bool,
        **payload: Any,
    ) -> None:
        answer = node.call(
            Api.change_ontology,
            operation=row.operation,
            payload={name: value for name, value in payload.items() if value is not None},
            reason=reason,
            evidence=[{"quote": text} for text in evidence] or None,
            agent_id=agent,
            dry_run=dry_run or None,
            propose=propose or None,
        )
        print_json(answer) if as_json else print_change(answer["proposal"], dry_run=dry_run)

    text = f"{row.summary}\n\n\b\nExample:\n  mnemesh ontology {group} {row.name} {row.example}"
    own = [_OPTIONS[name][0] for name in row.options[:2]]
    common = (*own, "--reason", "--dry-run", "--agent", "--json")
    command = click.command(row.name, cls=Command, help=text, common=common)(change)
    options = []
    for name in row.options:
        flag, about = _OPTIONS[name]
        options.append(click.Option([flag, name], is_flag=name == "force", help=about))
    arguments = [
        click.Argument([each], nargs=-1 if each == "sources" else 1, required=True)
        for each in row.arguments
    ]
    command.params = [*arguments, *options, *command.params]
    return command


def print_change(proposal: Mapping[str, Any], *, dry_run: bool = False) -> None:
    """Prints an operation: its status, its result, and its id in the log.

    A dry run stores nothing, so it has no id.
    """
    found = [("operation", proposal["operation"])]
    if dry_run:
        print_pairs([*found, ("status", "valid; nothing was changed")])
        return
    found += [("status", proposal["status"]), *(proposal["result"] or {}).items()]
    print_pairs([*found, ("log", proposal["id"])])
