"""The steps of a history. Each calls a node, and makes the same change in the dictionary.

A step that finds nothing to act on raises `NoTarget` before it has changed anything.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterable
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, field

import pytest

from mnemesh import BlockingClient, Refused
from mnemesh.adapters.openai_agents import MnemeshSession
from tests.support.removals.expected import (
    AUTHOR,
    COLLEAGUE,
    FINAL,
    PEER,
    STATEMENTS,
    URGENT,
    Cause,
    Entry,
    Expected,
    Kind,
)
from tests.support.removals.team import PROJECT, Team
from tests.support.removals.writes import CLAIMED, NAMESPACES, SHORT_LIVES_S, Writer

MAX_CURRENT = 40
"""No more is written beyond this, so that one recall of 50 hits can return every memory."""
MISTAKEN_RULES = {
    "conversations": {"conversation_ttl": "9d"},
    "the author's memories": {"rules": [{"agent": AUTHOR, "ttl": "9d"}]},
    "urgent memories": {"rules": [{"tags": URGENT, "ttl": "9d"}]},
}
CORRECTED_RULE = {"conversation_ttl": "90d"}


class NoTarget(Exception):
    """The dictionary has nothing that the step could act on."""


@dataclass
class Steps:
    team: Team
    rng: random.Random
    expected: Expected = field(default_factory=Expected)
    users: list[str] = field(default_factory=list)  # all but the last are erased
    log: list[str] = field(default_factory=list)
    last_target: Entry | None = None
    has_involved_peer: bool = False

    def __post_init__(self) -> None:
        self.writer = Writer(self.team, self.expected)

    # Choosing

    def say(self, *words: object) -> None:
        self.log.append(" ".join(map(str, words)))

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def pick(self, entries: Iterable[Entry], kinds: Iterable[Kind] = Kind) -> Entry:
        """Often the last target or a relative, so that causes pile up; else any kind alike."""
        fitting = [each for each in entries if each.kind in kinds]
        if not fitting:
            raise NoTarget
        related = [each for each in fitting if _are_related(each, self.last_target)]
        if related and self.chance(0.5):
            fitting = related
        kind = self.rng.choice(sorted({each.kind for each in fitting}))
        self.last_target = self.rng.choice([each for each in fitting if each.kind is kind])
        return self.last_target

    def addressable(self) -> list[Entry]:
        return [each for each in self.expected.entries if each.cause not in FINAL and each.ids]

    def removable(self) -> list[Entry]:
        """Half of the time, only what is hidden already but could return."""
        causes = (Cause.RULE, Cause.SOURCE)
        hidden = [each for each in self.addressable() if each.cause in causes or each.is_restricted]
        return hidden if hidden and self.chance(0.5) else self.addressable()

    def current(self) -> list[Entry]:
        return [each for each in self.expected.entries if self.expected.is_current(each)]

    def acting(self, agent: str, user: str | None) -> BlockingClient:
        self.has_involved_peer |= agent == PEER
        return self.team.client(agent, user)

    def owner(self, entry: Entry) -> BlockingClient:
        return self.acting(entry.author, entry.user)

    def group_of(self, entry: Entry) -> list[Entry]:
        """All entries of its session, its chat or its item's key."""
        return self.expected.having(user=entry.user, key=entry.key)

    def check_room(self, user: str | None) -> None:
        if user in self.expected.restricted_users or len(self.current()) > MAX_CURRENT:
            raise NoTarget

    def draft(self, kind: Kind, user: str | None, *, is_old: bool = False) -> Entry:
        self.check_room(user)
        is_private = kind is Kind.CHAT_ENTRY or (kind is not Kind.SHARED_ITEM and self.chance(0.2))
        entry = Entry(kind, self.writer.text(), user, "private" if is_private else "global")
        entry.is_old = is_old
        if kind is not Kind.NOTE:
            entry.key = f"key-{next(self.writer.numbers)}"
        if kind in (Kind.NOTE, Kind.TURN) and self.chance(0.5):
            entry.tags = frozenset([URGENT])
        if kind is Kind.NOTE and self.chance(0.7):
            entry.text = self.writer.supporting_text()
        return entry

    def store(self, entry: Entry, ttl_s: float | None = None) -> None:
        traits = [entry.user or "general", entry.visibility, *entry.tags, entry.key]
        age = "an old" if entry.is_old else "a new"
        self.say(entry.author, "stores", age, entry, f"({', '.join(filter(None, traits))})")
        self.has_involved_peer |= entry.author == PEER
        self.last_target = entry
        match entry.kind:
            case Kind.NOTE:
                self.writer.note(entry, ttl_s)
            case Kind.TURN:
                self.writer.turn(entry, ttl_s)
            case Kind.SUMMARY:
                self.writer.summary(entry)
            case Kind.CHAT_ENTRY:
                self.writer.chat_entry(entry)
            case _:
                self.writer.item(entry, ttl_s)
        for claim in self.expected.having(source=entry):
            self.say("  with", claim)

    # Writing

    def welcome_user(self) -> None:
        """A new user has every kind of memory, and most are old enough for a mistaken rule."""
        user = f"user-{len(self.users)}"
        self.users.append(user)
        self.store(self.draft(Kind.NOTE, user, is_old=True))
        for kind in (Kind.ITEM, Kind.ITEM, Kind.SHARED_ITEM):
            self.store(self.draft(kind, user))
        for kind in (Kind.TURN, Kind.CHAT_ENTRY):
            first = self.draft(kind, user, is_old=True)
            self.store(first)
            self.continue_after(first, is_old=True)
            self.continue_after(first, is_old=False)
        self.summarise()

    def write(self) -> None:
        """The age of a plain item counts from its last change, which no operation can date."""
        kind = self.rng.choice([Kind.NOTE, Kind.NOTE, Kind.TURN, Kind.CHAT_ENTRY, *NAMESPACES])
        user = self.rng.choice([None, self.users[-1]])
        can_be_dated = kind in STATEMENTS or (kind is Kind.CHAT_ENTRY and user is not None)
        self.store(self.draft(kind, user, is_old=can_be_dated and self.chance(0.7)))

    def continue_after(self, earlier: Entry, *, is_old: bool) -> None:
        entry = self.draft(earlier.kind, earlier.user, is_old=is_old)
        entry.key = earlier.key
        self.store(entry)

    def continue_conversation(self) -> None:
        earlier = self.pick(self.addressable(), [Kind.TURN, Kind.CHAT_ENTRY])
        self.continue_after(earlier, is_old=False)

    def summarise(self) -> None:
        """A summary is shared only if all the turns that it could draw on are."""
        summarised = {each.key for each in self.expected.having(kind=Kind.SUMMARY)}
        turn = self.pick((x for x in self.current() if x.key not in summarised), [Kind.TURN])
        summary = self.draft(Kind.SUMMARY, turn.user)
        summary.key = turn.key
        turns = filter(self.expected.is_current, self.group_of(turn))
        is_shared = all(each.visibility == "global" for each in turns)
        summary.visibility = "global" if is_shared else "private"
        self.store(summary)

    def put_again(self) -> None:
        """Any agent replaces a shared item, and the author also an own item that is hidden."""
        own = [each for each in self.addressable() if each.kind is Kind.ITEM]
        earlier = self.pick([*own, *self.current()], NAMESPACES)
        item = self.draft(earlier.kind, earlier.user)
        item.key = earlier.key
        if item.kind is Kind.SHARED_ITEM:
            item.author = self.rng.choice([AUTHOR, COLLEAGUE, PEER])
        self.has_involved_peer |= earlier.author == PEER
        self.store(item)

    def edit_text(self) -> None:
        entry = self.pick(self.current(), [Kind.NOTE, Kind.TURN, Kind.SUMMARY])
        keeps_claims = bool(self.expected.having(source=entry)) and self.chance(0.4)
        keeps_claims &= CLAIMED in entry.text  # not so if a claim was recovered after an edit
        text = self.writer.supporting_text() if keeps_claims else self.writer.text()
        self.say(entry.author, "edits", entry, "to", repr(text))
        self.owner(entry).modify(entry.id, content=text)
        entry.text = text
        if not keeps_claims:
            self.expected.withdraw_claims(entry)

    def toggle_tag(self) -> None:
        entry = self.pick(self.current(), STATEMENTS)
        tags = entry.tags ^ {URGENT}
        self.say(entry.author, "tags" if tags else "untags", entry)
        self.owner(entry).modify(entry.id, add_tags=sorted(tags), remove_tags=sorted(entry.tags))
        for each in self.expected.with_claims(entry):
            each.tags = tags

    # Removing

    def delete_by_id(self) -> None:
        entry = self.pick(self.removable())
        self.say(entry.author, "deletes", entry)
        with _refusable_if(entry.is_restricted):
            self.owner(entry).delete(entry.ids)
        self.expected.delete([entry])

    def forget_by_id(self) -> None:
        entry = self.pick(self.removable())
        self.say(entry.author, "forgets", entry)
        with _refusable_if(entry.is_restricted):
            self.owner(entry).forget(entry.ids)
        self.expected.forget([entry])

    def remove_by_filter(self) -> None:
        entry = self.pick((each for each in self.removable() if each.tags), STATEMENTS)
        filters = {"type": entry.kind.value, "tags": URGENT}
        matching = self.expected.having(
            kind=entry.kind, tags=entry.tags, user=entry.user, author=entry.author
        )
        if self.chance(0.75):
            self.say(entry.author, "deletes by filter", matching)
            self.owner(entry).api.delete(filters=filters)
            self.expected.delete(matching)
        else:
            self.say(entry.author, "forgets by filter", matching)
            self.owner(entry).api.forget(filters=filters)
            self.expected.forget(matching)

    def delete_item(self) -> None:
        item = self.pick(self.removable(), NAMESPACES)
        is_shared = item.kind is Kind.SHARED_ITEM
        is_open_to_all = is_shared and item.is_stored
        agent = self.rng.choice([AUTHOR, COLLEAGUE, PEER]) if is_open_to_all else item.author
        self.say(agent, "deletes the key of", item)
        self.has_involved_peer |= item.author == PEER
        place = (NAMESPACES[item.kind], item.key)
        self.acting(agent, item.user).delete_items([place], shared=is_shared)
        self.expected.delete(self.group_of(item), Cause.DROPPED if is_shared else Cause.CALLER)

    def delete_session(self) -> None:
        turn = self.pick(self.removable(), [Kind.TURN])
        self.say("author deletes the session", turn.key)
        self.owner(turn).api.delete(filters={"sequence": turn.key})
        self.expected.delete(self.group_of(turn))

    def forget_session(self) -> None:
        turn = self.pick(self.removable(), [Kind.TURN])
        self.say("author forgets the session", turn.key)
        with _refusable_if(turn.is_restricted):
            self.owner(turn).api.forget_session(turn.key)
        self.expected.forget(self.group_of(turn))

    def clear_chat(self) -> None:
        entry = self.pick(self.removable(), [Kind.CHAT_ENTRY])
        self.say("author clears the chat", entry.key)
        with _refusable_if(entry.user in self.expected.restricted_users):
            asyncio.run(MnemeshSession(entry.key, self.owner(entry)).clear_session())
        self.expected.delete(self.group_of(entry), Cause.DROPPED)

    def pop_chat_entry(self) -> None:
        entry = self.pick(self.current(), [Kind.CHAT_ENTRY])
        *_, last = filter(self.expected.is_current, self.group_of(entry))
        self.say("author pops", last)
        asyncio.run(MnemeshSession(entry.key, self.owner(entry)).pop_item())
        self.expected.delete([last], Cause.DROPPED)

    def let_expire(self) -> None:
        kind = self.rng.choice([*SHORT_LIVES_S])
        entry = self.draft(kind, self.rng.choice([None, self.users[-1]]))
        self.store(entry, ttl_s=SHORT_LIVES_S[kind])
        self.say("  which expires")
        self.writer.await_expiry(entry)

    def sweep_with_mistaken_rule(self) -> None:
        """The operator corrects the rule at once, so that no scheduled run applies it again."""
        subject = self.rng.choice([*MISTAKEN_RULES])
        self.say("a mistaken rule deletes old", subject)
        self.team.set_retention(MISTAKEN_RULES[subject])
        self.team.operator.api.retention_sweep()
        self.team.set_retention(CORRECTED_RULE)
        selected = self.expected.having(author=AUTHOR)
        if subject == "conversations":
            selected = [each for each in selected if each.kind in (Kind.TURN, Kind.CHAT_ENTRY)]
        if subject == "urgent memories":
            selected = [each for each in selected if URGENT in each.tags]
        self.expected.delete_by_rule(selected)

    def restrict(self) -> None:
        at_home = [each for each in self.addressable() if each.author != PEER]
        entry = self.pick(each for each in at_home if not each.is_restricted)
        self.say("an officer restricts", entry)
        self.team.operator.api.restrict(entry.ids)
        self.expected.listed.append(entry)
        self.expected.restrict([entry])

    def restrict_user(self) -> None:
        user = self.users[-1]
        if user in self.expected.restricted_users:
            raise NoTarget
        self.say("an officer restricts", user)
        self.team.operator.api.restrict_user(user, agent_id=AUTHOR)
        self.expected.restricted_users.add(user)
        self.expected.restrict(self.expected.having(user=user, author=AUTHOR))

    def correct(self) -> None:
        wrong = self.pick(self.current(), [Kind.NOTE, Kind.TURN, Kind.CLAIM])
        correction = self.draft(Kind.NOTE, wrong.user)
        correction.text = self.writer.text()
        correction.visibility = wrong.visibility
        correction.replaces = (wrong, *wrong.replaces)
        is_shared = wrong.visibility == "global"
        correction.author = (
            self.rng.choice([AUTHOR, COLLEAGUE, PEER]) if is_shared else wrong.author
        )
        self.has_involved_peer |= wrong.author == PEER
        self.store(correction)
        self.say("  which replaces", wrong)

    def unshare(self) -> None:
        entry = self.pick(self.current(), STATEMENTS)
        visibility = self.rng.choice(sorted({"private", "archived"} - {entry.visibility}))
        self.say(entry.author, "makes", entry, visibility)
        self.owner(entry).modify(entry.id, visibility=visibility)
        self.expected.set_visibility(entry, visibility)

    def erase_selection(self) -> None:
        entry = self.pick(each for each in self.removable() if each.author != PEER)
        self.say("an officer erases", entry)
        erasure = self.team.operator.api.erase_selection(memories=entry.ids)
        self.team.await_erasure(erasure.erasure_id)
        self.expected.erase([entry])

    def erase_user(self) -> None:
        user = self.users[-1]
        self.say("an officer erases", user)
        self.has_involved_peer = True
        self.team.operator.erase_user(user, project=PROJECT)
        self.expected.erase(self.expected.having(user=user))
        with suppress(NoTarget):
            self.welcome_user()

    # Bringing back

    def recover(self) -> None:
        """A claim that returns without its source is left out, unless a caller deleted that."""
        deleted = [each for each in self.expected.entries if each.cause and each.ids]
        possible = [each for each in deleted if self.expected.can_recover(each)]
        entry = self.pick(
            each
            for each in (possible if self.chance(0.8) else deleted)
            if each.cause is not Cause.DROPPED
            if each.source is None or each.source.cause is not Cause.RULE
        )
        if self.expected.can_recover(entry):
            self.say(entry.author, "recovers", entry)
            for memory_id in entry.ids:
                self.owner(entry).recover(memory_id)
            self.expected.recover(entry)
        else:
            self.say(entry.author, "must fail to recover", entry)
            with pytest.raises(Refused):
                self.owner(entry).recover(entry.id)

    def recover_from_rules(self) -> None:
        self.say("the operator runs `retention recover`")
        self.team.operator.api.retention_recover()
        self.expected.recover_from_rules()

    def lift_restriction(self) -> None:
        """A claim that is restricted with its source is released with it, too."""
        entry = self.pick(
            each
            for each in self.expected.having(is_restricted=True)
            if each.user not in self.expected.restricted_users and each.ids
            if each.source is None or not each.source.is_restricted
        )
        self.say("an officer lifts the restriction of", entry)
        self.team.operator.api.lift_restriction(entry.ids)
        self.expected.listed.remove(entry)
        self.expected.lift([entry])

    def lift_user_restriction(self) -> None:
        user = self.users[-1]
        if user not in self.expected.restricted_users:
            raise NoTarget
        self.say("an officer lifts the restriction of", user)
        self.team.operator.api.unrestrict_user(user, agent_id=AUTHOR)
        self.expected.restricted_users.remove(user)
        self.expected.lift(self.expected.having(user=user, author=AUTHOR))

    def delete_correction(self) -> None:
        correction = self.pick(each for each in self.current() if each.replaces)
        self.say(correction.author, "deletes the correction", correction)
        self.owner(correction).delete(correction.id)
        self.expected.delete([correction])

    def share_again(self) -> None:
        unshared = [each for each in self.expected.entries if each.visibility != "global"]
        changeable = [x for x in unshared if x.is_stored and not self.expected.is_replaced(x)]
        entry = self.pick(changeable, STATEMENTS)
        self.say(entry.author, "shares", entry)
        self.owner(entry).modify(entry.id, visibility="global")
        self.expected.set_visibility(entry, "global")


