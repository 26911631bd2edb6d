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
from tempfile import TemporaryDirectory
from typing import Any, NoReturn

from erasure.offline.archive import BadArchive, is_archive, unpack
from erasure.offline.escaping import escaped
from erasure.offline.report import Report, Verdict, most_severe, result_line

DESCRIPTION = (
    "Verify the signed documents of an erasure, without a node, database or network.\n\nThe "
    "operator gives you a ZIP file or a folder with the documents:\n"
    "  certificate.json   what the node found and deleted, and what is pending\n"
    "  addenda/           what has changed since, such as rewritten files\n"
    "  receipts/          what every other node deleted, and the "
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
  %(prog)s evidence.zip
  %(prog)s evidence --trust trust.json
  %(prog)s certificate.json --trust trust.json --receipts receipts

{EXIT_CODES}"""
ENCLOSED_KEYS = (
    "keys: taken from the archive, which shows only that its documents agree with each other; "
    "to check who signed them, pass your own keys with --trust"
)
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
    parser = _parser(command)
    options = vars(parser.parse_args(arguments))
    as_json = options.pop("json")
    is_packed = is_archive(options["cert"])
    if options["trust"] is None and not is_packed:
        parser.error(f"--trust is required, since {options['cert']} is not a readable ZIP file")
    try:
        reports = _verify_archive(options) if is_packed else [_verify(options)]
    except ModuleNotFoundError as error:
        sys.stderr.write(
            f"Error: {error.name} is not installed: pip install cryptography rfc8785\n"
        )
        sys.exit(Verdict.MALFORMED)
    trust = options["trust"]
    # The report begins by calling the evidence malformed, which would mislead a person.
    if not as_json and trust is not None and not _is_readable(trust):
        parser.error(escaped(f"the trust file {trust} is not a regular file that you can read"))
    verdict = most_severe([report.verdict for report in reports])
    caveats = [ENCLOSED_KEYS] if trust is None else []
    if as_json:
        print(escaped(json.dumps(_as_json(reports, verdict, caveats), separators=(",", ":"))))
    else:
        result, *details = _lines(reports, verdict)
        print("\n".join([result, *caveats, *details]))
    sys.exit(int(verdict))


def _is_readable(file: Path) -> bool:
    return os.path.isfile(file) and os.access(file, os.R_OK)  # noqa: PTH113 (is_file raises OSError)


def verify_folder(folder: Path, trust: Path) -> Report:
    """The report on a folder that `mnemesh certificate` wrote."""
    return _verify({"cert": folder, "trust": trust})


def _verify(options: dict[str, Any]) -> Report:
    """The report on the certificate or the folder that the options name."""
    from erasure.offline.verify import verify_files

    if os.path.isdir(options["cert"]):  # noqa: PTH112 (Path.is_dir raises OSError)
        options = options | _documents(options["cert"], options)
    return verify_files(**options)


def _verify_archive(options: dict[str, Any]) -> list[Report]:
    """A report for each erasure in the archive that the options name."""
    with TemporaryDirectory() as target:
        try:
            folders = unpack(options["cert"], Path(target))
        except BadArchive as error:
            return [_refusal(str(error))]
        for name in (*FILES, "opening", "user"):
            if options[name] is not None and len(folders) > 1:
                return [_refusal(f"has several erasures: unpack it, and use --{name} with one")]
        return [
            _verify(options | {"cert": folder, "trust": options["trust"] or folder / "trust.json"})
            for folder in folders
        ]


def _refusal(reason: str) -> Report:
    report = Report()
    report.add_error(Verdict.MALFORMED, "archive", reason)
    return report


def _lines(reports: list[Report], verdict: Verdict) -> list[str]:
    """The lines of one report, or those of several after their common result."""
    if len(reports) == 1:
        return reports[0].lines()
    lines = [result_line(verdict, sum(report.held for report in reports))]
    for number, report in enumerate(reports, 1):
        lines += ["", f"Certificate {number} of {len(reports)}", *report.lines()]
    return lines


def _as_json(reports: list[Report], verdict: Verdict, caveats: list[str]) -> dict[str, Any]:
    """One report, or the common result with the reports as `erasures`."""
    each = [report.as_json() | {"notes": [*caveats, *report.notes]} for report in reports]
    if len(each) == 1:
        return each[0]
    return {"erasures": each, "exit": int(verdict), "result": verdict.name.lower()}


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
        help="the certificate, or a ZIP file or folder with all the documents",
    )
    for option, text in (
        ("--trust", "trusted keys, obtained separately; optional only for a ZIP file"),
        ("--receipts", "receipts and notices: a folder, or one file"),
        ("--closure", "the closure"),
        ("--addenda", "addenda: a folder, or one file"),
        ("--proof", "inclusion proof of the certificate's ledger entry"),
        ("--head", "signed tree head of the ledger"),
        ("--log", "the ledger, starting at the first document's entry"),
        ("--opening", "inclusion proof of one record's leaf"),
    ):
        parser.add_argument(option, type=Path, metavar="FILE", help=text)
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
