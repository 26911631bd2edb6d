"""What a team does: looking around and watching."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from functools import cache, partial
from typing import Any, Final

from ops.bench.breadth import filling
from ops.bench.breadth.call import Call, Job
from ops.bench.breadth.store import Store, new_name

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

    @cache
    def mirror() -> list[int]:
        """The position of a watch with removals, which has caught up once."""
        with colleague.watch(after=0, everything=True, removals=True, idle_s=WATCH_IDLE_S) as news:
            return [max(each.seq for each in news)]

    def remove_one() -> list[int]:
        position = mirror()
        memory_id = store.remember()
        follow(position)
        store.main.forget(memory_id)
        return position

    def follow(position: list[int]) -> None:
        with colleague.watch(after=position[0], everything=True, removals=True) as news:
            position[0] = next(news).seq

    yield Call("watch, rare tag", lambda: catch_up(filters={"tags": f"tag{next(tags)}"}))
    yield Call("watch, a subject", lambda: catch_up(about=store.question()), Job.EVERY_ROW)
    yield Call("watch, everything", partial(catch_up, everything=True), Job.TENFOLD)
    yield Call("watch, a removal", follow, prepare=remove_one)