WEIGHTS = {
    Steps.write: 6,
    Steps.continue_conversation: 2,
    Steps.summarise: 1,
    Steps.put_again: 2,
    Steps.edit_text: 3,
    Steps.toggle_tag: 3,
    Steps.delete_by_id: 6,
    Steps.forget_by_id: 1,
    Steps.remove_by_filter: 2,
    Steps.delete_item: 2,
    Steps.delete_session: 1,
    Steps.forget_session: 0.5,
    Steps.clear_chat: 1.5,
    Steps.pop_chat_entry: 0.5,
    Steps.let_expire: 1,
    Steps.sweep_with_mistaken_rule: 4,
    Steps.restrict: 4,
    Steps.restrict_user: 0.7,
    Steps.correct: 3,
    Steps.unshare: 3,
    Steps.erase_selection: 0.7,
    Steps.erase_user: 0.4,
    Steps.recover: 8,
    Steps.recover_from_rules: 4,
    Steps.lift_restriction: 5,
    Steps.lift_user_restriction: 10,
    Steps.delete_correction: 2,
    Steps.share_again: 3,
}


def take_step(steps: Steps) -> None:
    """Draw steps until one finds a target."""
    steps.has_involved_peer = False
    while True:
        (step,) = steps.rng.choices([*WEIGHTS], [*WEIGHTS.values()])
        with suppress(NoTarget):
            return step(steps)


def _are_related(entry: Entry, other: Entry | None) -> bool:
    if other is None:
        return False
    has_same_key = entry.key is not None and entry.key == other.key
    is_correction = entry in other.replaces or other in entry.replaces
    return has_same_key or is_correction or (entry.source or entry) is (other.source or other)


def _refusable_if(is_restricted: bool) -> AbstractContextManager[None]:
    """The node may refuse or ignore the removal of a restricted memory."""
    return suppress(Refused) if is_restricted else nullcontext()
