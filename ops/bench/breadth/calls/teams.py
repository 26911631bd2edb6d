"""What a team does: looking around, watching, importing and exporting."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from ops.bench.breadth import filling
from ops.bench.breadth.call import Call, Job
from ops.bench.breadth.store import AGENT, Store, new_name

ALL_TEXTS: Final = """
    SELECT id, content, tags, metadata, created_at FROM memories
    WHERE agent_id = (SELECT agent_id FROM agents WHERE name = 'main') AND deleted_at IS NULL
"""
WATCH_IDLE_S: Final = 1


def looking_around(store: Store) -> Iterator[Call]:
    main = store.main
    colleague = store.project.agent("helper0")
    page = f"{filling.HANDBOOK}/page0.md"

    def add_news() -> None:
        colleague.news()
        store.remember()

    def section() -> str:
        return main.list(filters={"sequence": page}).memories[0].id

    def run() -> str:
        key = new_name()
        colleague.append_turns(key, store.chat(4), only_new=True)
        return key

    yield Call("overview", main.overview, Job.EVERY_ROW)
    yield Call("find a string", partial(main.find, "zebra crossing"), Job.EVERY_ROW)
    yield Call("read a file", partial(main.list, filters={"sequence": page}))
    yield Call("diff of a file", partial(main.diff, page, since="2020-01-01"))
    yield Call("versions", main.versions, prepare=section)
    yield Call("news", lambda _: colleague.news(), prepare=add_news)
    yield Call("append to a team's run", run)
    yield Call("read a team's run", lambda key: main.list(filters={"sequence": key}), prepare=run)
    yield Call("context, team", lambda: colleague.context(store.question()))


def watches(store: Store) -> Iterator[Call]:
    colleague = store.project.agent("helper0")
    tags = itertools.cycle(range(store.count(filling.NOTES // filling.NOTES_PER_TAG)))

    def catch_up(**options: Any) -> int:
        with colleague.watch(after=0, idle_s=WATCH_IDLE_S, **options) as deliveries:
            return sum(1 for _ in deliveries)

    yield Call("watch, rare tag", lambda: catch_up(filters={"tags": f"tag{next(tags)}"}))
    yield Call("watch, a subject", lambda: catch_up(about=store.question()), Job.EVERY_ROW)
    yield Call("watch, everything", partial(catch_up, everything=True), Job.TENFOLD)


def exports(store: Store) -> Iterator[Call]:
    over_http = partial(store.get, "/api/memory/export", agent_id=AGENT)
    yield Call("export, HTTP", over_http, Job.TENFOLD)
    yield Call("export, command", partial(store.command, "export", "--agent", AGENT), Job.TENFOLD)
    yield Call("the same texts with SQL", partial(store.sql, ALL_TEXTS), Job.TENFOLD)


def imports(store: Store) -> Iterator[Call]:
    """These come last, because they leave the store much larger."""
    imported: list[str] = []

    def new_folder() -> str:
        name = new_name()
        filling.write_files(store, name, store.count(filling.FILES))
        store.project.agent(name).ping()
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
