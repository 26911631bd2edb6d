"""Reads every import format at two sizes, to show that time grows linearly. It needs no node.

Each file is read in a new process with 1 GiB of address space. The time is CPU time, after the
reader's libraries are loaded.
"""

from __future__ import annotations

import multiprocessing
import random
import resource
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from rich.console import Console
from rich.table import Table

from node.importing.sources import ImportItem, read_items
from ops.bench.result import Result
from ops.tooling.samples import WRITERS, Texts

SIZE: Final = 1_000_000  # bytes of the smaller file
FACTOR: Final = 10
NEARLY_LINEAR: Final = 12.0
"""How many times as long the larger file should take at most."""
MEMORY: Final = 1 << 30
_WORDS: Final = "the gate opens at six and Ann keeps a spare key near our blue harbour office"


def _lines(texts: Texts, width: int) -> Iterator[str]:
    return (text[at : at + width] for text in texts for at in range(0, 400, width))


def _short(texts: Texts, form: str) -> str:
    return "".join(map(form.format, _lines(texts, 80)))


SHAPES: Final[dict[str, Callable[[Texts], str | bytes]]] = {
    **WRITERS,
    "one-paragraph.md": " ".join,
    "colons.md": lambda texts: _short(texts, "{}:\n\n"),
    "one-list.md": lambda texts: _short(texts, "- {}\n"),
    "one-list.html": lambda texts: "<ol>" + _short(texts, "<li>{}</li>"),
    "open-fonts.html": lambda texts: "".join(
        f'<p><font color="#{n:06}">{line}\n' for n, line in enumerate(_lines(texts, 20))
    ),
    "one-table.md": lambda texts: "".join(
        [
            "|a" * 10,
            "|\n",
            "|-" * 10,
            "|\n",
            *(f"|{'|'.join(x.split())}|\n" for x in _lines(texts, 40)),
        ]
    ),
    "short-paragraphs.md": lambda texts: "\n\n".join(_lines(texts, 10)),
    "links.html": lambda texts: "<p>" + _short(texts, '<a href="a.html">{}</a> '),
}
"""Every format, and the shapes that tend to make a reader quadratic."""


def run(console: Console, size: int = SIZE) -> int:
    """Run the benchmark; returns the exit code."""
    result = Result("import")
    table = Table("file", "MB", "s", "MB", "s", "memories", "peak MiB")
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload([__name__])
    with TemporaryDirectory(prefix="mnb-") as folder:
        for name in SHAPES:
            console.print(f"reading {name} ...")
            files = write_files(Path(folder), name, size)
            with ProcessPoolExecutor(1, context) as pool:
                small, large, count, faults, peak = pool.submit(_measure, *files).result()
            megabytes = [f"{file.stat().st_size / 1e6:.1f}" for file in files]
            cells = [megabytes[0], f"{small:.2f}", megabytes[1], f"{large:.2f}"]
            table.add_row(name, *cells, f"{count:,}", str(peak))
            result.figures |= {f"{name}_s": round(large, 3), f"{name}_peak_mib": peak}
            result.aim(
                name, f"{name}: time for {FACTOR} x the size", large / small, "<=", NEARLY_LINEAR
            )
            what = f"{name} gives memories, and no faults {faults or ''}"
            result.check(f"{name}_read", what, count > 0 and not faults, "==", True)
            for file in files:
                file.unlink()
    console.print(table)
    result.show(console, "")
    return 0 if result.ok else 1


def write_files(
    folder: Path, name: str, size: int, factors: Sequence[int] = (1, FACTOR)
) -> list[Path]:
    """For each factor, a file of one of the SHAPES with about that many times `size` bytes."""
    write = SHAPES[name]
    chosen, words = random.Random(1), _WORDS.split()
    texts = [f"{' '.join(chosen.choices(words, k=90))[:399].strip()}." for _ in range(200)]
    count = size * 100 // (len(write(texts)) - len(write(texts[:100])))
    files = []
    for factor in factors:
        data = write([f"{n} {texts[n % len(texts)]}" for n in range(count * factor)])
        files.append(folder / str(factor) / name)
        files[-1].parent.mkdir(exist_ok=True)
        files[-1].write_bytes(data.encode() if isinstance(data, str) else data)
    return files


def _measure(small: Path, large: Path) -> tuple[float, float, int, list[str], int]:
    """Seconds for both files; memories and faults of the larger one; peak memory in MiB."""
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY, MEMORY))
    before = [_read(small)[0] for _ in range(2)][1]  # the first run loads the libraries
    seconds, count, faults = _read(large)
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024
    return statistics.mean([before, _read(small)[0]]), seconds, count, faults[:3], peak


def _read(file: Path) -> tuple[float, int, list[str]]:
    start, count, faults = time.process_time(), 0, []
    for entry in read_items(file, {}):
        if isinstance(entry, ImportItem):
            count += 1
        else:
            faults.append(str(entry))
    return time.process_time() - start, count, faults
