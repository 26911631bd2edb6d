"""A model of a chat application, against a real node.

After every step, no removed text is served unless the person has said it anew, and every other
acknowledged message is there once. The model avoids only the calls that the manual lists as
ambiguous.
"""

from __future__ import annotations

import random
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import count, groupby, pairwise

import pytest

from mnemesh import BlockingClient, Refused
from ops.mesh.nodes import Node
from tests.e2e.programs import programs
from tests.support.seeds import each_seed

STEPS = 45
SESSION = "chat"
WINDOWS = {"history": 10_000, "window of 4": 4, "window of 5": 5, "window of 8": 8, "new": 2}
STYLES = [(sends, extra) for sends in WINDOWS for extra in ("plain", "dates", "positions", "both")]
STYLES.append(("new", "stated"))
OPENING = ("What is on my calendar?", "Let me check.")


@dataclass(eq=False)
class Said:
    role: str
    text: str
    at: datetime
    id: str | None = None
    position: int | None = None
    state: str = "live"  # or "forgotten", or "erased"


class Chat:
    """One person's open chat. `shown` is what the application has, removed or not."""

    def __init__(self, memory: BlockingClient, sends: str, extra: str, rng: random.Random) -> None:
        self.memory = memory
        self.name = f"user-{rng.getrandbits(64)}"
        self.user = memory.for_user(self.name, include_general=False)
        self.window = WINDOWS[sends]
        self.has_dates = extra in ("dates", "both")
        self.has_positions = extra in ("positions", "both")
        self.states_only_new = extra == "stated"
        self.rng = rng
        self.shown: list[Said] = []
        self.ever: list[Said] = []
        self.next_position = 0
        self.last_call = None
        self.sends_history = False
        self.numbers = count()
        self.log: list[str] = []

    @property
    def live(self) -> list[Said]:
        return [each for each in self.shown if each.state == "live"]

    def new(self, role: str, text: str | None = None) -> Said:
        time.sleep(0.002)  # dates have milliseconds
        said = Said(role, text or f"{role} says topic{next(self.numbers)}.", datetime.now(UTC))
        self.ever.append(said)
        return said

    def reply(self) -> Said:
        return self.new("assistant", "Noted." if self.rng.random() < 0.3 else None)

    def send(self, position: int, *new: Said) -> None:
        for offset, said in enumerate(new):
            said.position = position + offset
        self.shown += new
        sent = self.shown[-max(self.window, len(new)) :]
        messages = [
            {"role": each.role, "content": each.text, "created_at": each.at}
            if self.has_dates
            else {"role": each.role, "content": each.text}
            for each in sent
        ]
        first = 0 if self.window > STEPS * 2 else sent[0].position
        self.last_call = {"messages": messages, "position": first if self.has_positions else None}
        if self.states_only_new:
            self.last_call["only_new"] = True
        speakers = [role for role, _ in groupby(each.role for each in sent)]
        is_one_exchange = speakers.count("user") <= 1
        if self.states_only_new or is_one_exchange:  # which without a key is always new
            self.last_call["idempotency_key"] = str(next(self.numbers))
        self.log.append(f"  {self.last_call['position']} {[each.text for each in sent]}")
        done = self.user.append_turns(SESSION, **self.last_call)
        assert len(done.ids) + done.known + done.erased == len(sent)
        assert len(done.ids) == len(new)
        self.sends_history = len(sent) >= len(new) + 2
        self.next_position = done.next_position
        for offset, (said, memory_id) in enumerate(zip(new, done.ids, strict=True)):
            said.id = memory_id
            said.position = done.next_position - len(new) + offset

    def say(self) -> None:
        self.send(self.next_position, self.new("user"), self.reply())

    def run_routine(self) -> None:
        """Repeat the messages with which the chat began, and go on differently."""
        opening = [self.new("user", OPENING[0]), self.new("assistant", OPENING[1])]
        self.send(self.next_position, *opening, self.new("tool"), self.new("assistant"))

    def repeat_opening(self) -> None:
        if not self.states_only_new:  # a call that begins with the last turns is a window
            self.say()
        self.run_routine()

    def say_again(self) -> None:
        """Repeat an earlier question, also a removed one, after something else was said."""
        earlier = [each.text for each in self.ever if each.role == "user" and "topic" in each.text]
        if earlier:
            self.say()
            self.say()
            self.send(self.next_position, self.new("user", self.rng.choice(earlier)), self.reply())
            self.say()

    def replace_from(self, index: int, *new: Said) -> None:
        """Without a position, an edit needs a known exchange before it, within the window."""
        before = self.shown[:index][-(self.window - len(new)) :] if self.window > 2 else []
        known = [each for each in before if each.state == "live"]
        is_in_reach = len(self.shown) - index <= self.window
        has_exchange = ("user", "assistant") in pairwise(each.role for each in known)
        is_clear = has_exchange and known[-1] is before[-1] and is_in_reach and self.sends_history
        if self.shown[index].state == "live" and (self.has_positions or is_clear):
            position = self.shown[index].position
            del self.shown[index:]
            self.send(position, *new)

    def edit(self) -> None:
        asked = [index for index, each in enumerate(self.shown) if each.role == "user"]
        if asked:
            self.replace_from(self.rng.choice(asked[-3:]), self.new("user"), self.reply())

    def regenerate(self) -> None:
        last = self.shown[-2:]
        if [each.role for each in last] == ["user", "assistant"] and last[0].state != "erased":
            self.replace_from(len(self.shown) - 1, self.new("assistant"))

    def retry(self) -> None:
        if self.last_call is not None:
            assert self.user.append_turns(SESSION, **self.last_call).ids == []

    def forget(self) -> list[Said]:
        first = self.rng.randrange(-min(len(self.live), 6), 0) if self.live else 0
        gone = self.live[first:][: self.rng.choice((1, 2, 2))]
        if gone:
            self.log.append(f"  {[each.text for each in gone]}")
            remove = self.user.delete if self.rng.random() < 0.2 else self.user.forget
            remove(*(each.id for each in gone))
        for each in gone:
            each.state = "forgotten"
        return gone

    def forget_and_drop(self) -> None:
        for each in self.forget():
            self.shown.remove(each)

    def forget_session(self) -> None:
        if self.last_call is not None:
            self.user.api.forget_session(session=SESSION)
            self.after_erasure()

    def erase_user(self) -> None:
        if self.last_call is not None:
            assert self.memory.api.erase_user(self.name).state == "closed"
            self.after_erasure()

    def after_erasure(self) -> None:
        for each in self.shown:
            each.state = "erased"
        while self.shown and self.shown[-1].role != "assistant":
            self.shown.pop()  # without a reply, it would be a part of the next exchange
        self.last_call = None
        if self.rng.random() < 0.3:  # the application clears its window, too
            self.shown = []
            self.next_position = 0

    def check(self) -> None:
        try:
            turns = self.user.api.get_session(session=SESSION, limit=200).turns
        except Refused as error:
            assert error.code == "not_found"  # noqa: PT017
            turns = []
        assert [each.content for each in turns] == [each.text for each in self.live]
        removed = {each.text for each in self.ever} - {each.text for each in self.live}
        context = self.user.context("What was said about each topic?", max_tokens=4_000).text
        assert [text for text in removed if text in context] == []


