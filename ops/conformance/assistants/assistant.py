"""A person at a coding assistant: what is done alike in Claude Code and in Codex."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import ClassVar, Final

from ops.conformance.assistants.events import EventLog
from ops.conformance.assistants.expected import Expected
from ops.conformance.assistants.memory import wait_until_stored
from ops.conformance.assistants.model import Model
from ops.conformance.assistants.replies import Call, Reply
from ops.conformance.assistants.sandbox import Sandbox
from ops.conformance.assistants.terminal import Terminal
from ops.conformance.assistants.waiting import repeat_until, wait_until

BUSY: Final = "esc to interrupt"


class Assistant(ABC):
    """Each step returns when the program waits for the person again, or raises Stuck."""

    NAME: ClassVar[str]
    """As in `mnemesh hooks install`."""
    PACKAGE: ClassVar[str]
    PROGRAM: ClassVar[str]
    HOOKS_FILE: ClassVar[str]
    TRANSCRIPTS: ClassVar[str]
    """These two paths are relative to the home folder."""
    START: ClassVar[tuple[str, ...]]
    RESUME: ClassVar[tuple[str, ...]]
    FORK: ClassVar[tuple[str, ...]]
    HEADLESS: ClassVar[tuple[str, ...]]
    READY: ClassVar[str]
    """On the screen when a prompt can be typed."""
    COMPACTION_CUE: ClassVar[str]
    """Words of the program's request for a summary."""
    SUMMARY_FORM: ClassVar[str]
    TICKET_COMMAND: ClassVar[str]
    """Calls the custom command or skill that `configure` has added."""

    def __init__(self, sandbox: Sandbox, model: Model, terminal: Terminal) -> None:
        self.sandbox = sandbox
        self.model = model
        self.terminal = terminal
        self.events = EventLog(sandbox.root / "events.jsonl")
        self.expected = Expected()
        self.transcripts = sandbox.home / self.TRANSCRIPTS

    @abstractmethod
    def configure(self) -> None:
        """Point the program at the model, turn telemetry and updates off, and add a command."""

    @abstractmethod
    def start_first_time(self) -> None:
        """Start the program, and answer what it asks a new user."""

    @abstractmethod
    def clear(self) -> None:
        """Begin a new conversation with a command."""

    @abstractmethod
    def shell_call(self, command: str, *, needs_approval: bool = False) -> Call:
        """The model's call of the shell tool."""

    @abstractmethod
    def forget_call(self, ids: list[str]) -> Call:
        """The model's call of the MCP tool."""

    @abstractmethod
    def approve(self, call: Call) -> None:
        """Answer the dialog that asks for permission."""

    @abstractmethod
    def go_through_dialogs(self) -> None:
        """Answer questions, refuse a command, and approve plans."""

    @abstractmethod
    def delegate(self, prompt: str, task: str, report: str, answer: str) -> None:
        """Have the model give a task to a subagent, and answer after the report."""

    def install(self) -> None:
        """Follow the guide. The node starts at once, so that the first prompt finds it."""
        self.configure()
        self.sandbox.run("mnemesh", "hooks", "install", self.NAME)
        self.events.attach(self.sandbox.home / self.HOOKS_FILE, self.transcripts)
        self.sandbox.run("mnemesh", "up", "--detach")

    def start(self, command: tuple[str, ...]) -> None:
        self.terminal.start(*command)
        self.terminal.wait_for(self.READY)

    def leave(self) -> None:
        self.terminal.submit(self.expected.never("/exit"))
        self.terminal.wait_for_exit()
        wait_until_stored(self.sandbox)

    def command(self, text: str, has_begun: Callable[[], bool]) -> None:
        """Give a bare command, and again if it is refused, as right at the end of a turn."""
        self.expected.never(text)
        repeat_until(lambda: self.terminal.submit(text), has_begun, f"an effect of {text}")

    def send(self, prompt: str, *replies: Reply) -> None:
        """Submit a prompt, and wait only until the model has it."""
        self.model.on(prompt, *replies)
        self.terminal.submit(prompt)
        wait_until(lambda: self.model.has_heard(prompt), f"a request with {prompt!r}")

    @contextmanager
    def turn(self, stops: int = 1) -> Iterator[None]:
        """After the block, wait until the model has stopped so often, and the hooks have run."""
        with self.events.awaiting("Stop", stops):
            yield
        self.wait_until_idle()

    def wait_until_idle(self) -> None:
        self.terminal.wait_until_gone(BUSY)

    def ask(self, prompt: str, *replies: Reply) -> None:
        with self.turn():
            self.send(prompt, *replies)

    def chat(self, prompt: str, answer: str) -> None:
        """A plain exchange, of which both sides must be stored."""
        self.ask(self.expected.prompt(prompt), self.final(answer))

    def compact(self, summary: str) -> None:
        self.model.on(self.COMPACTION_CUE, Reply(self.SUMMARY_FORM.format(summary)))
        with self.events.awaiting("PostCompact"):
            self.command("/compact", lambda: self.model.has_heard(self.COMPACTION_CUE))
        self.wait_until_idle()

    def final(self, text: str) -> Reply:
        return Reply(self.expected.answer(text))

    def narration(self, text: str, call: Call) -> Reply:
        return Reply(self.expected.never(text), call)
