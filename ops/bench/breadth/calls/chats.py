"""Sessions, contexts and profiles."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from mnemesh.types import AppendedTurns
from ops.bench.breadth.call import Call, Job
from ops.bench.breadth.store import AGENT, Store, claim, new_name


def contexts(store: Store) -> Iterator[Call]:
    main = store.main

    def context(**options: Any) -> object:
        return main.context(store.question(), **options)

    def after_a_turn(user: str) -> Call:
        """As in a chat, where each context follows a write."""
        return Call(
            f"context after a turn, {user} user",
            lambda _: context(user_id=user, session="now"),
            prepare=lambda: main.append_turns("now", store.chat(2), user_id=user, only_new=True),
        )

    def add_claim() -> object:
        operation: Any = claim("The user", "plans", new_name(), store.text())
        return main.api.change_ontology_batch([operation], user_id="claimed")

    yield Call("context, no user", context)
    yield Call("context, heavy user", partial(context, user_id="heavy", session="long"))
    for user in ("unclaimed", "claimed", "known"):
        yield Call(f"context, {user} user", partial(context, user_id=user))
    for user in ("unclaimed", "claimed"):
        yield after_a_turn(user)
    yield Call("context after a new claim", lambda _: context(user_id="claimed"), prepare=add_claim)
    yield Call("profile, heavy user", partial(main.profile, user_id="heavy"))
    yield Call("profile, known user", partial(main.profile, user_id="known"))


def sessions(store: Store) -> Iterator[Call]:
    main = store.main
    get = partial(store.get, agent_id=AGENT)
    show = "session", "show", "long", "--agent", AGENT, "--user", "heavy"

    def append() -> AppendedTurns:
        return main.append_turns("long", store.chat(2), user_id="heavy", only_new=True)

    def new_chat() -> str:
        key = new_name()
        main.append_turns(key, store.chat(6), user_id="user1")
        return key

    def end(_: object) -> object:
        return main.end_session("long", user_id="heavy")

    def forget(key: str) -> object:
        return store.post("/api/sessions/forget", agent_id=AGENT, user_id="user1", session=key)

    def new_exchange() -> list[str]:
        return append().ids[:1]

    yield Call("sessions of a user", partial(get, "/api/sessions", user_id="heavy", limit=20))
    yield Call("sessions of all users", partial(get, "/api/sessions", all_users="true", limit=20))
    yield Call(
        "session, first 100 turns",
        partial(get, "/api/sessions/transcript", user_id="heavy", session="long", limit=100),
    )
    yield Call("session, all turns by command", partial(store.command, *show), Job.TENFOLD)
    yield Call("session, new", new_chat)
    yield Call("session, append to a long one", append)
    yield Call("session, end and summarise", end, Job.TENFOLD, append)
    yield Call("session, forget", forget, prepare=new_chat)
    yield Call(
        "session, forget an exchange",
        partial(main.api.forget_exchanges, user_id="heavy"),
        Job.EVERY_ROW,  # of this user, for the message's repetitions
        new_exchange,
    )
