"""`mnemesh ledger`: the append-only log of a node's erasures, for auditors."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any, Final

import click

from node.cli.command_group import CommandGroup, json_option
from node.cli.erasures import INCONSISTENT, checked
from node.cli.node_api import Node, read_json, with_node
from node.cli.output_file import force_option, new_file, output_option
from node.cli.terminal import print_json, print_pairs, safe

PAGE: Final = 1_000  # entries per request
_FILE: Final = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.group(cls=CommandGroup)
def ledger() -> None:
    """Read and check the log of a node's erasures, which only grows.

    Other nodes sign its state after a proof that it continues what they signed before. So a log
    whose entries were changed or removed is found out.

    \b
    Exit codes:
      0  done, and nothing is wrong      1  another error
      3  refused                         4  wrong arguments
      5  the ledger is inconsistent      6  not found
      7  the node cannot be reached
    """


@ledger.command("head")
@json_option
@with_node
def ledger_head(node: Node, as_json: bool) -> None:
    """Show the newest state: size, root and time, signed by the node."""
    signed = read_json(checked(node.request("GET", "/api/ledger/head")))
    if as_json:
        print_json(signed)
        return
    head = json.loads(base64.b64decode(signed["payload"]))
    print_pairs([(name, head[name]) for name in ("log_id", "size", "root", "at")])


@ledger.command("export")
@output_option("A new file, one entry a line.")
@force_option
@with_node
def ledger_export(node: Node, output: Path, force: bool) -> None:
    """Write all entries into a file.

    They name erasures, documents and nodes by hashes and ids. `mnemesh verify --log FILE` finds in
    it all documents of an erasure.

    \b
    Example:
      mnemesh ledger export -o ledger.jsonl
    """
    count = 0
    with new_file(output, force=force) as file:
        while True:
            query = {"first": count + 1, "limit": PAGE}
            page = checked(node.request("GET", "/api/ledger/entries", params=query)).content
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
    """Print the proof that the log only grew from size OLD to NEW, its present size by default.

    It is the consistency proof of RFC 9162, for the heads of these sizes.

    \b
    Example:
      mnemesh ledger consistency 5 8
    """
    query = {"old": old} | ({} if new is None else {"new": new})
    print_json(read_json(checked(node.request("GET", "/api/ledger/consistency", params=query))))


@ledger.command("check")
@json_option
@with_node
def ledger_check(node: Node, as_json: bool) -> None:
    """Compare every entry with the one before, the copy outside the database, and the signed head.

    Also lists the nodes that signed the log, and logs that contradict a head that was signed. Then
    entries were changed or removed, or a database is older than the heads, as after a restore. Find
    out which, and run `mnemesh ledger settle LOG_ID` there and on the nodes that signed the log.
    """
    found = read_json(checked(node.request("POST", "/api/ledger/check")))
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

    Do it when you know the cause. Both heads are kept as evidence, and the ledger says that a
    person has settled it.

    \b
    Example:
      mnemesh ledger settle 24f6ed6acbfe1009c030d7ca567c33ca4830911498236b5561a6c82abec5de28
    """
    done = read_json(checked(node.request("POST", "/api/ledger/settle", json={"log_id": log_id})))
    click.echo(f"settled  {done['settled']}")


@ledger.command("witness")
@click.argument("head", type=_FILE)
@click.option(
    "--keys",
    required=True,
    type=click.Path(file_okay=False, path_type=Path),
    metavar="FOLDER",
    help="Has the witness's key and the heads that it signed; made at the first use.",
)
@click.option(
    "--trust",
    required=True,
    type=_FILE,
    metavar="FILE",
    help="Trusted keys, with that of the ledger. The witness's public key is added.",
)
@click.option(
    "--log",
    type=_FILE,
    metavar="FILE",
    help="A file of `mnemesh ledger export`; needed from the second head on.",
)
def ledger_witness(head: Path, keys: Path, trust: Path, log: Path | None) -> None:
    """Add a witness's signature to the file HEAD, for a node without peers.

    It signs only if the ledger continues what it signed before. It needs no node: run it where the
    node's operator cannot reach FOLDER, such as at an auditor.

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
