"""`mnemesh erasure`, `certificate` and `verify`: erasures and their documents.

Exit codes: 0 complete, 2 pending, 3 refused, 4 wrong arguments, 6 not found, 7 node not reachable.
`verify` has the exit codes of the offline verifier in `erasure/offline/`, 0 to 5. The other
commands ask that verifier what is pending, so that they agree with `verify`.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Iterator, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, cast

import click

from erasure.offline.glossary import count_lines, leftover_headline, tier_lines
from node.cli.command_group import (
    ERASURE_USAGE,
    ERROR,
    CommandGroup,
    Failure,
    cursor_option,
    json_option,
)
from node.cli.command_help import Command
from node.cli.members import labels
from node.cli.node_api import (
    Api,
    Method,
    Node,
    NodeBusy,
    P,
    error_text,
    problem_of,
    read_json,
    with_node,
)
from node.cli.output_file import force_option, new_file, output_folder, output_option
from node.cli.terminal import (
    memory_count,
    next_page,
    print_json,
    print_lines,
    print_pairs,
    safe,
    table,
)
from node.cli.transport import Response
from storage.model import name_key

if TYPE_CHECKING:
    from erasure.offline.report import Summary
    from mnemesh.types import ScopeInput

PENDING: Final = 2
REFUSED: Final = 3
INCONSISTENT: Final = 5
NOT_FOUND: Final = 6
MAX_READS: Final = 10  # attempts to read all documents while the audit ledger does not grow
NO_DOCUMENT: Final = 404
CERTIFIED: Final = frozenset({"certified", "closed"})
NO_ERASURE: Final = frozenset({"absent", "planned"})
"""States without an erasure to wait for: no data here, and a dry run."""
EXTRAS: Final = ("receipts", "closure", "addenda", "proof", "head", "log", "trust")
"""`proof`, `head`, `log`: audit ledger inclusion proof, tree head and entries; `trust`: keys."""
RECORDS: Final = "records found per tier, with their deletion level when this was signed:"
STEPS: Final = {
    "intended": "hiding the data",
    "quiesced": "listing the records",
    **dict.fromkeys(("sealed", "tombstoned"), "deleting the records"),
    **dict.fromkeys(("removed", "purged", "aggregated"), "clearing indexes and summaries"),
    "snapshotted": "searching for leftovers",
    "verified": "signing the certificate",
}
"""What a running erasure does in each state."""
_YES_OR_NO: Final = {True: "yes", False: "no", None: None}
_EXITS: Final = {
    400: ERASURE_USAGE,
    401: REFUSED,
    403: REFUSED,
    404: NOT_FOUND,
    409: REFUSED,
    410: REFUSED,
    422: ERASURE_USAGE,
}


class SelectionTooLarge(Failure):
    """With what goes with its memories, a list is more than one erasure can have."""


def checked(response: Response) -> Response:
    """The response of a successful request. Raises Failure with the exit code of its status."""
    if response.status_code < 400:
        return response
    kind = (
        SelectionTooLarge if problem_of(response).get("code") == "selection_too_large" else Failure
    )
    if response.status_code == HTTPStatus.SERVICE_UNAVAILABLE:
        kind = NodeBusy
    raise kind(error_text(response), _EXITS.get(response.status_code, ERROR))


def erasure_call(node: Node, method: Method[P], /, *args: P.args, **fields: P.kwargs) -> Any:
    """As `Node.call`, but a refusal gets the exit code of its status."""
    return read_json(checked(node.send(method, *args, **fields)))


def state_of(answer: dict[str, Any]) -> str:
    """The state, with the reason if the erasure cannot continue now."""
    reason = answer["waits_for"]
    state = STEPS.get(answer["state"], str(answer["state"]))
    return f"{state}; waiting: {reason}" if reason else state


def find_pending(node: Node, answer: dict[str, Any]) -> list[str]:
    """The pending steps of an erasure according to its documents; empty when it is complete."""
    return _review(node, answer)[0]


def _review(node: Node, answer: dict[str, Any]) -> tuple[list[str], Summary | None]:
    """The pending steps, and the summary of the documents once there is a certificate."""
    if answer["state"] in NO_ERASURE:
        return [], None
    if answer["state"] not in CERTIFIED:
        return [f"the erasure: {state_of(answer)}"], None
    from erasure.offline.crosscheck import Crosscheck, SignedDocument
    from erasure.offline.report import Report
    from erasure.offline.signed_json import Malformed
    from erasure.offline.summary import summarise

    # On a peer these are the documents of the node that started the erasure.
    found = {name: _fetched(node, answer, name) for name in ("certificate", "closure", "receipts")}
    if found["certificate"] is None:
        return ["the certificate: not yet received from the node that started the erasure"], None
    peers = found["receipts"] or {}
    others = [found["closure"]] if found["closure"] else []
    # Notices are the signed requests to peers to erase their copies.
    others += [*answer["addenda"], *peers.get("notices", ()), *peers.get("receipts", ())]
    report = Report()
    try:
        documents = Crosscheck(
            SignedDocument.from_envelope(found["certificate"], "certificate"), report
        )
        for each in others:
            documents.add(SignedDocument.from_envelope(each, "document"))
    except Malformed as error:
        raise Failure("the node's documents cannot be read") from error
    documents.check()
    held = [f"memory {one['id']}: legal hold {one['hold']}" for one in answer["held"] or ()]
    held += [
        f"{number} records on node {node_id}: legal hold"
        for node_id, number in documents.held_by_peers.items()
    ]
    pending = [*held, *(item.text for item in report.pending)]
    return pending, None if report.causes else summarise(documents)


def _fetched(node: Node, answer: dict[str, Any], name: str) -> Any:
    response = node.send(getattr(Api, f"erasure_{name}"), answer["erasure_id"])
    return None if response.status_code == NO_DOCUMENT else read_json(checked(response))


def print_erasure(
    node: Node, answer: dict[str, Any], as_json: bool, *, with_leftovers: bool = True
) -> int:
    """Print an erasure; returns the exit code, which is 2 while something is pending."""
    pending, summary = _review(node, answer)
    if as_json:
        print_json(answer)
    else:
        _print_facts(answer, pending, labels(node, answer.get("nodes", ())))
        print_lines(f"current again  {each}" for each in answer.get("current_again", ()))
        leftovers = answer.get("leftovers", [])
        if summary and (headline := leftover_headline({each["cause"] for each in leftovers})):
            summary.headline = headline
        _print_summary(summary)
        if summary is None and "notice" in answer:
            click.echo(safe(answer["notice"]))
        if with_leftovers:
            _print_leftovers(leftovers, is_dry_run=bool(answer["plan"]))
        if answer["certificate"]:
            click.echo(
                f"evidence: mnemesh certificate {answer['erasure_id']} -o FILE.zip", err=True
            )
    is_left = bool(answer.get("leftovers")) and not answer["plan"]
    return PENDING if pending or is_left else 0


def _conditions(plan: dict[str, Any]) -> Iterator[str]:
    """Who else would erase an agent or project, and what would stop its erasure."""
    if "earlier_erasure" in plan:
        yield f"it is erased already: {plan['earlier_erasure']}"
    if plan.get("recipients"):
        yield f"these nodes would erase their part too: {', '.join(plan['recipients'])}"
    if "refusal" in plan:
        yield f"this node would refuse: {plan['refusal']}"
    if plan.get("approvals") == []:
        yield "a second credential would have to approve it"
    for each in plan.get("approvals", ()):
        stated = [f"{name} {each[name]}" for name in ("basis", "by", "request_date") if each[name]]
        yield f"request {each['id']} waits for approval: {', '.join(stated)}"


def _print_facts(answer: dict[str, Any], pending: list[str], named: Callable[[str], str]) -> None:
    plan = answer["plan"]
    if plan:
        print_lines(f"covers  {each}" for each in answer.get("covers", ()))
        held = f"; a legal hold keeps {plan['held']}" if plan["held"] else ""
        head = f"nothing was deleted; records that would be removed from the database{held}:"
        _print_section(head, count_lines(plan["tiers"]))
        for node_id, number in plan["elsewhere"].items():
            click.echo(f"and {memory_count(number)} held by node {safe(named(node_id))}")
        print_lines(_conditions(plan))
        return
    receipts = answer["receipts"] or {}
    signed = answer["certificate"]
    tiers = stated_tiers(signed) if signed else {}
    print_pairs(
        [
            ("erasure", answer["erasure_id"]),
            ("name", answer["name"]),
            *(("covers", each) for each in answer.get("covers", ())),
            ("state", STEPS.get(answer["state"], answer["state"])),
            *(_counts(tiers, answer["removed_now"] or 0) if signed else ()),
            ("confirmed by all", _confirmed(answer)),
            *([("complete", _YES_OR_NO[answer["complete"]])] if "complete" in answer else ()),
            ("receipts", f"{receipts.get('have', 0)} of {receipts.get('of', 0)}"),
            *(
                (f"node {named(one['node_id'])}", one["status"])
                for one in answer["recipients"] or ()
            ),
            ("addenda", len(answer["addenda"] or ())),
            ("due by", answer["due_by"]),
            *(("pending", named(each)) for each in pending),
        ]
    )


def _confirmed(erasure: dict[str, Any]) -> str | None:
    """Whether every node has confirmed; None if the node that was called cannot tell."""
    return _YES_OR_NO[erasure.get("confirmed")]


def _print_leftovers(leftovers: list[dict[str, Any]], *, is_dry_run: bool) -> None:
    """Where a user's data is or may be left. Places with the same remedy stand together."""
    places: dict[str, list[str]] = {}
    for each in leftovers:
        places.setdefault(each["remedy"], []).append(each["text"])
    lines = []
    for remedy, texts in places.items():
        lines += [f"  - {text}" for text in texts]
        lines.append(f"    {remedy}")
    verb = "would or might be" if is_dry_run else "is or may be"
    if lines:
        print_lines(["", f"Where data for this user {verb} left:", *lines])


