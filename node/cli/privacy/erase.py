"""`mnemesh erase`: deletes a user, an agent, a project or selected memories at every node.

The exit codes are those of `node/cli/privacy/erasures.py`.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import batched
from pathlib import Path
from typing import Any, Final

import click

from node.cli.command_group import (
    ERASURE_UNREACHABLE,
    ERASURE_USAGE,
    EXISTING_FILE,
    CommandGroup,
    Failure,
    NumberRange,
    combined,
    confirm,
    json_option,
    require_terminal,
)
from node.cli.node_api import (
    LONG_TIMEOUT_S,
    Api,
    Method,
    Node,
    NodeBusy,
    http_request,
    read_json,
    with_node,
)
from node.cli.privacy.erasures import (
    CERTIFIED,
    PENDING,
    REFUSED,
    SelectionTooLarge,
    checked,
    erasure_call,
    find_erasure,
    find_pending,
    print_erasure,
    state_of,
)
from node.cli.privacy.subject_list import fields_of, list_at
from node.cli.privacy.user_options import user_options
from node.cli.terminal import memory_count, safe
from node.cli.times import past_day
from storage.identity.records import MAX_SELECTED

WAIT_S: Final = 600.0
POLL_S: Final = 0.5
MAX_POLL_S: Final = 5.0
RECEIPT_WAIT_S: Final = 20.0
MAY_HAVE_BEGUN: Final = (
    "If the node had accepted the erasure, it finishes by itself once the node is back. Then "
    "`mnemesh erasure list` shows it, and you can safely repeat this command."
)
HAS_BEGUN: Final = (
    "The erasure has begun, and finishes by itself once the node is back. Then check it with "
    "`mnemesh erasure status {}`."
)
BASES: Final = (*(f"gdpr-17-1-{letter}" for letter in "abcdef"), "contract", "retention", "other")

erase_options: Final = combined(
    click.option(
        "--basis",
        type=click.Choice(BASES),
        help="Legal basis, stated in the certificate; default: other.",
    ),
    click.option(
        "--by",
        metavar="TEXT",
        help="Who requested it, such as an office or a ticket. This goes into the certificate, "
        "which all members keep permanently, so do not name the data subject.",
    ),
    click.option(
        "--request-date",
        callback=past_day,
        metavar="DATE",
        help="When it was requested, such as 2026-11-30; default: now. The due date is counted "
        "from this.",
    ),
    click.option(
        "--request",
        "subject_request",
        type=click.IntRange(min=1),
        metavar="NUMBER",
        help="Number of the data subject request (see `mnemesh request list`). Supplies the basis "
        "and date, and links this erasure to the request.",
    ),
    click.option("--dry-run", is_flag=True, help="Only count the data that would be deleted."),
    click.option(
        "--wait",
        type=click.Choice(["certified", "closed"]),
        default="certified",
        show_default=True,
        help="certified: deleted on this node; closed: each peer has also confirmed, was revoked "
        "or is overdue. The output says whether all have confirmed.",
    ),
    click.option(
        "--timeout",
        type=NumberRange(min=0),
        default=WAIT_S,
        show_default=True,
        help="Seconds to wait; the erasure continues in the background afterwards.",
    ),
    click.option("--yes", is_flag=True, help="Do not ask for confirmation."),
    json_option,
)
_request_id_option = click.option(
    "--request-id",
    metavar="TEXT",
    help="Your own id for this request; repeating it returns the same erasure.",
)
_assert_absent_option = click.option(
    "--assert-absent",
    is_flag=True,
    help="If the node has no data for this id, sign a statement saying so instead of failing "
    "with `not found`. --json prints the statement; `mnemesh verify` rejects it with exit code "
    "4.",
)


@click.group(cls=CommandGroup)
def erase() -> None:
    """Erase a user, agent, project or list of memories on every node, with a signed certificate.

    These count as pending: bytes left in database files, backups, peers that have not sent a
    receipt, memories under a legal hold, what is or may be left of a user, and the erasure itself
    if it outlasts --timeout.

    \b
    Example:
      mnemesh erase agent bob --dry-run

    \b
    Exit codes:
      0  certified, nothing pending      1  other error
      2  something is pending            3  refused
      4  invalid arguments               6  not found
      7  the node cannot be reached
    A dry run exits with status 0.
    """


def _erase_command(kind: str) -> click.Command:
    @erase.command(kind, common=("--dry-run", "--yes", "--basis", "--by", "--json"))
    @click.argument("scope", metavar="NAME_OR_ID")
    @_request_id_option
    @_assert_absent_option
    @erase_options
    @with_node
    def command(
        node: Node,
        scope: str,
        dry_run: bool,
        wait: str,
        timeout: float,
        yes: bool,
        as_json: bool,
        **request: Any,
    ) -> None:
        if not dry_run:
            _confirm_by_typing(f"{kind} {scope}", scope, yes)
        request |= {"scope": {"kind": kind, "id": scope}, "dry_run": dry_run}
        answer = request_erasure(node, Api.erase, request, wait, timeout, quiet=as_json)
        click.get_current_context().exit(print_erasure(node, answer, as_json))

    if kind == "project":
        text = "Approve a request made with another credential, when `erasure.two_keys` is enabled."
        click.option("--approve", metavar="REQUEST", help=text)(command)
    command.help = (
        f"Permanently erase all data of the {kind} NAME_OR_ID.\n\n    In a terminal you must "
        "retype the name; otherwise --yes is required. Repeating the\n    command returns the "
        f"erasure already in progress.\n\n    \b\n    Examples:\n      mnemesh erase {kind} bob "
        f'--dry-run\n      mnemesh erase {kind} bob --basis gdpr-17-1-b --by "ticket 4711" '
        "--request-date 2026-11-30\n    "
    )
    return command


for _kind in ("agent", "project"):
    _erase_command(_kind)


@erase.command(
    "user", common=("--agent", "--all-agents", "--project", "--dry-run", "--yes", "--json")
)
@user_options
@click.option(
    "--all-agents",
    is_flag=True,
    help="Every agent of this node, and every project whose key it has.",
)
@_request_id_option
@_assert_absent_option
@erase_options
@with_node
def erase_user(
    node: Node, wait: str, timeout: float, yes: bool, as_json: bool, **request: Any
) -> None:
    """Permanently erase everything that an agent or project stores for the user ID.

    The evidence does not contain the id. The user's tokens are revoked, and copies or exports from
    before the erasure are refused. If the person returns, they start empty. Erase an agent's user
    on the agent's node, and a project's user on a node that has the project's key.

    By default this covers the one project or agent that has the id. If unrelated ones have it, they
    may mean different people, so you must choose. A user under a legal hold is not erased.

    The line `complete` says whether any data is left under the id, on this node or on a member. If
    so, the command says where, and what removes it. It also names other spellings of the id, such
    as Ann@example.org, and does not erase them.

    \b
    Examples:
      mnemesh erase user ann@example.org --dry-run
      mnemesh erase user ann@example.org --all-agents
      mnemesh erase user ann@example.org --project team --basis gdpr-17-1-b --by "ticket 4711"
    """
    if not (request["dry_run"] or yes):
        _confirm_user(node, request)
    answer = request_erasure(node, Api.erase_user, request, wait, timeout, quiet=as_json)
    if "related" in answer:
        code = _follow_and_print_all(node, answer, wait, timeout, as_json=as_json)
    else:
        code = print_erasure(node, answer, as_json)
    if others := _other_agents(answer):
        warning = (
            f"warning: this covers {', '.join(answer['covers'])}. Other agents keep data for the "
            f"same user: {', '.join(others)}."
        )
        click.echo(safe(warning), err=True)
    if spellings := answer.get("other_spellings"):
        warning = (
            "warning: the data under other spellings of this id stays: "
            f"{', '.join(map(_spelt_out, spellings))}. If that is the same person, erase each too."
        )
        click.echo(safe(warning), err=True)
    click.get_current_context().exit(code)


def _confirm_user(node: Node, request: dict[str, Any]) -> None:
    """Ask for the id again, once a dry run has found the scope and no reason for a refusal."""
    require_terminal(ERASURE_USAGE)
    whose = {name: request[name] for name in ("user_id", "agent_id", "project", "all_agents")}
    planned = erasure_call(node, Api.erase_user, **whose, dry_run=True)
    if refusal := planned["plan"].get("refusal"):
        raise Failure(refusal, REFUSED)
    what = f"user {request['user_id']} for {', '.join(planned['covers'])}"
    _confirm_by_typing(safe(what), request["user_id"], yes=False)


def _other_agents(answer: dict[str, Any]) -> list[str]:
    """The agents outside an erasure that keep data for its user."""
    names = set(answer.get("other_agents", ()))
    for leftover in answer.get("leftovers", ()):
        if leftover["cause"] == "stored" and leftover["agent"]:
            names.add(leftover["agent"])
    return sorted(names)


def _spelt_out(user_id: str) -> str:
    """An id in quotes. Beyond ASCII two ids can look alike, so its escaped form follows."""
    return repr(user_id) if user_id.isascii() else f"{user_id!r} ({user_id!a})"


def _follow_and_print_all(
    node: Node, answer: dict[str, Any], wait: str, timeout: float, *, as_json: bool
) -> int:
    """Wait for the erasures of several agents and print them; returns the exit code."""
    ids = [answer["erasure_id"], *answer["related"]]
    begun = (_read_begun(node, erasure_id) for erasure_id in ids)
    followed = [_follow(node, each, wait, timeout, quiet=as_json) for each in begun]
    # These fields concern the whole request, and the last answer has the newest.
    newest = {
        name: followed[-1][name] for name in ("complete", "leftovers") if name in followed[-1]
    }
    first, *related = [each | newest for each in followed]
    if as_json:  # one object stands for all, as in the API
        whole = answer | first
        if whole.get("confirmed"):
            whole["confirmed"] = all(each["confirmed"] for each in related)
        code = print_erasure(node, whole, as_json)
        return PENDING if any(find_pending(node, each) for each in related) else code
    code = print_erasure(node, first, as_json, with_leftovers=False)
    for each in related:
        click.echo()
        code = max(code, print_erasure(node, each, as_json, with_leftovers=each is related[-1]))
    return code


@erase.command("selection", common=("--dry-run", "--yes", "--basis", "--by", "--json"))
@click.argument("file", type=EXISTING_FILE)
@erase_options
@with_node
def erase_selection(
    node: Node,
    file: Path,
    dry_run: bool,
    wait: str,
    timeout: float,
    yes: bool,
    as_json: bool,
    **request: Any,
) -> None:
    """Permanently erase what FILE lists, such as the memories about a person.

    FILE is the reviewed output of `mnemesh subject search -o FILE`. Every memory or logged recall
    query still listed in it is deleted on every node, with all copies and summaries. A user's
    memory takes its earlier versions along. The nodes whose agents stored them must be online and
    agree first, or nothing is deleted. A list of more than 2,000 entries is split into several
    erasures. You can safely submit the same list again. The certificates name any nodes that were
    not searched.

    \b
    Examples:
      mnemesh subject search "Ann Example" --who ann -o ann.jsonl
      mnemesh erase selection ann.jsonl --dry-run
      mnemesh erase selection ann.jsonl --basis gdpr-17-1-b --by "ticket 4711"
    """
    listed = list_at(node, file)
    if not dry_run:
        _confirm_by_typing(memory_count(len(listed.found)), str(len(listed.found)), yes)
    code = 0
    waiting = [*map(list, batched(sorted(listed.found), MAX_SELECTED, strict=False))]
    while waiting:
        ids = waiting.pop(0)
        part = request | fields_of(*listed.part(ids))
        part |= {"not_searched": [*listed.not_searched] or None, "dry_run": dry_run}
        try:
            answer = request_erasure(node, Api.erase_selection, part, wait, timeout, quiet=as_json)
        except SelectionTooLarge:  # only the node knows how much goes with a part
            if len(ids) == 1:
                raise
            waiting[:0] = ids[: len(ids) // 2], ids[len(ids) // 2 :]
        else:
            code = max(code, print_erasure(node, answer, as_json))
    click.get_current_context().exit(code)


@erase.command("physical")
@click.argument("erasure_id", metavar="ID_OR_NAME")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@json_option
@with_node
def erase_physical(node: Node, erasure_id: str, yes: bool, as_json: bool) -> None:
    """Remove the bytes of erased records from this node's database files.

    An erasure makes records unreachable, but their bytes remain in PostgreSQL's files. This command
    rewrites all tables, the planner statistics and the write-ahead log. It takes seconds for
    thousands of memories and minutes for a million. Requests are blocked meanwhile, so run it at a
    quiet time.

    The node then signs a statement of which items are no longer pending, for this erasure and all
    others that were waiting for a rewrite. With the schedule `erasure.physical`, which new
    workspaces have, the node does this by itself. Otherwise run it on every node that had copies,
    and again after the backups have expired (`erasure.backup_window`).

    \b
    Example:
      mnemesh erase physical bob
    """
    found = find_erasure(node, erasure_id)
    is_certified = erasure_call(node, Api.get_erasure, found)["state"] in CERTIFIED
    if not yes:
        require_terminal(ERASURE_USAGE)
        confirm("Requests are blocked while tables are rewritten. Continue?", ERASURE_USAGE)
    if is_certified and not as_json:
        click.echo("rewriting the database files ...", err=True)
    answer = read_json(
        checked(node.request(**http_request("clean_files", {"id": found}), timeout=LONG_TIMEOUT_S))
    )
    click.get_current_context().exit(print_erasure(node, answer, as_json))


def _confirm_by_typing(what: str, word: str, yes: bool) -> None:
    if yes:
        return
    require_terminal(ERASURE_USAGE)
    typed = click.prompt(f"This permanently erases {what}. Type {word} to continue", err=True)
    if typed != word:
        raise Failure("the confirmation does not match; nothing was done", ERASURE_USAGE)


def request_erasure(
    node: Node,
    method: Method[...],
    request: dict[str, Any],
    wait: str,
    timeout: float,
    *,
    quiet: bool,
) -> dict[str, Any]:
    """Request an erasure with the options that are set, wait for it, and return its state."""
    given = {name: value for name, value in request.items() if value not in (None, False)}
    if method is Api.erase_user:
        given["wait"] = False  # `_follow` waits instead of the node
    if request["dry_run"]:
        return dict(erasure_call(node, method, **given))
    with _if_interrupted(MAY_HAVE_BEGUN):
        answer: dict[str, Any] = erasure_call(node, method, **given)
    if not answer.get("erasure_id"):
        return answer
    return answer | _follow(node, answer, wait, timeout, quiet=quiet)


@contextmanager
def _if_interrupted(advice: str) -> Iterator[None]:
    """Add `advice` to the error of a request that the node or its database has not answered."""
    try:
        yield
    except Failure as failure:
        if not isinstance(failure, NodeBusy) and failure.code != ERASURE_UNREACHABLE:
            raise
        raise Failure(f"{failure.message.rstrip('.')}. {advice}", failure.code) from failure


def _read_begun(node: Node, erasure_id: str) -> dict[str, Any]:
    with _if_interrupted(HAS_BEGUN.format(erasure_id)):
        return dict(erasure_call(node, Api.get_erasure, erasure_id))


def _follow(
    node: Node, answer: dict[str, Any], wait: str, timeout: float, *, quiet: bool
) -> dict[str, Any]:
    """Poll the erasure until the state `wait` or the timeout; returns the last response."""
    deadline = time.monotonic() + timeout
    pause = POLL_S
    shown = ""
    while not _is_reached(answer, wait) and time.monotonic() < deadline:
        if not quiet and state_of(answer) != shown:
            shown = state_of(answer)
            click.echo(f"{safe(shown)} ...", err=True)
        time.sleep(min(pause, max(deadline - time.monotonic(), 0)))
        pause = min(pause * 1.5, MAX_POLL_S)
        answer = _read_begun(node, answer["erasure_id"])
    return _await_online_nodes(node, answer, min(deadline, time.monotonic() + RECEIPT_WAIT_S))


def _await_online_nodes(node: Node, answer: dict[str, Any], deadline: float) -> dict[str, Any]:
    """Poll a user's erasure while members are at work on it, so that `complete` is settled."""
    while time.monotonic() < deadline:
        if not any(each["cause"] == "running" for each in answer.get("leftovers", ())):
            break
        time.sleep(POLL_S)
        answer = _read_begun(node, answer["erasure_id"])
    return answer


def _is_reached(answer: dict[str, Any], wait: str) -> bool:
    return answer["state"] == "closed" or (wait == "certified" and answer["state"] in CERTIFIED)


COMMANDS = (erase,)
