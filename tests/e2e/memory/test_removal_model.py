"""Generated histories that remove every kind of memory in every way, and bring it back.

After each step, two real nodes must answer as a plain dictionary does:

1. Lists, recalls, contexts, the graph, item searches, sessions and chats have what is current and
   nothing else, in its original order. The author's node answers so at once, and its peer in time.
2. A caller's removal of a hidden memory overrides the earlier cause, except for a restriction.
3. A watch gets all that it wants, also what was hidden when it last read. It yields no removed text
   after it has resumed, or after its consumer has been idle.
4. A dictionary that is kept from a watch with notices equals the watcher's list.

The histories use only public operations. `SEED=0-99` runs more of them.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, nullcontext, suppress
from itertools import product

import pytest

from mnemesh import Refused, without_user
from tests.support.removals.expected import AUTHOR, COLLEAGUE, PEER
from tests.support.removals.reads import Reads
from tests.support.removals.steps import Steps, take_step
from tests.support.removals.team import DEADLINE_S, Team, a_team
from tests.support.removals.watches import HttpMirror, Mirror, Watch
from tests.support.seeds import each_seed

pytestmark = pytest.mark.slow

STEPS = 60
RESUMING_SHARE = 0.25
"""The share of steps after which a consumer that comes and goes reads its watch."""
ABSENCE_S = 0.5
"""How long an idle consumer waits after the last step. A client may keep a delivery for 0.1 s."""
POLL_S = 0.02


class History:
    def __init__(self, team: Team, seed: int) -> None:
        self.team = team
        self.steps = Steps(team, random.Random(seed))
        self.consumer_rng = random.Random(f"consumers {seed}")
        self.open_watches = ExitStack()
        self.following: list[Watch] = []  # are read after each step
        self.resuming: list[Watch] = []  # are closed between their reads
        self.idle: list[Watch] = []  # stay open, and are read only at the end

    def run(self) -> None:
        with self.open_watches:
            self.steps.welcome_user()
            self.check()
            for _ in range(STEPS):
                with without_user():  # for general entries; a user's client keeps her
                    take_step(self.steps)
                self.check()
            self.check_reads(self.steps.users)
            self.check_resuming(self.resuming)
            self.check_late_deliveries()
            self.check_idle()

    def check(self) -> None:
        has_new_user = not self.following or self.following[0].user != self.steps.users[-1]
        self.check_reads(self.steps.users if has_new_user else self.steps.users[-1:])
        if has_new_user:
            self.watch_newest_user()
        for watch in self.following:
            await_none(watch.differences)
        self.check_resuming(x for x in self.resuming if self.consumer_rng.random() < RESUMING_SHARE)

    def check_reads(self, users: list[str]) -> None:
        """Only what comes from the other node may take time."""
        if self.steps.has_involved_peer:
            await_none(lambda: self.differences([AUTHOR, COLLEAGUE], users))
        else:
            assert_none(self.differences([AUTHOR, COLLEAGUE], users))
        await_none(lambda: self.differences([PEER], users))

    def differences(self, agents: list[str], users: list[str]) -> Iterator[str]:
        """A user's reads include the general memories, but not the author's general sessions."""
        steps = self.steps
        for agent in agents:
            for user in [None, *users] if agent == AUTHOR else users:
                client = self.team.client(agent, user)
                reads = Reads(client, steps.expected, agent, user, steps.last_target)
                yield from reads.differences()

    def check_resuming(self, watches: Iterable[Watch]) -> None:
        for watch in watches:
            self.steps.say(" ", watch, "reads")
            with watch.opened():
                await_none(watch.differences)
            assert_none(watch.removed_news())

    def check_late_deliveries(self) -> None:
        """What a consumer has left unread must not make its mirror wrong."""
        for watch in self.following:
            if isinstance(watch, Mirror):
                watch.read_the_rest()
                await_none(watch.differences)

    def check_idle(self) -> None:
        """An erasure may end the watches of its user."""
        time.sleep(ABSENCE_S)
        for watch in self.idle:
            is_erased = watch.user != self.steps.users[-1]
            with suppress(Refused) if is_erased else nullcontext():
                watch.read_the_rest()
                await_none(watch.differences)
            assert_none(watch.removed_news())

    def watch_newest_user(self) -> None:
        self.following = self.open(self.watches("following", [Watch, Mirror]))
        self.resuming = self.watches("resuming", [Watch, Mirror, HttpMirror])
        self.idle += self.open(self.watches("idle", [Watch]))

    def watches(self, habit: str, kinds: list[type[Watch]]) -> list[Watch]:
        user = self.steps.users[-1]
        return [
            kind(self.team, self.steps.expected, agent, user, is_filtered, habit)
            for kind, agent, is_filtered in product(kinds, (COLLEAGUE, PEER), (False, True))
        ]

    def open(self, watches: list[Watch]) -> list[Watch]:
        for watch in watches:
            self.open_watches.enter_context(watch.opened())
        return watches


def assert_none(differences: Iterable[str]) -> None:
    if found := [*differences]:
        raise AssertionError("\n".join(found))


def await_none(differences: Callable[[], Iterator[str]]) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while time.monotonic() < deadline:
        if not any(differences()):
            return
        time.sleep(POLL_S)
    assert_none(differences())


@each_seed([34, 73, 143])
def test_nodes_answer_as_a_dictionary_whatever_is_removed_and_brought_back(seed: int) -> None:
    with a_team() as team:
        history = History(team, seed)
        try:
            history.run()
        except BaseException as error:
            error.add_note("\n".join([f"SEED={seed} repeats these steps:", *history.steps.log]))
            raise