def _print_summary(summary: Summary | None) -> None:
    if summary:
        print_lines(summary.lines())


def _print_section(head: str, lines: list[str]) -> None:
    if lines:
        print_lines([head, *lines])


def stated_tiers(envelope: dict[str, Any]) -> dict[str, Any]:
    """The counts of a certificate by tier. Raises Failure."""
    try:
        tiers: dict[str, Any] = json.loads(base64.b64decode(envelope["payload"]))["predicate"][
            "tiers"
        ]
        sum(one["n"] + one["retained"] + one["found"] for one in tiers.values())
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise Failure("the node's certificate cannot be read") from error
    return tiers


def _counts(tiers: dict[str, Any], removed_now: int) -> list[tuple[str, object]]:
    # Of the records `found`, `n` were deleted and `retained` are under a legal hold.
    # `removed_now` counts the records that this request deleted.
    gone, held = (sum(one[key] for one in tiers.values()) for key in ("n", "retained"))
    again = [("removed again", removed_now)] if removed_now else []
    return [("unreachable now", f"{gone} records"), ("under a legal hold", held), *again]


@click.group(cls=CommandGroup)
def erasure() -> None:
    """Inspect erasures and export their documents.

    \b
    Example:
      mnemesh erasure list
    """


@erasure.command("status")
@click.argument("erasure_id", metavar="ID_OR_NAME")
@json_option
@with_node
def erasure_status(node: Node, erasure_id: str, as_json: bool) -> None:
    """Show an erasure's state, recipients, documents and pending items.

    Identify the erasure by its id or by the name of the erased agent or project. Exit codes are the
    same as for `mnemesh erase`.

    \b
    Example:
      mnemesh erasure status bob
    """
    found = find_erasure(node, erasure_id)
    answer = erasure_call(node, Api.get_erasure, found)
    click.get_current_context().exit(print_erasure(node, answer, as_json))


