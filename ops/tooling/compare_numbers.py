"""Compares the numbers that an import stores with those that independent programs show.

    python -m ops.tooling.compare_numbers FOLDER

It needs pdftotext with poppler-data, pandoc and LibreOffice, and no node. Numbers are compared by
value, without thousands separators. The exit code is 1 if a stored number is in none of a file's
references.
"""

from __future__ import annotations

import re
import subprocess
import sys
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final
from unicodedata import normalize

from defusedxml.ElementTree import parse

from node.importing.sources import Findings, ImportItem, read_items

_PANDOC: Final = ("pandoc", "--to=gfm", "--wrap=none", "--track-changes=all", "--standalone", "{}")
_PDF: Final = [("pdftotext", *mode, "{}", "-") for mode in ((), ("-layout",), ("-raw",))]
COMMANDS: Final = {".pdf": _PDF} | {
    suffix: [_PANDOC] for suffix in (".docx", ".html", ".htm", ".epub")
}
_CSV: Final = "csv:Text - txt - csv (StarCalc):9,34,76,1,,0,false,true,{},false,false,-1"
EXPORTS: Final = {
    ".docx": ["txt:Text (encoded):UTF8", "fodt"],  # only the second has text boxes and headers
    ".pptx": ["pdf", "fodp"],  # only the first has automatic numbers, and only the second notes
    ".xlsx": [_CSV.format("true"), _CSV.format("false")],  # as shown, and unrounded
}
"""LibreOffice's filters."""
_NUMBER: Final = re.compile(r"\d+(?:[.,]\d+)*")


def numbers(text: str) -> set[str]:
    """The numbers of a text, without the zeros and commas that do not change their value."""
    found = set()
    for each in _NUMBER.findall(normalize("NFKC", re.sub("([⁰¹²³⁴-⁹₀-₉]+)", r" \1 ", text))):
        plain = re.sub(r",(?=\d{3}\b)", "", each)
        found.add((plain.rstrip("0").rstrip(".") if "." in plain else plain).lstrip("0") or "0")
    return found


def _output(command: Sequence[str], file: Path) -> str:
    words = [str(file) if word == "{}" else word for word in command]
    data = None
    if command == _PANDOC and file.read_bytes().startswith((BOM_UTF16_LE, BOM_UTF16_BE)):
        words[-1], data = "--from=html", file.read_text("utf-16").encode()  # it reads only UTF-8
    done = subprocess.run(words, input=data, capture_output=True, timeout=120, check=False)
    return done.stdout.decode(errors="replace")


def _text_of(made: Path) -> str:
    if made.suffix == ".pdf":
        return _output(_PDF[1], made)
    if made.suffix in (".fodt", ".fodp"):
        body = parse(made).getroot()
        for data in body.iterfind(".//{*}binary-data"):
            data.clear()
        found = (each for name in "ph" for each in body.iterfind(f".//{{*}}{name}"))
        return "\n".join("".join(each.itertext()) for each in found)
    return f"{made.stem.partition('-')[2]}\n{made.read_text('utf-8')}"  # with the sheet's name


def _exported(files: Sequence[Path], scratch: Path) -> dict[Path, str]:
    """What LibreOffice shows. It starts slowly, so one call converts all files of a format."""
    texts = dict.fromkeys(files, "")
    for suffix, filters in EXPORTS.items():
        links = {scratch / f"f{n:06}{suffix}": f for n, f in enumerate(files) if f.suffix == suffix}
        for link, file in links.items():
            link.symlink_to(file)
        for each in filters if links else ():
            command = ["soffice", f"-env:UserInstallation={scratch.as_uri()}/profile", "--headless"]
            command += ["--convert-to", each, "--outdir", str(scratch / "out"), *map(str, links)]
            subprocess.run(command, capture_output=True, timeout=60 * len(links), check=True)
            for link, file in links.items():
                for made in scratch.glob(f"out/{link.stem}*"):
                    texts[file] += f"\n{_text_of(made)}"
                    made.unlink()
    return texts


def main(folder: Path) -> int:
    """Print the files that differ, with their notes; returns the exit code."""
    files = sorted(
        each for each in folder.resolve().rglob("*") if each.suffix in COMMANDS | EXPORTS
    )
    with TemporaryDirectory() as scratch:
        exported = _exported(files, Path(scratch))
    total = unknown = 0
    for file in files:
        shown = [exported[file], *(_output(each, file) for each in COMMANDS.get(file.suffix, ()))]
        findings = Findings()
        items = [
            each for each in read_items(file, {}, findings=findings) if isinstance(each, ImportItem)
        ]
        text = "\n".join(each.body["content"] for each in items)
        stored = numbers(text)
        extra = sorted(stored - numbers("\n".join([file.stem, *shown])))
        total, unknown = total + len(stored), unknown + len(extra)
        if extra:
            sys.stdout.write(f"{file.name}: {len(extra)} not in the references: {extra[:12]}\n")
            sys.stdout.writelines(f"    note: {note}\n" for note in findings.notes)
    sys.stdout.write(f"{len(files)} files, {total:,} numbers, {unknown:,} not in the references\n")
    return int(unknown > 0)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])) if len(sys.argv) == 2 else __doc__)
