"""`mnemesh ledger`: the append-only log of a node's erasures, for auditors."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any, Final

import click

from node.cli.command_group import EXISTING_FILE, CommandGroup, json_option
from node.cli.node_api import Api, Node, with_node
from node.cli.output_file import force_option, new_file, output_option
from node.cli.privacy.erasures import INCONSISTENT, checked, erasure_call
from node.cli.terminal import print_json, print_pairs, safe

PAGE: Final = 1_000  # entries per request


@click.group(cls=CommandGroup)
def ledger() -> None:
    """Read and verify the node's append-only log of erasures.

    Other nodes countersign the log's state once they have proof that it extends what they signed
    before, so changed or removed entries are detected.

    \b
    Example:
      mnemesh ledger check

    \b
    Exit codes:
      0  success, no problems            1  other error
      3  refused                         4  invalid arguments
      5  the ledger is inconsistent      6  not found
      7  the node cannot be reached
    """


@ledger.command("head")
@json_option
@with_node
def ledger_head(node: Node, as_json: bool) -> None:
    """Show the latest signed tree head: size, root hash and time.

    \b
    Example:
      mnemesh ledger head
    """
    signed = erasure_call(node, Api.ledger_head)
    if as_json:
        print_json(signed)
        return
    head = json.loads(base64.b64decode(signed["payload"]))
    print_pairs([(name, head[name]) for name in ("log_id", "size", "root", "at")])


@ledger.command("export")
@output_option("The file to create, with one entry per line.")
@force_option
@with_node
def ledger_export(node: Node, output: Path, force: bool) -> None:
    """Write all ledger entries to a file.

    Entries refer to erasures, documents and nodes by hashes and ids. `mnemesh verify --log FILE`
    uses the file to find all documents of an erasure.

    \b
    Example:
      mnemesh ledger export -o ledger.jsonl
    """
    count = 0
    with new_file(output, force=force) as file:
        while True:
            page = checked(node.send(Api.ledger_entries, first=count + 1, limit=PAGE)).read()
            start, *entries = page.splitlines(keepends=True)
            file.writelines([start, *entries] if count == 0 else entries)
            count += len(entries)
            if len(entries) < PAGE:
                break
    click.echo(f"wrote  {safe(output)}  {count} entries")


@ledger.command("consistency")
@click.argument("old", type=click.IntRange(min=1), metavar="OLD")
@click.argument("new", type=click.IntRange(min=1), metavar="[NEW]", required=False)
@with_node
def ledger_consistency(node: Node, old: int, new: int | None) -> None:
    """Print a proof that the log at size NEW (default: current) extends the log at size OLD.

    This is the RFC 9162 consistency proof between the tree heads of those sizes.

    \b
    Example:
      mnemesh ledger consistency 5 8
    """
    print_json(erasure_call(node, Api.ledger_growth, old=old, new=new))


@ledger.command("check")
@json_option
@with_node
def ledger_check(node: Node, as_json: bool) -> None:
    """Check every entry against the previous one, the external copy and the signed head.

    Also lists the nodes that signed the log, and any logs that contradict a signed head. A
    contradiction means that entries were changed or removed, or that a database is older than the
    heads, as after a restore. Find out which, then run `mnemesh ledger settle LOG_ID` on that node
    and on the nodes that signed its log.

    \b
    Example:
      mnemesh ledger check
    """
    found = erasure_call(node, Api.check_ledger)
    waiting = [one for one in found["forks"] if one["settled_at"] is None]
    if as_json:
        print_json(found)
    else:
        _print_report(found)
    click.get_current_context().exit(INCONSISTENT if found["fault"] or waiting else 0)


def _print_report(found: dict[str, Any]) -> None:
    witnesses = [
        (f"signed by {one['node_id']}", f"up to entry {one['size']}") for one in found["witnesses"]
    ]
    forks = [
        (
            f"{'settled' if one['settled_at'] else 'CONTRADICTED'} {one['log_id']}",
            f"the head of size {one['size']}, seen {one['seen_at'][:10]}",
        )
        for one in found["forks"]
    ]
    print_pairs(
        [
            ("log_id", found["log_id"]),
            ("entries", found["size"]),
            ("root", found["root"]),
            ("result", found["fault"] or "intact"),
            *(witnesses or [("signed by", "no other node yet")]),
            *forks,
        ]
    )


@ledger.command("settle")
@click.argument("log_id", metavar="LOG_ID")
@with_node
def ledger_settle(node: Node, log_id: str) -> None:
    """Resume a log that contradicts a signed tree head; `ledger check` lists its LOG_ID.

    Run this once you know the cause. Both heads are kept as evidence, and the ledger records that a
    person resolved the conflict.

    \b
    Example:
      mnemesh ledger settle 24f6ed6acbfe1009c030d7ca567c33ca4830911498236b5561a6c82abec5de28
    """
    done = erasure_call(node, Api.settle_fork, log_id=log_id)
    click.echo(f"settled  {done['settled']}")


@ledger.command("witness")
@click.argument("head", type=EXISTING_FILE)
@click.option(
    "--keys",
    required=True,
    type=click.Path(file_okay=False, path_type=Path),
    metavar="FOLDER",
    help="Folder for the witness's key and the heads it has signed; created on first use.",
)
@click.option(
    "--trust",
    required=True,
    type=EXISTING_FILE,
    metavar="FILE",
    help="Trusted keys, including the ledger's. The witness's public key is added to this file.",
)
@click.option(
    "--log",
    type=EXISTING_FILE,
    metavar="FILE",
    help="Output of `mnemesh ledger export`; required for every head after the first.",
)
def ledger_witness(head: Path, keys: Path, trust: Path, log: Path | None) -> None:
    """Add a witness signature to the file HEAD, for a node that has no peers.

    The witness signs only if the ledger extends what it signed before. No node is needed: run this
    where the node's operator cannot access FOLDER, such as on an auditor's machine.

    \b
    Example:
      mnemesh ledger witness evidence/head.json --keys witness --trust trust.json
    """
    from node.cli.privacy.ledger_witness import cosign_file

    signed, key = cosign_file(head, trust, keys, log)
    print_pairs(
        [("log_id", signed.log), ("signed", f"up to entry {signed.size}"), ("witness", key)]
    )


COMMANDS = (ledger,)
