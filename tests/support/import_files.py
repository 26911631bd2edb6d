"""Reads files as `mnemesh import` does, without a node."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.importing.sources import Findings, ImportItem, ReadOptions, read_items


@pytest.fixture(autouse=True)
def in_a_folder_in_utc(tmp_path: Path) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path)
        patch.setenv("TZ", "UTC")
        time.tzset()
        yield
    time.tzset()


class Read:
    """What an import makes of a file."""

    def __init__(self, name: str, data: str | bytes | None = None, **options: Any) -> None:
        if data is not None:
            Path(name).write_bytes(data.encode() if isinstance(data, str) else data)
        findings = Findings()
        entries = [*read_items(Path(name), {}, ReadOptions(**options), findings)]
        self.bodies = [each.body for each in entries if isinstance(each, ImportItem)]
        self.texts = [body["content"] for body in self.bodies]
        self.errors = "\n".join(getattr(each, "error", "") for each in entries).strip()
        self.notes = "\n".join(findings.notes)

    def field(self, name: str) -> list[Any]:
        return [body.get(name) for body in self.bodies]
