"""How much memory a request or a file of over 1 MB adds to its process, by its size. Linux only.

A request counts in the node, and a file in `mnemesh import --dry-run`, beside a small file of the
same suffix. The archives among the files are not compressed, so their size is the unpacked one.
"""

from __future__ import annotations

import json
import re
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Any, Final, NamedTuple

import httpx

from mnemesh import BlockingClient
from node.api.route import JSON, NDJSON
from ops.bench.import_growth import write_files
from ops.mesh.nodes import COMMAND, Node, NodeFailed

SIZE_BYTES: Final = 1_030_000
"""Over 1 MB, and still within the limit of a memory's text."""
SMALL_FILE_BYTES: Final = 2_000
REUSABLE_BYTES: Final = 3 * SIZE_BYTES
"""A node that has grown by more is restarted, since its freed memory would hide the next peak."""
FILES: Final = (
    *("notes.md", "one-table.md", "short-paragraphs.md", "notes.txt", "_chat.txt"),
    *("page.html", "open-fonts.html", "links.html", "rows.csv", "conversations.json"),
    *("claude-code.jsonl", "pages.pdf", "text.docx", "book.xlsx", "slides.pptx", "book.epub"),
)
"""A file for each way of parsing, and the shapes that need most."""
POLL_S: Final = 0.005
TIMEOUT_S: Final = 120
_SENTENCE: Final = "The gate opens at six, and Ann keeps a spare key near the harbour office. "
_REMEMBER: Final = "/api/memory/remember"
_IMPORT: Final = "/api/memory/import"


class _Request(NamedTuple):
    path: str
    body: str
    status: int


def measure() -> dict[str, float]:
    """The added peak memory divided by the size, for each kind of request and file."""
    with TemporaryDirectory(prefix="mnb-") as folder:
        root = Path(folder)
        root.chmod(0o755)
        node = Node("B", root / "B", root / "B.log", 0, {"network": {"port": 0}})
        node.write_config()
        try:
            return dict([*_request_ratios(node), *_file_ratios(node, root)])
        finally:
            node.stop()


def _requests() -> dict[str, _Request]:
    text = _SENTENCE * (SIZE_BYTES // len(_SENTENCE))
    notes = [{"content": f"{n} {_SENTENCE * 28}"} for n in range(500)]
    turns = [note | {"role": "user"} for note in notes]
    numbers = {"content": "x", "tags": [1] * (SIZE_BYTES // 2)}
    nested = {"content": "x", "metadata": {"a": [[[[[]]]]] * (SIZE_BYTES // 9)}}
    unknown = dict.fromkeys(map(str, range(SIZE_BYTES // 9)), 1)
    item = {"namespace": ["a"], "key": "k", "value": {"rows": [[1234, 5678]] * (SIZE_BYTES // 12)}}
    tool_call = {"name": "remember", "arguments": numbers}
    bodies: dict[str, tuple[str, Any, int]] = {
        "numbers as tags": (_REMEMBER, numbers, 400),
        "nested lists": (_REMEMBER, nested, 413),
        "unknown fields": (_REMEMBER, unknown, 400),
        "numbers for MCP": ("/mcp", {"method": "tools/call", "params": tool_call}, 413),
        "numbers in an import": (_IMPORT, numbers, 200),
        "a long memory": (_REMEMBER, {"content": text}, 200),
        "an item": ("/api/items/put", {"items": [item]}, 200),
        "a long query for a context": ("/api/context", {"query": text}, 200),
        "a batch": (f"{_REMEMBER}/batch", {"memories": notes}, 200),
        "a session's turns": ("/api/sessions/append", {"session": "s", "messages": turns}, 200),
    }
    dump = partial(json.dumps, separators=(",", ":"))
    requests = {name: _Request(path, dump(body), x) for name, (path, body, x) in bodies.items()}
    lines = (dump({"content": f"Line {n}. {_SENTENCE * 5}"}) for n in range(SIZE_BYTES // 380))
    return requests | {"an import": _Request(_IMPORT, "\n".join(lines), 200)}


def _request_ratios(node: Node) -> Iterator[tuple[str, float]]:
    at_start = _start(node)
    for name, request in _requests().items():
        if _bytes_of(_pid(node), "VmRSS") > at_start + REUSABLE_BYTES:
            node.stop()
            at_start = _start(node)
        _reset_peak(node)
        _send(node, request)
        yield (
            f"request with {name}",
            (_bytes_of(_pid(node), "VmHWM") - at_start) / len(request.body),
        )
    node.stop()
    at_start = _start(node)
    with BlockingClient(str(node.workspace)) as client:
        texts = [f"Port {n}. {_SENTENCE * 28}" for n in range(500)]
        _reset_peak(node)
        client.remember_batch(texts)
    added = _bytes_of(_pid(node), "VmHWM") - at_start
    yield "request with a batch, on the agent port", added / sum(map(len, texts))


def _start(node: Node) -> int:
    """Start the node; returns its resident bytes once it has stored and found a memory."""
    node.start()
    node.api.post(_REMEMBER, {"content": _SENTENCE})
    node.api.post("/api/context", {"query": _SENTENCE})
    return _bytes_of(_pid(node), "VmRSS")


def _send(node: Node, request: _Request) -> None:
    headers = node.api.headers | {"Content-Type": NDJSON if request.path == _IMPORT else JSON}
    url = node.api.url + request.path
    response = httpx.post(url, content=request.body, headers=headers, timeout=TIMEOUT_S)
    if response.status_code != request.status:
        raise NodeFailed(f"{request.path} answered {response.status_code}: {response.text[:200]}")


def _file_ratios(node: Node, folder: Path) -> Iterator[tuple[str, float]]:
    factor = SIZE_BYTES // SMALL_FILE_BYTES * 4 // 3  # a small file has only whole texts
    pairs = [write_files(folder, name, SMALL_FILE_BYTES, (1, factor)) for name in FILES]
    small_files = {small.suffix: small for small, _ in pairs}
    large_files = [large for _, large in pairs]
    files = [*small_files.values(), *large_files]
    with ThreadPoolExecutor(2) as pool:
        peaks = dict(zip(files, pool.map(partial(_peak_of_import, node), files), strict=True))
    for file in large_files:
        added = peaks[file] - peaks[small_files[file.suffix]]
        yield f"file {file.name}", added / file.stat().st_size


def _peak_of_import(node: Node, file: Path) -> int:
    """Polls for the peak, because the one that `wait4` reports starts at that of the parent."""
    command = [*COMMAND, "import", str(file), "--dry-run"]
    deadline = time.monotonic() + TIMEOUT_S
    peak = 0
    with TemporaryFile("w+") as output:
        process = subprocess.Popen(
            command, cwd=node.root, env=node.environment(), stdout=output, stderr=output
        )
        while process.poll() is None:
            if time.monotonic() > deadline:
                process.kill()
            with suppress(LookupError, ProcessLookupError):  # it has just ended
                peak = _bytes_of(process.pid, "VmHWM")
            time.sleep(POLL_S)
        if process.returncode:
            output.seek(0)
            raise NodeFailed(f"the import of {file.name} failed: {output.read()[-500:]}")
    return peak


def _pid(node: Node) -> int:
    assert node.process is not None
    return node.process.pid


def _reset_peak(node: Node) -> None:
    Path(f"/proc/{_pid(node)}/clear_refs").write_text("5", "ascii")


def _bytes_of(pid: int, figure: str) -> int:
    status = Path(f"/proc/{pid}/status").read_text("utf-8")
    return int(re.findall(rf"{figure}:\s+(\d+) kB", status)[0]) << 10
