"""A person's screen and keyboard, through a tmux server of its own."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from ops.conformance.assistants.sandbox import Sandbox
from ops.conformance.assistants.waiting import repeat_until, wait_until

COLUMNS: Final = 120
"""Wide enough that no sentence of a scenario is wrapped."""
ROWS: Final = 60
SELECTED: Final = re.compile(r"[❯›] \d+\. (.*)")


class Terminal:
    """One window, which keeps its last screen when its program ends."""

    def __init__(self, sandbox: Sandbox) -> None:
        self._sandbox = sandbox
        settings = sandbox.root / "tmux.conf"
        settings.write_text("set -g remain-on-exit on\nset -s escape-time 0\n")
        self._tmux("-f", str(settings), "new-session", "-d", f"-x{COLUMNS}", f"-y{ROWS}", "true")

    def start(self, *command: str) -> None:
        variables = [f"{name}={value}" for name, value in self._sandbox.environment.items()]
        self._tmux("respawn-pane", "-k", "env", "-i", *variables, *command)

    def screen(self) -> str:
        return self._tmux("capture-pane", "-p").rstrip()

    def wait_for(self, text: str) -> None:
        wait_until(lambda: text in self.screen(), f"{text!r} on the screen")

    def wait_until_gone(self, text: str) -> None:
        wait_until(lambda: text not in self.screen(), f"{text!r} to leave the screen")

    def wait_for_exit(self) -> None:
        wait_until(self._has_exited, "the end of the program")

    def press(self, *keys: str) -> None:
        """Keys have the names that tmux gives them, such as Enter and Escape."""
        self._tmux("send-keys", *keys)

    def write(self, text: str) -> None:
        """Put text into the field that has the focus, and wait until it is shown.

        It is pasted, since after fast keystrokes the programs take Enter for a line break.
        """
        shown_before = self.screen().count(text)
        self._tmux("set-buffer", "--", text, ";", "paste-buffer", "-p")
        wait_until(lambda: self.screen().count(text) > shown_before, f"the echo of {text!r}")

    def submit(self, text: str) -> None:
        self.write(text)
        self.press("Enter")

    def submit_until(self, text: str, has_worked: Callable[[], bool]) -> None:
        """Repeat a text that has no effect, since a dialog that has just opened may discard it."""

        def submit() -> None:
            if text not in self.screen():
                self.write(text)
            self.press("Enter")

        repeat_until(submit, has_worked, f"an effect of {text!r}")

    def select(self, label: str) -> None:
        """Wait for a menu with this entry, and move its cursor there."""
        self.wait_for(f". {label}")
        wait_until(lambda: self._move_towards(label), f"the cursor on {label!r}")

    def choose(self, label: str) -> None:
        self.select(label)
        self.press_until("Enter", lambda: f". {label}" not in self.screen())

    def press_until(self, key: str, has_worked: Callable[[], bool]) -> None:
        """Repeat a key that has no effect, since a dialog that has just opened ignores keys."""
        repeat_until(lambda: self.press(key), has_worked, f"an effect of the key {key}")

    def close(self) -> None:
        self._tmux("kill-server")

    def _move_towards(self, label: str) -> bool:
        """Whether the cursor is on the entry; if not, it moves down by one."""
        before = self._selected()
        if before.startswith(label):
            return True
        self.press_until("Down", lambda: self._selected() != before)
        return False

    def _selected(self) -> str:
        found = SELECTED.search(self.screen())
        return found[1].strip() if found else ""

    def _has_exited(self) -> bool:
        return self._tmux("display-message", "-p", "#{pane_dead}").strip() == "1"

    def _tmux(self, *arguments: str) -> str:
        return self._sandbox.run("tmux", "-S", str(self._sandbox.root / "tmux"), *arguments)
