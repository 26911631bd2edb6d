"""The settings, tools and dialogs of Claude Code."""

from __future__ import annotations

import json
import re
import threading
from typing import Final

from ops.conformance.assistants.assistant import Assistant
from ops.conformance.assistants.model import text_of
from ops.conformance.assistants.replies import Call, Reply
from ops.conformance.assistants.waiting import Stuck

SWITCHES: Final = {
    "DISABLE_TELEMETRY": "1",
    "DISABLE_ERROR_REPORTING": "1",
    "DISABLE_AUTOUPDATER": "1",
    "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1",
    "ENABLE_TOOL_SEARCH": "false",
}
SETTINGS: Final = {
    "showClearContextOnPlanAccept": True,
    "permissions": {"defaultMode": "default", "disableAutoMode": "disable"},
}
TICKET_TEMPLATE: Final = "Draft a ticket in our usual form."
PLAN_FILE: Final = re.compile(r"/\S+/plans/\S+\.md")


class ClaudeCode(Assistant):
    NAME = "claude-code"
    PACKAGE = "@anthropic-ai/claude-code"
    PROGRAM = "claude"
    HOOKS_FILE = ".claude/settings.json"
    TRANSCRIPTS = ".claude/projects"
    START = ("claude",)
    RESUME = ("claude", "--continue")
    FORK = ("claude", "--continue", "--fork-session")
    HEADLESS = ("claude", "-p")
    READY = "❯"
    COMPACTION_CUE = "detailed summary"
    SUMMARY_FORM = "<analysis>I have read the conversation.</analysis>\n<summary>{}</summary>"
    TICKET_COMMAND = "/ticket"

    def configure(self) -> None:
        home = self.sandbox.home
        access = {"ANTHROPIC_BASE_URL": self.model.url, "ANTHROPIC_AUTH_TOKEN": "made-up"}
        self.sandbox.environment |= access | SWITCHES
        trusted = {str(self.sandbox.repository): {"hasTrustDialogAccepted": True}}
        state = {"hasCompletedOnboarding": True, "projects": trusted}
        (home / ".claude.json").write_text(json.dumps(state))
        commands = home / ".claude" / "commands"
        commands.mkdir(parents=True)
        (commands / "ticket.md").write_text(f"{self.expected.never(TICKET_TEMPLATE)}\n$ARGUMENTS\n")
        (home / self.HOOKS_FILE).write_text(json.dumps(SETTINGS))

    def start_first_time(self) -> None:
        self.start(self.START)

    def clear(self) -> None:
        with self.events.awaiting("SessionStart"):
            self.terminal.submit(self.expected.never("/clear"))

    def shell_call(self, command: str, *, needs_approval: bool = False) -> Call:
        """Claude Code decides by the command whether it asks."""
        return Call("Bash", {"command": command})

    def forget_call(self, ids: list[str]) -> Call:
        return Call("mcp__mnemesh__forget", {"ids": ids})

    def approve(self, call: Call) -> None:
        self.terminal.choose("Yes")

    def delegate(self, prompt: str, task: str, report: str, answer: str) -> None:
        """The subagent runs in the background, and its report comes as a prompt."""
        call = Call("Agent", {"description": "Count the tests", "prompt": task})
        interim = Reply(self.expected.either("The count is under way."))
        has_stopped = threading.Event()
        self.model.on(task, Reply(report, gate=has_stopped))
        self.model.on("<task-notification>", Reply(answer))
        with self.events.awaiting("Stop"):
            self.send(prompt, self.narration("I will hand this to a subagent.", call), interim)
        with self.turn():
            has_stopped.set()

    def go_through_dialogs(self) -> None:
        self._answer_questions()
        self._refuse_command()
        self._approve_with_comment()
        self._revise_and_approve_plan()
        self._approve_plan_and_clear()

    def _answer_questions(self) -> None:
        store = self._question("Which store should the queue use?", "Redis", "SQLite")
        retries = self._question("How often should a job be retried?", "Never", "Three times")
        with self.turn():
            self.send(
                self.expected.prompt("Set up a job queue."),
                self.narration("I need two decisions first.", store),
                Reply(call=retries),
                self.final("The queue is ready, with five retries."),
            )
            self.terminal.choose(self.expected.either("Redis"))
            self.terminal.wait_for("Three times")
            self.terminal.select("Type something")
            self.terminal.submit(self.expected.typed("Five times, with a growing pause."))

    def _question(self, text: str, *labels: str) -> Call:
        self.expected.either(text)  # an answer says little without it
        options = [{"label": label, "description": "One way to do it"} for label in labels]
        question = {"question": text, "header": "Queue", "multiSelect": False, "options": options}
        return Call("AskUserQuestion", {"questions": [question]})

    def _refuse_command(self) -> None:
        with self.turn():
            self.send(
                self.expected.prompt("Clean the build folder."),
                self.narration("I will remove it now.", self.shell_call("rm -r build")),
                self.final("Understood, the build folder stays."),
            )
            self._amend("No", "The build folder holds the signed release.")

    def _approve_with_comment(self) -> None:
        with self.turn():
            self.send(
                self.expected.prompt("Write a marker file."),
                Reply(call=self.shell_call("touch marker")),
                self.final("The marker is written, and stays out of git."),
            )
            self._amend("Yes", "Markers are fine, but never commit them.")

    def _amend(self, choice: str, comment: str) -> None:
        self.terminal.select(choice)
        self.terminal.press_until("Tab", lambda: "and tell Claude" in self.terminal.screen())
        self.terminal.submit_until(
            self.expected.typed(comment), lambda: "want to proceed?" not in self.terminal.screen()
        )

    def _revise_and_approve_plan(self) -> None:
        self._enter_plan_mode()
        self.chat("Can the shop send invoices?", "It cannot yet, since orders have no address.")
        refused = self.expected.never("Render each invoice as an HTML page.")
        approved = self.expected.answer("Render each invoice as a PDF file, and mail it at night.")
        with self.turn():
            self.send(
                self.expected.prompt("Plan the invoices."),
                *self._proposal("Invoices", refused),
                *self._proposal("Invoices", approved),
                self.final("Invoices now go out with the nightly mail."),
            )
            self.terminal.select("Tell Claude what to change")
            self.terminal.submit(self.expected.typed("Our accountant accepts only PDF files."))
            self.terminal.wait_for(approved)
            self.terminal.choose("Yes, manually approve")

    def _approve_plan_and_clear(self) -> None:
        self._enter_plan_mode()
        plan = self.expected.answer("Book each refund as a credit note.")
        cue = self.expected.never("Implement the following plan")
        self.model.on(cue, self.final("Refunds now appear in the books."))
        with self.turn():
            self.send(self.expected.prompt("Plan the refunds."), *self._proposal("Refunds", plan))
            self.terminal.choose("Yes, clear context")

    def _enter_plan_mode(self) -> None:
        self.terminal.submit(self.expected.never("/plan"))
        self.terminal.wait_for("plan mode on")

    def _proposal(self, title: str, plan: str) -> tuple[Reply, Reply]:
        """The model writes to the file that the program has named, and asks for approval."""
        named = PLAN_FILE.search("\n".join(map(text_of, self.model.requests)))
        if named is None:
            raise Stuck("no request has named the file for the plan")
        write = Call("Write", {"file_path": named[0], "content": f"# {title}\n\n{plan}"})
        return Reply(call=write), self.narration("Here is my plan.", Call("ExitPlanMode", {}))
