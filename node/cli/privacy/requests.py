"""`mnemesh request`: the register of data subject requests."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import click

from node.cli.calls import CURSOR, Answer, argument, calls, flag, option, value_of
from node.cli.command_group import CommandGroup, json_option
from node.cli.node_api import Api, Node, with_node
from node.cli.privacy.erase import BASES
from node.cli.privacy.other_nodes import exit_if_open
from node.cli.terminal import next_page, print_json, print_pairs, safe, table
from node.cli.times import day, past_day

# Typed as Any, because mypy cannot match computed choices with the literals of the client.
REQUEST_BASES: Final[Any] = ("gdpr-15", "gdpr-16", *BASES, "gdpr-18", "gdpr-20", "gdpr-21")
REFUSALS: Final[Any] = (
    *(f"gdpr-17-3-{letter}" for letter in "abcde"),
    *("no-data", "identity", "unfounded", "others-rights", "law", "other"),
)
STEPS: Final = {
    "identity": "check the identity",
    "export": "export the data",
    "restrict": "restrict the data",
    "correct": "correct the data",
    "erase": "erase the data",
    "export_again": "export again: {} was not read",
    "await_restriction": "wait for {} to confirm the restriction",
    "allow_restriction": "ask the operator of {} to list this node in erasure.officer_nodes",
    "restrict_again": "search and restrict again: {} was not searched",
    "erase_rest": "erase what is left on {}",
    "await_erasure": "wait for {} to confirm the erasure",
    "ask_operator": "ask the operator: {} is revoked, or could not be searched",
    "search_again": "search again: {} was not searched",
    "check": "check the erasure with `request show`",
    "answer": "record the answer",
    "send": "send the letter",
}
"""The steps of a request in words; the braces stand for the nodes concerned."""
number_argument: Final = click.argument("number", type=click.IntRange(min=1), metavar="NUMBER")
NUMBER: Final[int] = value_of("number", number_argument)


@click.group(cls=CommandGroup)
def request() -> None:
    """Track data subject requests and their deadlines.

    A response is due one month after a request is received. `mnemesh status` and a metric warn when
    80% of that time has passed. The register holds no names: refer to the ticket or letter that has
    them. Answered requests are deleted after `retention.register_ttl`.

    \b
    From a request to its answer:
      mnemesh request add "ticket 4711" --basis gdpr-17-1-b --received 2026-11-30
      mnemesh request identity 7
      mnemesh erase selection ann.jsonl --request 7
      mnemesh request answer 7 granted
      mnemesh request letter 7
    """


@request.command("add")
@calls(
    Api.add_request,
    reference=argument("reference"),
    basis=option(
        "--basis",
        type=click.Choice(REQUEST_BASES),
        required=True,
        help="GDPR article: 15 access, 16 rectification, 17 erasure, 18 restriction, "
        "20 portability, 21 objection; or another basis.",
    ),
    received=option(
        "--received",
        callback=past_day,
        metavar="DATE",
        help="Date received, such as 2026-11-30; default: now.",
    ),
    identity_checked=flag("--identity-checked", help="The requester's identity has been verified."),
)
def request_add(answer: Answer) -> None:
    """Record a request by its REFERENCE: the ticket or letter that names the person.

    \b
    Example:
      mnemesh request add "ticket 4711" --basis gdpr-17-1-b --received 2026-11-30
    """
    _print_request(answer)


@request.command("list")
@calls(
    Api.list_requests, answered=flag("--answered", help="Include answered requests."), cursor=CURSOR
)
def request_list(page: Answer) -> None:
    """List open requests, newest first.

    \b
    Example:
      mnemesh request list --answered
    """
    table(
        ("request", "reference", "basis", "received", "due", "answer", "next step"),
        [
            (
                each["request"],
                each["reference"],
                each["basis"],
                each["received_at"][:10],
                each["due_at"][:10],
                each["decision"] or "-",
                _next_step(each),
            )
            for each in page["requests"]
        ],
    )
    next_page(page)


@request.command("show")
@number_argument
@json_option
@with_node
def request_show(node: Node, number: int, as_json: bool) -> None:
    """Show a request, its next step and its erasures.

    The exit status is 2 while an export, a restriction or an erasure for it is incomplete.

    \b
    Example:
      mnemesh request show 7
    """
    answer = node.call(Api.get_request, number)
    print_json(answer) if as_json else _print_request(answer)
    exit_if_open(bool(answer["open_steps"]))


@request.command("identity")
@calls(Api.change_request, id=NUMBER, identity_checked=True)
def request_identity(answer: Answer) -> None:
    """Record that you verified the requester's identity; required before erasing for a request.

    \b
    Example:
      mnemesh request identity 7
    """
    _print_request(answer)


@request.command("searched")
@calls(Api.change_request, id=NUMBER, searched=True)
def request_searched(answer: Answer) -> None:
    """Record that a new search of every node has found nothing more to erase.

    \b
    Example:
      mnemesh request searched 7
    """
    _print_request(answer)


@request.command("extend")
@calls(
    Api.change_request,
    id=NUMBER,
    due_date=option(
        "--until",
        callback=day,
        required=True,
        metavar="DATE",
        help="The new due date, at most three months after the request was received.",
    ),
    extension_reason=option(
        "--reason",
        required=True,
        metavar="TEXT",
        help="The reason, which is included in the letter to the person.",
    ),
)
def request_extend(answer: Answer) -> None:
    """Extend a request's deadline. Allowed once, before the deadline passes.

    The person must be informed within the first month; `mnemesh request letter` drafts that letter.

    \b
    Example:
      mnemesh request extend 7 --until 2027-02-28 --reason "Twelve archives have to be searched."
    """
    _print_request(answer)


@request.command("answer")
@calls(
    Api.change_request,
    id=NUMBER,
    decision=argument("decision", type=click.Choice(["granted", "partly", "refused"])),
    refusal_ground=option(
        "--ground",
        type=click.Choice(REFUSALS),
        help="The ground for refusing all or part of the request.",
    ),
)
def request_answer(answer: Answer) -> None:
    """Record the final decision on a request, which stops its deadline.

    \b
    Examples:
      mnemesh request answer 7 granted
      mnemesh request answer 8 refused --ground identity
    """
    _print_request(answer)


@request.command("letter")
@number_argument
@with_node
def request_letter(node: Node, number: int) -> None:
    """Print the letter to the person: an acknowledgement, an extension or the answer.

    Fill in the parts in square brackets. The exit status is 2 for an answer whose export,
    restriction or erasure is incomplete.

    \b
    Example:
      mnemesh request letter 7
    """
    click.echo(safe(node.checked(node.send(Api.request_letter, number)).read().decode()), nl=False)
    answer = node.call(Api.get_request, number)
    is_about_steps = (
        answer["decision"] in ("granted", "partly") or answer["refusal_ground"] == "no-data"
    )
    exit_if_open(is_about_steps and bool(answer["open_steps"]))


def _next_step(answer: Answer) -> str:
    nodes = {each["step"]: each["nodes"] for each in answer["open_steps"]}
    nodes["search_again"] = answer.get("not_searched", ())
    return _step_text(answer["next_step"], nodes.get(answer["next_step"], ()))


def _step_text(step: str, nodes: Iterable[str]) -> str:
    return STEPS[step].format(", ".join(nodes))


def _print_request(answer: Answer) -> None:
    days = {
        "received": answer["received_at"],
        "due": answer["due_at"],
        "identity checked": answer["identity_checked_at"],
        "answered": answer["decided_at"],
    }
    decision = " ".join(filter(None, (answer["decision"], answer["refusal_ground"])))
    print_pairs(
        [
            ("request", answer["request"]),
            ("reference", answer["reference"]),
            ("basis", answer["basis"]),
            *((name, (time or "no")[:10]) for name, time in days.items()),
            *([("extended for", answer["extension_reason"])] if answer["extension_reason"] else []),
            *([("answer", decision)] if decision else []),
            *(("same reference", f"request {each}") for each in answer.get("same_reference", ())),
            ("next step", _next_step(answer)),
            *(
                ("also open", _step_text(each["step"], each["nodes"]))
                for each in answer["open_steps"]
                if each["step"] != answer["next_step"]
            ),
            *(("erasure", _erasure(each)) for each in answer["erasures"]),
        ]
    )


def _erasure(each: str | dict[str, str]) -> str:
    if isinstance(each, str):
        return each
    return f"{each['erasure_id']} {each.get('outcome', each['state'])}"


COMMANDS = (request,)
