"""Imports, exports and backups."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from functools import partial
from typing import Final

from ops.bench.breadth import filling
from ops.bench.breadth.call import Call, Job
from ops.bench.breadth.store import AGENT, Store, new_name
from ops.tooling.samples import sample

ALL_TEXTS: Final = """
    SELECT id, content, tags, metadata, created_at FROM memories
    WHERE agent_id = (SELECT agent_id FROM agents WHERE name = 'main') AND deleted_at IS NULL
"""
FORMATS: Final = ("rows.csv", "conversations.json", "claude-code.jsonl", "page.html", "text.docx")
"""Each is stored in another way. `bench import` times the reading of every format."""
TEXTS_IN_A_FILE: Final = 100


def exports(store: Store) -> Iterator[Call]:
    over_http = partial(store.get, "/api/memory/export", agent_id=AGENT)
    yield Call("export, HTTP", over_http, Job.TENFOLD)
    yield Call("export, command", partial(store.command, "export", "--agent", AGENT), Job.TENFOLD)
    yield Call("the same texts with SQL", partial(store.sql, ALL_TEXTS), Job.TENFOLD)


def backups(store: Store) -> Iterator[Call]:
    backup = store.home / "backup"
    restored = store.home / "restored"

    def without_backup() -> None:
        shutil.rmtree(backup, ignore_errors=True)

    def back_up(_: None = None) -> None:
        store.command("backup", backup)

    def with_backup() -> None:
        shutil.rmtree(restored, ignore_errors=True)
        if not backup.exists():
            back_up()

    def restore(_: None) -> None:
        store.command("restore", backup, "--path", restored, "--alone", "--accept")

    yield Call("backup", back_up, Job.TENFOLD, without_backup)
    yield Call("restore", restore, Job.TENFOLD, with_backup)


def imports(store: Store) -> Iterator[Call]:
    """These come last, because they leave the store much larger."""
    imported: list[str] = []

    def new_agent() -> str:
        name = new_name()
        store.project.agent(name).ping()
        return name

    def new_folder() -> str:
        name = new_agent()
        filling.write_files(store, name, store.count(filling.FILES))
        return name

    def new_file(file: str) -> str:
        name = new_agent()
        # The writers of samples escape nothing.
        texts = [re.sub(r"\W+", " ", store.text()) for _ in range(store.count(TEXTS_IN_A_FILE))]
        (store.home / name).mkdir()
        (store.home / name / file).write_bytes(sample(file, texts))
        return name

    def import_folder(name: str, *options: str) -> None:
        store.command("import", name, "--agent", name, *options)
        imported.append(name)

    def imported_folder() -> str:
        if not imported:
            import_folder(new_folder())
        return imported[-1]

    def sync(name: str) -> None:
        import_folder(name, "--sync", "--yes")

    yield Call("import", import_folder, Job.TENFOLD, new_folder)
    yield Call("import, unchanged", import_folder, Job.TENFOLD, imported_folder)
    yield Call("import, unchanged with --sync", sync, Job.TENFOLD, imported_folder)
    for file in FORMATS:
        yield Call(f"import, {file}", import_folder, Job.TENFOLD, partial(new_file, file))
