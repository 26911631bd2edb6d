"""Fills a store. The numbers are those of the usual size."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from itertools import batched
from typing import Any, Final

from ops.bench.breadth.store import AGENT, Store, claim
from ops.mesh.nodes import NodeFailed

NOTES: Final = 3_000
NOTES_PER_TAG: Final = 30
COLLEAGUES: Final = 10
CHATS: Final = 100
SESSIONS: Final = 20
"""Of the user `heavy`, who also has the session `long`."""
LONG_SESSION: Final = 200
CLAIMS: Final = 200
"""Of the user `known`, and as many about things."""
MANY_CLAIMS: Final = 500
"""Of the user `claimed`, at every size. The user `unclaimed` has the same chat and no claims."""
ITEMS: Final = 300
EDITS: Final = 20
HOLDS: Final = 10
FILES: Final = 50
HANDBOOK: Final = "handbook"
_MARKER: Final = "filled.json"


def fill(store: Store) -> None:
    """Store all of this, unless an earlier run has."""
    if (store.folder / _MARKER).exists():
        return
    for number in range(store.count(COLLEAGUES)):
        store.project.agent(f"helper{number}").remember(store.text())
    ids = _add_notes(store)
    _add_handbook(store)
    _add_graph(store)
    _add_items(store)
    for _ in range(store.count(EDITS)):
        store.main.modify(ids[0], content=store.text())
    for number in range(store.count(HOLDS)):
        store.post("/api/holds", memories=[ids[-1 - number]], ground="gdpr-17-3-e", by="file 1")
    _add_users(store)
    (store.folder / _MARKER).write_text(json.dumps(ids[:10]), "utf-8")


def first_notes(store: Store) -> list[str]:
    """The ids of ten notes, of which the first has been edited often."""
    ids: list[str] = json.loads((store.folder / _MARKER).read_text("utf-8"))
    return ids


def remember_all(store: Store, drafts: Iterable[Any], **whose: Any) -> list[str]:
    """Store memories in batches; returns their ids."""
    batches = batched(drafts, 500, strict=False)
    outcomes = [each for batch in batches for each in store.main.remember_batch(batch, **whose)]
    ids = [each.id for each in outcomes if each.id is not None]
    if len(ids) < len(outcomes):
        raise NodeFailed(f"{len(outcomes) - len(ids)} memories of a batch were refused")
    return ids


def write_files(store: Store, name: str, count: int) -> None:
    """Write a folder of documents with four sections each."""
    folder = store.home / name
    folder.mkdir(exist_ok=True)
    for number in range(count):
        sections = [f"## Part {part}\n\n{store.text()}\n" for part in range(4)]
        (folder / f"page{number}.md").write_text("\n".join(sections), "utf-8")


def _add_notes(store: Store) -> list[str]:
    yesterday = datetime.now(UTC) - timedelta(days=1)
    tags = store.count(NOTES // NOTES_PER_TAG)
    drafts = (
        {
            "content": store.text(),
            "tags": [f"tag{number % tags}", "note"],
            "metadata": {"n": number},
            "who": f"writer{number % 50}",
            "created_at": yesterday,
        }
        for number in range(store.count(NOTES))
    )
    return remember_all(store, drafts)


def _add_handbook(store: Store) -> None:
    """Each section has an earlier wording."""
    for _ in range(2):
        write_files(store, HANDBOOK, store.count(FILES))
        store.command("import", HANDBOOK, "--agent", AGENT, "--history", "--yes")


def _add_graph(store: Store) -> None:
    things = [f"Thing {number}" for number in range(max(store.count(CLAIMS), 10))]
    links = [
        {"source_entity": thing, "link_type": "uses", "target_entity": things[number // 7]}
        for number, thing in enumerate(things)
        if number
    ]
    _apply(store, [claim(thing, "about", "what", store.text()) for thing in things])
    _apply(store, [{"operation": "create_link", "payload": link} for link in links])


def _add_items(store: Store) -> None:
    items: Iterable[Any] = (
        {
            "namespace": ["users", f"u{number // 10}"],
            "key": f"k{number}",
            "value": {"text": store.text(), "n": number},
        }
        for number in range(store.count(ITEMS))
    )
    for batch in batched(items, 100, strict=False):
        store.main.put_items(batch)


def _add_users(store: Store) -> None:
    main = store.main
    for number in range(store.count(CHATS)):
        main.append_turns(f"chat{number}", store.chat(6), user_id=f"user{number}")
    for number in range(store.count(SESSIONS)):
        main.append_turns(f"talk{number}", store.chat(6), user_id="heavy")
    for turns in batched(store.chat(store.count(LONG_SESSION)), 200, strict=False):
        main.append_turns("long", turns, user_id="heavy", only_new=True)
    chat = store.chat(6)
    for user in ("claimed", "unclaimed"):
        main.append_turns("chat", chat, user_id=user)
    _apply(store, _claims_of_a_user(store, store.count(CLAIMS)), user_id="known")
    _apply(store, _claims_of_a_user(store, MANY_CLAIMS), user_id="claimed")


def _claims_of_a_user(store: Store, count: int) -> list[dict[str, Any]]:
    """A quarter of them is about the user, and the others are about friends."""
    return [
        claim(
            f"Friend {number // 40}" if number % 4 else "The user",
            f"topic{number // 4 % 15}",
            f"key{number}",
            store.text(),
        )
        for number in range(count)
    ]


def _apply(store: Store, operations: Sequence[Any], **whose: Any) -> None:
    for batch in batched(operations, 50, strict=False):
        store.main.api.change_ontology_batch(batch, **whose)
