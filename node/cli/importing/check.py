"""The dry run of an import: the node reports what it would do, and stores nothing."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from hashlib import sha256
from typing import Any

from node.cli.importing.run import Items
from node.cli.node_api import Node
from node.cli.progress import shown_progress
from node.importing.sources import ImportItem, SkippedFile
from node.importing.summary import Confirmed, Summary, batches


def check_import(
    items: Items, target: Mapping[str, Any], node: Node | None, confirmed: Confirmed | None = None
) -> Summary:
    """The summary that an import would produce; without a node, only the files are checked.

    `target` holds the fields that name the receiving agent.
    """
    summary = Summary()
    usage: list[Any] = []  # quota that the preceding batches would use
    seen: set[bytes] = set()

    def valid(advance: Callable[[int], object]) -> Iterator[ImportItem]:
        for entry in items():
            summary.count(entry)
            advance(not isinstance(entry, SkippedFile))
            if isinstance(entry, ImportItem):
                yield entry

    with shown_progress("checking") as advance:
        for batch in batches(valid(advance)):
            if node is None:
                continue
            new = list[ImportItem]()
            for item in batch:
                assert isinstance(item, ImportItem)
                digest = sha256(json.dumps(item.body, sort_keys=True).encode()).digest()
                if digest in seen:
                    summary.deduped += 1
                else:
                    new.append(item)
                seen.add(digest)
            if new:
                lines = [{**item.body, **target} for item in new]
                answer = node.post_with_retry(
                    "/api/memory/import/check", json.dumps({"lines": lines, "usage": usage})
                )
                usage = answer["usage"]
                for item, result in zip(new, answer["results"], strict=True):
                    summary.add(item, result)
                    if confirmed is not None:
                        confirmed.add(item, result)
    return summary