@erasure.command("list")
@click.option(
    "--state",
    metavar="STATE",
    help="Only erasures at this step: certified (waiting for other nodes) or closed (no "
    "longer waiting, even if a node has not confirmed).",
)
@cursor_option
@json_option
@with_node
def erasure_list(
    node: Node,
    state: str | None,
    cursor: str | None,
    as_json: bool,
) -> None:
    """List this node's erasures, each with its ticket, its state and what is left.

    \b
    Example:
      mnemesh erasure list --state certified
    """
    answer = erasure_call(node, Api.list_erasures, state=cast("Any", state), cursor=cursor)
    if as_json:
        print_json(answer)
        return
    table(
        (
            "erasure_id",
            "ticket",
            "kind",
            "name",
            "state",
            "left",
            "requested",
            "due by",
            "confirmed",
        ),
        [
            (
                *(one.get(name) for name in ("erasure_id", "ticket", "kind", "name")),
                one.get("outcome", one["state"]),
                "; ".join(one.get("left", ())) or None,
                *(one[name][:10] for name in ("requested_at", "due_by")),
                _confirmed(one),
            )
            for one in answer["erasures"]
        ],
    )
    next_page(answer)


@erasure.command("opening")
@click.argument("erasure_id", metavar="ID_OR_NAME")
@click.argument("memory_id", metavar="MEMORY")
@output_option("Output file, to pass to `mnemesh verify --opening`.")
@force_option
@with_node
def erasure_opening(node: Node, erasure_id: str, memory_id: str, output: Path, force: bool) -> None:
    """Write a proof that an erasure's certificate covers a given memory.

    The proof reveals no other ids and is recorded in the ledger. Exit codes are the same as for
    `mnemesh certificate`.

    \b
    Example:
      mnemesh erasure opening bob 1b4e28ba-2fa1-41d2-883f-0016d3cca427 -o opening.json
      mnemesh verify evidence --trust evidence/trust.json --opening opening.json
    """
    from erasure.offline.signed_json import encode

    found = find_erasure(node, erasure_id)
    with new_file(output, force=force) as opened:
        opened.write(encode(erasure_call(node, Api.open_memory, found, memory_id=memory_id)))
    click.echo(f"wrote  {output}")


