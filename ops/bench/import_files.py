"""`mnemesh import` of real documents, compared with batches of the same texts over the agent port.

The documents are the language reference of Python, its docstrings and the descriptions of the
installed packages, or the folders given. Limits apply to the rate, to texts that a search for their
own content does not find, and to code blocks that were split.
"""

from __future__ import annotations

import json
import statistics
import time
from collections.abc import Iterable, Iterator, Sequence
from email import message_from_string
from functools import partial
from importlib import metadata
from inspect import cleandoc
from pathlib import Path
from pydoc_data.topics import topics
from textwrap import indent
from typing import Any, Final

import trio
from markdown_it import MarkdownIt
from rich.console import Console

from mnemesh.client import MemoryDraft, open_client
from node.importing.parsers.piece import SourceFile
from node.importing.parsers.splitter import MAX_BLOCK_CHARS
from node.importing.sources import ImportItem, read_items
from ops.bench.bench_node import on_a_node
from ops.bench.port_clients import in_flight
from ops.bench.result import Result
from ops.corpus import docstrings_of
from ops.mesh.nodes import Node, NodeFailed
from ops.subjects import SUBJECTS

TURNS: Final = 3  # rounds; each stores all texts both ways
BATCH: Final = 100
IN_FLIGHT: Final = 2  # requests
ASKED: Final = 1_000
"""Texts that are searched for, sampled at even intervals."""
TRIES: Final = 3
"""Attempts per text while its recall hits the deadline."""
SHOWN: Final = 5  # examples of each fault
IMPORT_S: Final = 900.0
"""Seconds that an import may take."""


def run(console: Console, folders: Sequence[str] = ()) -> int:
    """Run the benchmark on a new node; returns the exit code."""
    return on_a_node("import-rate", "agent port", 100_000, partial(_measure, folders), console)


def _measure(folders: Sequence[str], node: Node, result: Result, console: Console) -> None:
    sources = [Path(folder).resolve() for folder in folders]
    sources = sources or [write_documents(node.workspace.parent / "documents")]
    found = [item for source in sources for item in read_items(source, {})]
    items = [item.body for item in found if isinstance(item, ImportItem)]
    result.figures |= {"texts": len(items), "characters": sum(len(one["content"]) for one in items)}
    rates: dict[str, list[float]] = {"import": [], "agent_port": []}
    for turn in range(TURNS):
        console.print(f"storing {len(items):,} texts both ways, turn {turn + 1} of {TURNS} ...")
        rates["agent_port"].append(len(items) / trio.run(_store, node, f"port-{turn}", items))
        rates["import"].append(len(items) / _import(node, f"files-{turn}", sources))
    result.figures |= {f"{name}_per_s": round(statistics.median(rates[name])) for name in rates}
    ratios = [own / peer for own, peer in zip(*rates.values(), strict=True)]
    asked = items[:: max(1, len(items) // ASKED)]
    console.print(f"asking for {len(asked):,} texts ...")
    missing = trio.run(_not_found, node, "files-0", asked)
    stored = _contents(node, "files-0")
    torn = [code for code in code_blocks(sources) if not any(code in text for text in stored)]
    result.notes += [f"not found: {source}" for source in missing[:SHOWN]]
    result.notes += [f"torn: {code[:60]!r}" for code in torn[:SHOWN]]
    what = "import by batches over the agent port"
    result.check("import_by_port", what, statistics.median(ratios), ">=", 0.7)
    result.check("not_found", "texts that their own words do not find", len(missing), "==", 0)
    result.check("torn", "code blocks that are not whole in a memory", len(torn), "==", 0)


def write_documents(folder: Path) -> Path:
    """A folder with the documents that come with Python and the installed packages."""
    folder.mkdir()
    for name, text in topics.items():
        (folder / f"{name}.rst").write_text(text, encoding="utf-8")
    for module in (module for subject in SUBJECTS for module in subject.modules):
        described = (
            f".. function:: {title}\n\n{indent(cleandoc(doc), '   ')}\n"
            for title, doc in docstrings_of(module)
        )
        (folder / f"{module}.rst").write_text("\n".join(described), encoding="utf-8")
    for package in metadata.distributions():
        about = message_from_string(package.read_text("METADATA") or "")
        kind = "md" if "markdown" in about.get("Description-Content-Type", "") else "rst"
        text = str(about.get_payload() or about.get("Description", ""))
        (folder / f"{about['Name']}.{kind}").write_text(text, encoding="utf-8")
    return folder


def code_blocks(sources: Iterable[Path]) -> Iterator[str]:
    """The top-level fenced code blocks of Markdown files that are short enough to stay whole."""
    for file in (file for source in sources for file in source.rglob("*.md")):
        text = SourceFile(file).read()
        lines = text.split("\n")
        for token in MarkdownIt().parse(text):
            if token.type == "fence" and token.level == 0 and token.map:
                code = "\n".join(lines[slice(*token.map)]).rstrip()
                if len(code) < MAX_BLOCK_CHARS:
                    yield code


async def _store(node: Node, agent: str, items: Sequence[dict[str, Any]]) -> float:
    """Store the texts in batches; returns the seconds taken."""
    node.command("agent", "add", agent)
    drafts = [
        MemoryDraft(one["content"], source_type="file", source_id=one["source_id"]) for one in items
    ]
    groups = [drafts[start : start + BATCH] for start in range(0, len(drafts), BATCH)]
    async with open_client(node.workspace, agent=agent, token=node.token) as client:
        await client.ping()
        return (await in_flight(client.remember_batch, groups, IN_FLIGHT)).seconds


def _import(node: Node, agent: str, sources: Sequence[Path]) -> float:
    """Import the files; returns the seconds that the command took."""
    node.command("agent", "add", agent)
    names = [str(source) for source in sources]
    begun = time.perf_counter()
    done = node.command("import", *names, "--agent", agent, "--json", timeout=IMPORT_S)
    if done.returncode:
        raise NodeFailed(f"the import failed: {done.stdout[:500]}{done.stderr[:500]}")
    return time.perf_counter() - begun


def _contents(node: Node, agent: str) -> list[str]:
    lines = node.api.text(f"/api/memory/export?agent_id={agent}").split("\n")
    return [json.loads(line)["content"] for line in lines if line]


async def _not_found(node: Node, agent: str, items: Sequence[dict[str, Any]]) -> list[str]:
    """Sources of texts that are not among the 10 hits of a search for their own content."""
    missing: list[str] = []
    async with open_client(node.workspace, agent=agent, token=node.token) as client:

        async def ask(item: dict[str, Any]) -> None:
            for _ in range(TRIES):
                answer = await client.recall(item["content"])
                if not answer.partial:
                    break
            if item["content"] not in [hit.content for hit in answer.hits]:
                missing.append(item["source_id"])

        await in_flight(ask, items, IN_FLIGHT)
    return missing
