"""`mnemesh hold`: legal holds, which block all deletion of records until released."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal

import click

from node.cli.calls import (
    CURSOR,
    Answer,
    argument,
    calls,
    calls_for_step,
    converted,
    exit_unless_complete,
    flag,
    value_of,
)
from node.cli.command_group import EXISTING_FILE, CommandGroup, json_option
from node.cli.node_api import Api, Node, with_node
from node.cli.privacy.other_nodes import UNKNOWN_USER, covered_by, print_outcomes, unconfirmed_by
from node.cli.privacy.subject_list import memory_parts
from node.cli.privacy.user_options import AGENT_OF_USER, PROJECT_OF_USER, USER_ID
from node.cli.terminal import next_page, print_json, print_pairs, table
from node.cli.times import day

if TYPE_CHECKING:
    from mnemesh.types import ScopeInput

MAX_HELD: Final = 10_000
"""Maximum memories per hold."""
GROUNDS: Final = (*(f"gdpr-17-3-{letter}" for letter in "abcde"), "law", "other")
ground_option: Final = click.option(
    "--ground",
    type=click.Choice(GROUNDS),
    required=True,
    help="Why the records must be kept, such as gdpr-17-3-e for legal claims. Stated in "
    "certificates.",
)
by_option: Final = click.option(
    "--by",
    metavar="TEXT",
    help="Who requested the hold, such as a case number; default: the caller. Not stated in "
    "certificates.",
)
review_option: Final = click.option(
    "--review",
    "review_date",
    callback=day,
    metavar="DATE",
    help="When to review the hold, such as 2027-06-30; `mnemesh status` reminds you.",
)
# Typed as Any, because mypy cannot match computed choices with the literals of the client.
GROUND: Final[Any] = value_of("ground", ground_option)
BY: Final[str | None] = value_of("by", by_option)
REVIEW_DATE: Final[str | None] = value_of("review_date", review_option)


@click.group(cls=CommandGroup)
def hold() -> None:
    """Place legal holds, which protect records from deletion until released.

    Erasure, forget and retention delete everything else, and keep held records where no agent can
    read them. The certificate lists them as retained. They are deleted within seconds of the
    release.

    A hold and its release reach every other node by themselves, also one that is down now. Until
    all have confirmed, the commands name the nodes that are missing, and exit with 2.

    \b
    Example:
      mnemesh hold agent bob --ground gdpr-17-3-e
    """


def _hold_command(kind: Literal["agent", "project"]) -> click.Command:
    def scope_of(name_or_id: str) -> ScopeInput:
        return {"kind": kind, "id": name_or_id}

    @hold.command(kind)
    @calls_for_step(
        Api.place_hold,
        scope=converted(argument("scope", metavar="NAME_OR_ID"), scope_of),
        ground=GROUND,
        by=BY,
        review_date=REVIEW_DATE,
    )
    def command(answer: Answer) -> None:
        _print_hold(answer)

    command.help = (
        f"Hold all records of the {kind} NAME_OR_ID.\n\n    This {kind} cannot be erased until the "
        f"hold is released.\n\n    \b\n    Example:\n      mnemesh hold {kind} bob --ground "
        'gdpr-17-3-e --by "file 12/26" --review 2027-06-30\n    '
    )
    return command


_hold_command("agent")
_hold_command("project")


@hold.command("user")
@calls_for_step(
    Api.hold_user,
    user_id=USER_ID,
    agent_id=AGENT_OF_USER,
    project=PROJECT_OF_USER,
    all_agents=flag("--all-agents", help="Every agent on all nodes, including later ones."),
    ground=GROUND,
    by=BY,
    review_date=REVIEW_DATE,
)
def hold_user(answer: Answer) -> None:
    """Hold the present and future memories of the user ID.

    This node refuses to erase the user until the hold is released.

    \b
    Example:
      mnemesh hold user ann@example.org --all-agents --ground gdpr-17-3-e
    """
    _print_hold(answer)


@hold.command("selection")
@click.argument("file", type=EXISTING_FILE)
@ground_option
@by_option
@review_option
@json_option
@with_node
def hold_selection(node: Node, file: Path, as_json: bool, **given: Any) -> None:
    """Hold the memories listed in FILE, the reviewed output of `mnemesh subject search -o FILE`.

    Logged queries are not held. A list of more than 10,000 memories is split into several holds.

    \b
    Example:
      mnemesh subject search "Ann Example" -o kept.jsonl
      mnemesh hold selection kept.jsonl --ground gdpr-17-3-e --by "file 12/26"
    """
    parts, _ = memory_parts(node, file, MAX_HELD)
    answers = []
    for part in parts:
        answers.append(node.call_long(Api.place_hold, **part, **given))
        print_json(answers[-1]) if as_json else _print_hold(answers[-1])
    exit_unless_complete(answers)


@hold.command("memory")
@calls_for_step(
    Api.place_hold,
    memories=argument("ids", nargs=-1, required=True, metavar="ID..."),
    ground=GROUND,
    by=BY,
    review_date=REVIEW_DATE,
)
def hold_memory(answer: Answer) -> None:
    """Hold individual memories that this node stores.

    \b
    Example:
      mnemesh hold memory 1b4e28ba-2fa1-11d2-883f-0016d3cca427 --ground law
    """
    _print_hold(answer)


@hold.command("list")
@calls(Api.list_holds, released=flag("--released", help="Include released holds."), cursor=CURSOR)
def hold_list(page: Answer) -> None:
    """List the holds on this node, newest first, and the nodes that have not confirmed them.

    \b
    Example:
      mnemesh hold list
    """
    dates = ["placed", "review"]
    if any(each["released_at"] for each in page["holds"]):
        dates.append("released")
    table(
        ("hold", "covers", "ground", "by", *dates, "unconfirmed"),
        [
            (
                each["hold"],
                covered_by(each),
                each["ground"],
                each["placed_by"],
                *((each[f"{name}_at"] or "-")[:10] for name in dates),
                unconfirmed_by(each),
            )
            for each in page["holds"]
        ],
    )
    next_page(page)


@hold.command("release")
@calls_for_step(Api.release_hold, id=argument("number", type=click.IntRange(min=1), metavar="HOLD"))
def hold_release(answer: Answer) -> None:
    """Release a hold, by its number in `mnemesh hold list`.

    Erased or forgotten records that only this hold retained are deleted now, and an addendum to the
    certificate records this.

    \b
    Example:
      mnemesh hold release 7
    """
    _print_hold(answer)


def _print_hold(answer: Answer) -> None:
    dates = ("placed_at", "review_at", "released_at")
    print_pairs(
        [
            ("hold", answer["hold"]),
            ("covers", covered_by(answer)),
            ("ground", answer["ground"]),
            ("by", answer["placed_by"]),
            *((name.removesuffix("_at"), answer[name][:10]) for name in dates if answer[name]),
        ]
    )
    done = "released its part" if answer["released_at"] else "placed its part"
    print_outcomes(answer["nodes"], done)
    if answer.get("found_nothing"):
        click.echo(UNKNOWN_USER, err=True)


COMMANDS = (hold,)