@erasure.command("reopen")
@click.argument("kind", type=click.Choice(["agent", "project"]))
@click.argument("scope", metavar="NAME_OR_ID")
@with_node
def erasure_reopen(node: Node, kind: str, scope: str) -> None:
    """Allow new memories for an erased agent or project; the old ones stay erased.

    An agent needs its id, since the node no longer knows which id belonged to its name.

    \b
    Example:
      mnemesh erasure reopen agent 1b4e28ba-2fa1-11d2-883f-0016d3cca427
    """
    checked(node.send(Api.reopen, scope=cast("ScopeInput", {"kind": kind, "id": scope})))
    click.echo(f"reopened  {kind} {scope}")


@click.command(cls=Command)
@click.argument("erasure_id", metavar="ID_OR_NAME")
@output_option(
    "A .zip file or a folder for all files, or a .json file for the certificate alone.", "PLACE"
)
@click.option(
    "--html",
    is_flag=True,
    help="Write a human-readable page to print or send; PLACE is the file.",
)
@click.option(
    "--with",
    "extras",
    metavar="LIST",
    help=f"Write only these documents with the certificate: {','.join(EXTRAS)}.",
)
@force_option
@with_node
def certificate(
    node: Node,
    erasure_id: str,
    output: Path,
    html: bool,
    extras: str | None,
    force: bool,
) -> None:
    """Export an erasure's certificate and supporting documents.

    Identify the erasure by its id or by the name of the erased agent or project. A .zip file also
    has the printable page, and the other erasures of the same request.

    \b
    Examples:
      mnemesh certificate bob -o evidence.zip
      mnemesh certificate bob -o evidence
      mnemesh verify evidence --trust evidence/trust.json
      mnemesh certificate bob --html -o bob.html

    \b
    Exit codes:
      0  written; `mnemesh verify` shows whether anything is pending
      1  other error                     3  refused
      4  invalid arguments               6  not found, or no certificate yet
      7  the node cannot be reached
    """
    wanted = [one.strip() for one in (extras or "").split(",") if one.strip()]
    unknown = [one for one in wanted if one not in EXTRAS]
    if unknown:
        raise Failure(
            f"--with: unknown document {unknown[0]}; choose from {', '.join(EXTRAS)}", ERASURE_USAGE
        )
    erasure_id = find_erasure(node, erasure_id)
    envelope = checked(node.send(Api.erasure_certificate, erasure_id)).read()
    is_archive = output.suffix.lower() == ".zip" and not html and not output.is_dir()
    if wanted and (html or is_archive or output.suffix == ".json"):
        raise Failure("--with requires PLACE to be a folder", ERASURE_USAGE)
    if is_archive:
        _write_archive(node, erasure_id, output, force=force)
        return
    folder = None if html or output.suffix == ".json" else output_folder(output)
    documents = {"certificate.json": envelope}
    if html or folder:
        chosen = EXTRAS if extras is None else wanted
        documents |= _consistent_documents(node, erasure_id, chosen)
    if folder:
        files = {folder / name: data for name, data in documents.items()}
    else:
        files = {output: _page(node, erasure_id, documents) if html else envelope}
    for file, data in files.items():
        if file != output:
            output_folder(file.parent)
        with new_file(file, force=force) as opened:
            opened.write(data)
        click.echo(f"wrote  {file}")
    if folder and not wanted:
        from erasure.offline.__main__ import verify_folder

        _print_summary(verify_folder(folder, folder / "trust.json").summary)
    elif not html:
        _print_section(RECORDS, tier_lines(stated_tiers(json.loads(envelope))))


