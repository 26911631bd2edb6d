"""The settings, tools and dialogs of Codex, whose model calls most tools from JavaScript."""

from __future__ import annotations

import json
import re
import threading
from typing import Final

from ops.conformance.assistants.assistant import Assistant
from ops.conformance.assistants.replies import Call, Json, Reply
from ops.conformance.assistants.waiting import wait_until

CONFIG: Final = """\
model_provider = "scripted"
check_for_update_on_startup = false

[analytics]
enabled = false

[features]
plugins = false

[model_providers.scripted]
name = "scripted"
base_url = "{url}/v1"
wire_api = "responses"
"""
SKILL_HEAD: Final = "---\nname: ticket\ndescription: Drafts a ticket.\n---\n"
TICKET_TEMPLATE: Final = "Draft a ticket in our usual form."
FORGET_TOOL: Final = "mcp__mnemesh__forget"
TURN_MARK: Final = re.compile(rb'"type":"(task_started|task_complete|turn_aborted)"')


class Codex(Assistant):
    NAME = "codex"
    PACKAGE = "@openai/codex"
    PROGRAM = "codex"
    HOOKS_FILE = ".codex/hooks.json"
    TRANSCRIPTS = ".codex/sessions"
    START = ("codex", "--no-daemon")
    RESUME = (*START, "resume", "--last")
    FORK = (*START, "fork", "--last")
    HEADLESS = ("codex", "exec")
    READY = "default · "
    COMPACTION_CUE = "CONTEXT CHECKPOINT COMPACTION"
    SUMMARY_FORM = "{}"
    TICKET_COMMAND = "$ticket"

    def configure(self) -> None:
        folder = self.sandbox.home / ".codex"
        skill = folder / "skills" / "ticket"
        skill.mkdir(parents=True)
        (skill / "SKILL.md").write_text(SKILL_HEAD + self.expected.never(TICKET_TEMPLATE))
        (folder / "config.toml").write_text(CONFIG.format(url=self.model.url))

    def start_first_time(self) -> None:
        self.terminal.start(*self.START)
        self.terminal.choose("Trust and continue")
        self.terminal.choose("Trust all and continue")
        self.terminal.wait_for(self.READY)

    def clear(self) -> None:
        self.command("/clear", lambda: "•" not in self.terminal.screen())  # it marks each answer
        self.terminal.wait_for(self.READY)

    def wait_until_idle(self) -> None:
        """The screen looks idle while the hooks still run."""
        wait_until(lambda: not self._has_open_turn(), "the end of the turn in the transcript")
        super().wait_until_idle()

    def shell_call(self, command: str, *, needs_approval: bool = False) -> Call:
        arguments = {"cmd": command}
        if needs_approval:
            arguments |= {"sandbox_permissions": "require_escalated", "justification": "May I?"}
        return _from_javascript("exec_command", arguments)

    def forget_call(self, ids: list[str]) -> Call:
        return _from_javascript(FORGET_TOOL, {"ids": ids})

    def approve(self, call: Call) -> None:
        self.terminal.choose("Allow" if FORGET_TOOL in call.arguments else "Yes, proceed")

    def delegate(self, prompt: str, task: str, report: str, answer: str) -> None:
        spawn = Call("spawn_agent", {"task_name": "count", "message": task}, "collaboration")
        wait = Call("wait_agent", {}, "collaboration")
        self.model.on(task, Reply(report))
        self.ask(
            prompt,
            self.narration("I will hand this to a subagent.", spawn),
            Reply(call=wait),
            Reply(answer),
        )

    def go_through_dialogs(self) -> None:
        self._answer_card()
        self._refuse_command()
        self._answer_questions_and_accept_plan()
        self._accept_plan_and_clear()

    def _has_open_turn(self) -> bool:
        transcripts = (file.read_bytes() for file in self.transcripts.rglob("*.jsonl"))
        return any(TURN_MARK.findall(each)[-1:] == [b"task_started"] for each in transcripts)

    def _answer_card(self) -> None:
        """A card can be answered only while the model works on, so its next reply is held."""
        title = self.expected.either("How often should a job be retried?")
        question = {"title": title, "options": ["Never", "Twice"]}
        card = Call("request_user_input_async", {"questions": [question]})
        typed = self.expected.typed("Five times, with a growing pause.")
        is_answered = threading.Event()
        meanwhile = self.expected.never("Meanwhile I am reading the worker.")
        self.model.on(typed, self.final("The queue is ready, with five retries."))
        with self.turn():
            self.send(
                self.expected.prompt("Set up a job queue."),
                self.narration("I need a decision first.", card),
                Reply(f"{meanwhile}\n", self.shell_call("ls"), is_answered),
            )
            self.terminal.wait_for(meanwhile)
            self.terminal.press("S-Left")
            self.terminal.select("Other")
            with self.events.awaiting("UserPromptSubmit"):
                self.terminal.submit(typed)
            is_answered.set()

    def _refuse_command(self) -> None:
        """A refusal ends the turn, and the reason is the next prompt."""
        removal = self.shell_call("rm -r build", needs_approval=True)
        prompt = self.expected.prompt("Clean the build folder.")
        self.send(prompt, self.narration("I will remove it now.", removal))
        self.terminal.choose("No, and tell Codex")
        self.terminal.wait_for("Conversation interrupted")
        self.chat("The build folder holds the signed release.", "Understood, that folder stays.")

    def _answer_questions_and_accept_plan(self) -> None:
        questions = [
            self._question("layout", "Which layout should invoices have?", "Portrait", "Landscape"),
            self._question("time", "When should they be sent?", "At once", "Weekly"),
        ]
        dialog = Call("request_user_input", {"questions": questions})
        self.expected.never("user_note")
        self._enter_plan_mode()
        with self.turn():
            self.send(
                self.expected.prompt("Plan the invoices."),
                self.narration("I need two decisions first.", dialog),
                self._proposal("Invoices", "Render each invoice as a PDF file, and mail it."),
            )
            self.terminal.choose(self.expected.either("Portrait"))
            self.terminal.select(self.expected.never("None of the above"))
            self.terminal.press("Tab")
            self.terminal.wait_for("Add notes")
            self.terminal.submit(self.expected.typed("Send them at night, after the backup."))
        cue = self.expected.never("Implement the plan")
        self.model.on(cue, self.final("Invoices now go out with the nightly mail."))
        with self.turn():
            self.terminal.choose("Yes, implement this plan")

    def _question(self, name: str, text: str, *labels: str) -> Json:
        self.expected.either(text)  # an answer says little without it
        options = [{"label": label, "description": "One way to do it"} for label in labels]
        return {"id": name, "header": "Invoices", "question": text, "options": options}

    def _accept_plan_and_clear(self) -> None:
        self._enter_plan_mode()
        proposal = self._proposal("Refunds", "Book each refund as a credit note.")
        self.ask(self.expected.prompt("Plan the refunds."), proposal)
        cue = self.expected.never("Read the approved plan")
        self.model.on(cue, self.final("Refunds now appear in the books."))
        with self.turn():
            self.terminal.choose("Yes, clear context")

    def _enter_plan_mode(self) -> None:
        self.command("/plan", lambda: self.READY not in self.terminal.screen())

    def _proposal(self, title: str, plan: str) -> Reply:
        self.expected.answer(plan)
        return Reply(f"<proposed_plan>\n# {title}\n\n{plan}\n</proposed_plan>")


def _from_javascript(tool: str, arguments: Json) -> Call:
    return Call("exec", f"text(await tools.{tool}({json.dumps(arguments)}))")
