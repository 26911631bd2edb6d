"""What an officer does: finding, copying, restricting and erasing a person's data."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from ops.bench.breadth import filling
from ops.bench.breadth.call import Call, Job
from ops.bench.breadth.store import AGENT, Store, new_name


def users(store: Store) -> Iterator[Call]:
    post = partial(store.post, agent_id=AGENT)
    copy = "user", "export", "user2", "--agent", AGENT, "--force", "-o", "user.zip"
    person = {"words": ["Ann Example", "ann@example.org", "+49 30 1234567"], "who": ["ann"]}

    yield Call(
        "users, list", partial(store.get, "/api/users", agent_id=AGENT, limit=50), Job.EVERY_ROW
    )
    yield Call("users, find", partial(store.post, "/api/users/find", contains="r77"), Job.EVERY_ROW)
    yield Call("user, report", partial(post, "/api/users/report", user_id="user2"))
    yield Call("user, export", partial(post, "/api/users/export", user_id="user2"))
    yield Call("user, export by command", partial(store.command, *copy))
    yield Call(
        "user, export much", partial(post, "/api/users/export", user_id="heavy"), Job.TENFOLD
    )
    yield Call(
        "user, copy", partial(store.post, "/api/users/copy", user_id="user2", all_agents=True)
    )
    yield Call("user, copy claims", partial(post, "/api/users/copy", user_id="known"), Job.TENFOLD)
    for step in ("search", "report"):
        work = partial(store.post, f"/api/subjects/{step}", **person)
        yield Call(f"subject, {step}", work, Job.EVERY_ROW)


def erasures(store: Store) -> Iterator[Call]:
    main = store.main
    note = filling.first_notes(store)[9]

    def new_user(memories: int) -> str:
        user = new_name()
        drafts = [{"content": store.text()} for _ in range(memories)]
        filling.remember_all(store, drafts, user_id=user)
        return user

    def erase(user: str, **options: Any) -> object:
        return main.erase_user(user, basis="contract", by="ticket 1", **options)

    def restrict_and_lift(user: str) -> None:
        store.post("/api/users/restrict", agent_id=AGENT, user_id=user)
        store.post("/api/users/unrestrict", agent_id=AGENT, user_id=user)

    def hold() -> object:
        return store.post("/api/holds", memories=[note], ground="gdpr-17-3-e", by="file 2")

    def preview_retention() -> object:
        rules = [{"agent": AGENT, "tags": "note", "ttl": "1h"}]
        store.node.write_config({"retention": {"conversation_ttl": "1h", "rules": rules}})
        try:
            return store.post("/api/reload", dry_run=True)
        finally:
            store.node.write_config()

    small_user = partial(new_user, 10)
    yield Call("erase a user", erase, prepare=small_user)
    yield Call("erase a user of all agents", partial(erase, all_agents=True), prepare=small_user)
    yield Call("erase a large user", erase, Job.TENFOLD, partial(new_user, store.count(100)))
    yield Call("restrict a user and lift it", restrict_and_lift, prepare=small_user)
    yield Call("hold", hold)
    yield Call("holds, list", partial(store.get, "/api/holds", limit=10))
    yield Call("erasures, list", partial(store.get, "/api/erasures", limit=10))
    yield Call("retention, show", partial(store.get, "/api/retention"))
    yield Call("retention, preview", preview_retention, Job.TENFOLD)
    yield Call(
        "retention, nothing due", partial(store.post, "/api/repair/retention-sweep"), Job.EVERY_ROW
    )