def _write_archive(node: Node, erasure_id: str, output: Path, *, force: bool) -> None:
    packed = checked(node.send(Api.erasure_evidence, erasure_id)).read()
    with new_file(output, force=force) as opened:
        opened.write(packed)
    click.echo(f"wrote  {output}")


def _page(node: Node, erasure_id: str, documents: dict[str, bytes]) -> bytes:
    """The documents and their verification result as one HTML page."""
    from node.privacy.certificate_page import verified_page

    nodes = erasure_call(node, Api.get_erasure, erasure_id).get("nodes", ())
    return verified_page(documents, {one["node_id"]: one["name"] for one in nodes})


def _consistent_documents(node: Node, erasure_id: str, kinds: Sequence[str]) -> dict[str, bytes]:
    """The files by name; read again if the tree head changed, as the proof must match it."""
    for _ in range(MAX_READS):
        head = node.send(Api.erasure_head, erasure_id).read()
        files = {name: data for kind in kinds for name, data in _documents(node, erasure_id, kind)}
        if "head.json" not in files or node.send(Api.erasure_head, erasure_id).read() == head:
            return files
    raise Failure("the ledger kept changing while the documents were being read; try again")


def _documents(node: Node, erasure_id: str, kind: str) -> list[tuple[str, bytes]]:
    """Name and content of the files of one kind; empty, with a note, while there are none."""
    response = node.send(getattr(Api, f"erasure_{kind}"), erasure_id)
    if response.status_code == NO_DOCUMENT:
        if kind != "addenda":  # most erasures need none
            click.echo(f"none yet  {kind}", err=True)
        return []
    checked(response)
    if kind == "log":
        return [("log.jsonl", response.read())]
    if kind in ("closure", "proof", "head", "trust"):
        return [(f"{kind}.json", response.read())]
    documents = read_json(response)
    return [
        (f"{kind}/{name}-{number:04d}.json", json.dumps(document).encode())
        for name in (kind, "notices")
        for number, document in enumerate(documents.get(name, ()), 1)
    ]


@click.command(
    add_help_option=False, context_settings={"ignore_unknown_options": True}, options_metavar=""
)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
@click.pass_context
def verify(context: click.Context, arguments: tuple[str, ...]) -> None:
    """Verify an erasure's documents offline, without a node or database.

    \b
    Example:
      mnemesh verify evidence --trust trust.json
    """
    from erasure.offline.__main__ import main

    main(arguments, context.command_path)


erasure.add_command(certificate)
erasure.add_command(verify)


def find_erasure(node: Node, text: str) -> str:
    """The id of an erasure: `text` itself, or that of the newest one of this name."""
    if text.startswith("er_"):
        if not text.isascii() or not text.replace("_", "").isalnum():
            raise Failure("not an erasure id", ERASURE_USAGE)
        return text
    page: dict[str, Any] = {"nextCursor": None}
    while "nextCursor" in page:
        page = erasure_call(node, Api.list_erasures, cursor=page["nextCursor"] or None)
        for one in page["erasures"]:
            if one["name"] is not None and name_key(one["name"]) == name_key(text):
                return str(one["erasure_id"])
    raise Failure(f"the node lists no erasure of {text}", NOT_FOUND)


COMMANDS = (erasure, certificate, verify)
