"""Runs the offline verifier as a command.

`mnemesh verify`, `python -m erasure.offline` and the file `verify.pyz` all run `main`. It needs
cryptography and rfc8785; its help needs neither.

An opening is the Merkle inclusion proof of one erased record among those erased from the same
table.
"""

from __future__ import annotations

import argparse
import io
import json
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NoReturn

from erasure.offline.report import Report, Verdict, escaped

DESCRIPTION = (
    "Verify the signed documents of an erasure, without a node, database or network.\n\nThe "
    "operator gives you a folder with the documents:\n  certificate.json   what the node found and "
    "deleted, and what is pending\n  receipts/          the same from every other node, and the "
    "notices sent to them\n  closure.json       every node's final response\n  proof.json, "
    "head.json   proof that the certificate is in the node's ledger\n  log.jsonl          the "
    "ledger since then: proof that no document is missing\nGet the trusted keys (trust.json) from "
    "a source other than the operator you are\nauditing: keys from the folder show only that the "
    "documents are consistent.\nA statement of absence (erase --assert-absent) is not checked: it "
    "exits with status 4.\n"
)
EXIT_CODES = (
    "exit codes:\n  0  valid and complete              1  a signature, count or proof is wrong\n  "
    "2  valid, something is pending     3  a key is unknown, revoked or outside its validity\n  4  "
    "malformed or invalid arguments  5  the ledger is inconsistent\n"
)
EXPLANATIONS = f"""\
examples:
  %(prog)s evidence --trust trust.json
  %(prog)s certificate.json --trust trust.json --receipts receipts

{EXIT_CODES}"""
FILES = {
    "receipts": "receipts",
    "closure": "closure.json",
    "addenda": "addenda",
    "proof": "proof.json",
    "head": "head.json",
    "log": "log.jsonl",
}
"""Default file or folder name in an evidence folder, by command line option."""


class _Parser(argparse.ArgumentParser):
    """Wrong arguments exit with 4: argparse's own 2 means that something is pending."""

    def error(self, message: str) -> NoReturn:
        self.print_usage(sys.stderr)
        self.exit(Verdict.MALFORMED, f"Error: {message}\n")


def main(arguments: Sequence[str] | None = None, command: str | None = None) -> NoReturn:
    """Verify the files that `arguments` name, print the report, exit with its code.

    The defaults are those of `sys.argv`; `command` is the name that the usage line shows.
    """
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="backslashreplace")  # for characters the terminal lacks
    options = vars(_parser(command).parse_args(arguments))
    as_json = options.pop("json")
    if os.path.isdir(options["cert"]):  # noqa: PTH112 (Path.is_dir raises OSError)
        options |= _documents(options["cert"], options)
    try:
        from erasure.offline.verify import verify_files
    except ModuleNotFoundError as error:
        sys.stderr.write(
            f"Error: {error.name} is not installed: pip install cryptography rfc8785\n"
        )
        sys.exit(Verdict.MALFORMED)
    report = verify_files(**options)
    if as_json:
        print(escaped(json.dumps(report.as_json(), separators=(",", ":"))))
    else:
        print("\n".join(report.lines()))
    sys.exit(report.exit_code)


def verify_folder(folder: Path, trust: Path) -> Report:
    """The report on a folder that `mnemesh certificate` wrote."""
    from erasure.offline.verify import verify_files

    found: dict[str, Any] = _documents(folder, {})
    return verify_files(trust=trust, **found)


def _documents(folder: Path, given: Mapping[str, Any]) -> dict[str, Path]:
    """The documents in a folder that `mnemesh certificate` wrote, except those that are `given`."""
    found = {"cert": folder / "certificate.json"}
    for name, file in FILES.items():
        place = folder / file
        if given.get(name) is None and os.path.exists(place):  # noqa: PTH110
            found[name] = place
    return found


def _parser(command: str | None) -> argparse.ArgumentParser:
    parser = _Parser(
        prog=command or Path(sys.argv[0]).name,
        description=DESCRIPTION,
        epilog=EXPLANATIONS,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument(
        "cert",
        type=Path,
        metavar="CERTIFICATE",
        help="the certificate, or a folder containing all the documents",
    )
    for option, text in (
        ("--trust", "trusted keys; obtain them separately from the documents"),
        ("--receipts", "receipts and notices: a folder, or one file"),
        ("--closure", "the closure"),
        ("--addenda", "addenda: a folder, or one file"),
        ("--proof", "inclusion proof of the certificate's ledger entry"),
        ("--head", "signed tree head of the ledger"),
        ("--log", "the ledger, starting at the first document's entry"),
        ("--opening", "inclusion proof of one record's leaf"),
    ):
        required = option == "--trust"
        parser.add_argument(option, type=Path, metavar="FILE", required=required, help=text)
    parser.add_argument(
        "--user",
        nargs=2,
        metavar=("ID", "PROOF"),
        help="check that the certificate is about this user; `mnemesh user report` prints PROOF",
    )
    parser.add_argument("--require-closed", action="store_true", help="fail if there is no closure")
    parser.add_argument("--json", action="store_true", help="print the whole report as JSON")
    return parser


if __name__ == "__main__":
    main(command="python -m erasure.offline")
