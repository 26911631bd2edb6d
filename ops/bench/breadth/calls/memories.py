"""Storing, recalling, listing, changing and forgetting notes."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from functools import partial
from typing import Any

from mnemesh import without_user
from ops.bench.breadth import filling
from ops.bench.breadth.call import Call, Job
from ops.bench.breadth.store import AGENT, Store, new_name


def recalls(store: Store) -> Iterator[Call]:
    main = store.main
    bounds = itertools.cycle(range(30, 130))  # so that no result can be reused

    def recall(**options: Any) -> object:
        return main.recall(store.question(), **options)

    def recall_where(condition: str) -> object:
        return recall(filters={"metadata": {"n": {condition: next(bounds)}}})

    def over_http() -> object:
        return store.post("/api/memory/recall", agent_id=AGENT, query=store.question())

    yield Call("recall", recall)
    yield Call("recall, HTTP", over_http)
    yield Call("recall, fast", partial(recall, fast=True))
    yield Call("recall, rare tag", partial(recall, filters={"tags": "tag1"}))
    yield Call("recall, metadata value", partial(recall_where, "$eq"))
    yield Call("recall, narrow metadata range", partial(recall_where, "$lt"))
    yield Call("recall, wide metadata range", partial(recall_where, "$gt"))
    yield Call("recall, one user", partial(recall, user_id="user1"))
    yield Call("recall, all users", partial(recall, all_users=True))
    yield Call("recall, as of a day", partial(recall, filters={"as_of": "2100-01-01"}))
    yield Call("recall, naming an entity", partial(main.recall, "What does Thing 3 use?"))


def lists(store: Store) -> Iterator[Call]:
    main = store.main
    page = partial(store.get, "/api/memories", agent_id=AGENT, limit=20)
    note = filling.first_notes(store)[1]
    far = max(store.count(filling.NOTES) - 60, 0)

    def far_cursor() -> str:
        return str(json.loads(page(limit=1, offset=far))["nextCursor"])

    yield Call("get", partial(main.get, note))
    yield Call("get, HTTP", partial(store.get, f"/api/memory/{note}", agent_id=AGENT))
    yield Call("list", partial(main.list, limit=20))
    yield Call("list, HTTP", page)
    yield Call("list, rare tag", partial(page, tags="tag1"))
    yield Call("list, metadata value", partial(page, metadata='{"n": 7}'))
    yield Call("list, metadata range", partial(page, metadata='{"n": {"$lt": 30}}'), Job.EVERY_ROW)
    yield Call("list, one user", partial(page, user_id="user1"))
    yield Call("list, all users", partial(page, all_users="true"))
    yield Call("list, containing words", partial(page, contains="zebra crossing"), Job.EVERY_ROW)
    yield Call("list, far page by cursor", lambda cursor: page(cursor=cursor), prepare=far_cursor)
    yield Call("list, far page by offset", partial(page, offset=far), Job.TENFOLD)


def changes(store: Store) -> Iterator[Call]:
    main = store.main
    much_edited, _, note, *_ = filling.first_notes(store)
    post = partial(store.post, agent_id=AGENT)
    remember = store.remember

    def remember_tagged(count: int) -> str:
        tag = new_name()
        drafts = [{"content": store.text(), "tags": [tag]} for _ in range(count)]
        with without_user():
            filling.remember_all(store, drafts)
        return tag

    def deleted() -> str:
        memory_id = remember()
        main.delete(memory_id)
        return memory_id

    def forget_tag(tag: str, **options: Any) -> object:
        return post("/api/memory/forget", filters={"tags": [tag]}, **options)

    def add_tag(tag: str) -> object:
        return post("/api/memory/modify", filters={"tags": [tag]}, add_tags=["seen"], general=True)

    def replace(old: str) -> object:
        return remember(replaces=old)

    def modify(memory_id: str) -> object:
        with without_user():
            return main.modify(memory_id, content=store.text())

    thirty = partial(remember_tagged, 30)
    hundreds = partial(remember_tagged, store.count(100))
    yield Call("remember", remember)
    yield Call(
        "remember, HTTP", lambda: post("/api/memory/remember", content=store.text(), general=True)
    )
    yield Call("remember a batch of 30", thirty)
    yield Call("remember, replacing", replace, prepare=remember)
    yield Call("modify", partial(modify, note))
    yield Call("history", partial(main.history, much_edited), Job.TENFOLD)
    yield Call("modify a much edited note", partial(modify, much_edited))
    yield Call("modify 30 by tag", add_tag, prepare=thirty)
    yield Call("delete", main.delete, prepare=remember)
    yield Call("recover", main.recover, prepare=deleted)
    yield Call("forget", main.forget, prepare=remember)
    yield Call("forget 30 by tag", forget_tag, prepare=thirty)
    yield Call("forget by tag", forget_tag, Job.TENFOLD, hundreds)
    yield Call("forget, dry run", partial(forget_tag, "note", dry_run=True), Job.TENFOLD)


def items(store: Store) -> Iterator[Call]:
    main = store.main
    everywhere = partial(main.search_items, ("users",))

    def put() -> None:
        with without_user():
            main.put_item(("notes", "u1"), new_name(), {"text": store.text()})

    yield Call("item, put", put)
    yield Call("item, get", partial(main.get_item, ("users", "u0"), "k1"))
    yield Call("items, first page", everywhere)
    yield Call("items, by value", partial(everywhere, filter={"n": 7}), Job.EVERY_ROW)
    yield Call("items, search", lambda: everywhere(query=store.question()), Job.EVERY_ROW)
    yield Call(
        "items, search a namespace",
        lambda: main.search_items(("users", "u0"), query=store.question()),
    )
    yield Call(
        "items, search a range",
        lambda: everywhere(query=store.question(), filter={"n": {"$gt": 7}}),
        Job.EVERY_ROW,
    )
    yield Call("items, namespaces", partial(main.list_namespaces, limit=20))
    yield Call(
        "items, last page", partial(everywhere, offset=store.count(filling.ITEMS) - 1), Job.TENFOLD
    )