ACTS = {
    Chat.say: 10,
    Chat.say_again: 1,
    Chat.repeat_opening: 2,
    Chat.edit: 3,
    Chat.regenerate: 2,
    Chat.retry: 3,
    Chat.forget: 3,
    Chat.forget_and_drop: 3,
    Chat.forget_session: 0.8,
    Chat.erase_user: 0.4,
}


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with programs("chat") as (started,):
        started.start()
        yield started


@pytest.mark.parametrize("removal", [Chat.forget_session, Chat.erase_user])
def test_a_dated_message_is_stored_right_after_a_restart_and_a_removal(node: Node, removal) -> None:
    """A node's timestamps begin a few seconds ahead of the wall clock."""
    with BlockingClient(node.workspace) as memory:
        chat = Chat(memory, "history", "dates", random.Random(removal.__name__))
        chat.say()
        node.stop()
        node.start()
        removal(chat)
        chat.say()
        chat.check()


@pytest.mark.parametrize("extra", ["dates", "both"])
def test_a_reply_stays_that_follows_erased_messages_once_its_question_is_dropped(node, extra):
    with BlockingClient(node.workspace) as memory:
        chat = Chat(memory, "history", extra, random.Random(extra))
        chat.say()
        memory.api.erase_user(chat.name)
        for each in chat.shown:
            each.state = "erased"
        chat.say()
        question = chat.live[0]
        chat.user.forget(question.id)
        chat.shown.remove(question)
        chat.say()
        chat.check()


@each_seed([0])
def test_removed_text_stays_removed_and_no_message_is_lost(node: Node, seed: int) -> None:
    with BlockingClient(node.workspace) as memory:
        chats = {each: Chat(memory, *each, random.Random(f"{seed} {each}")) for each in STYLES}
        for chat in chats.values():
            chat.run_routine()
        restarts = random.Random(seed).sample(range(STEPS), 2)
        for step in range(STEPS):
            if step in restarts:
                node.kill() if step == restarts[0] else node.stop()
                node.start()
            for style, chat in chats.items():
                (act,) = chat.rng.choices(list(ACTS), list(ACTS.values()))
                chat.log.append(act.__name__)
                try:
                    act(chat)
                    chat.check()
                except (AssertionError, Refused) as error:
                    error.add_note("\n".join([str(style), *chat.log]))
                    raise
