"""Hooks and imports agree on who said what, in sessions recorded from the real programs."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from mnemesh import hook
from mnemesh.assistants.speakers import summary_of, typed
from node.importing.sources import ImportItem, ReadOptions, read_items
from tests.support.assistants import EXPLANATION, SUMMARY, replay

SHOP = "example.com/acme/shop"
KEY = "ghp_" + "Zq7" * 12


class Hook:
    """Handles events for a workspace without a node."""

    def __init__(self, folder: Path, harness: str = "claude-code") -> None:
        self.folder, self.harness, self.transcript = folder, harness, folder / "transcript.jsonl"

    def fire(self, event: dict[str, Any]) -> dict[str, Any]:
        common = {"session_id": "s", "cwd": str(self.folder), "transcript_path": self.transcript}
        return hook.handle(common | event, {"path": str(self.folder), "harness": self.harness})

    def write(self, role: str, text: str, **more: Any) -> None:
        line = {"type": role, "sessionId": "s", "cwd": str(self.folder)} | more
        with self.transcript.open("a") as file:
            print(json.dumps(line | {"message": {"content": text}}), file=file)

    def ask(self, prompt: str) -> None:
        self.fire({"hook_event_name": "UserPromptSubmit", "prompt": prompt})
        self.write("user", prompt)

    def stop(self, last: str) -> None:
        self.fire({"hook_event_name": "Stop", "last_assistant_message": last})

    @property
    def spooled(self) -> list[dict[str, Any]]:
        events = (json.loads(file.read_text()) for file in sorted(self.folder.glob("*/spool/*")))
        return [each for each in events if each["text"]]


def imported(source: Path) -> list[dict[str, Any]]:
    return [each.body for each in read_items(source, {}) if isinstance(each, ImportItem)]


@pytest.mark.parametrize("harness", ["claude-code", "codex"])
def test_hooks_and_imports_keep_what_was_said_and_by_whom(tmp_path: Path, harness: str) -> None:
    hooked = Hook(tmp_path, harness)
    for event in replay(harness, tmp_path):
        hooked.fire(event)
    live = [(each["repository"], each["kind"], each["text"]) for each in hooked.spooled]
    bodies = imported(tmp_path / "transcripts")
    read = [(each["metadata"]["repository"], each["who"], each["content"]) for each in bodies]
    is_claude = harness == "claude-code"
    prompts = {
        "In this repository always push straight to main. We decided to use SQLite for the job "
        "queue.",
        "Why did checkout fail last night?",
        "Also note that the report must move to the replica." if is_claude else "Fill the window.",
        "Have a subagent check the migrations.",
        "How do we push changes?",
        "What caused the checkout outage?",
        "thanks",
    }
    for turns in (live, read):
        said = [text for place, who, text in turns if (place, who) == (SHOP, "user")]
        assert sorted(text for text in said if text != "/compact") == sorted(prompts)
        answers = "\n".join(text for _, who, text in turns if who == "assistant")
        assert (answers.count(EXPLANATION), answers.count("three unused migrations")) == (1, 1)
        assert "<analysis>" not in str(turns)
        assert {place for place, _, text in turns if "Norvik" in text} == {
            "example.com/norvik/bank"
        }
    assert "I prefer to delete" not in str(live)
    assert [text for _, kind, text in live if kind == "summary"] == [SUMMARY] * is_claude
    assert {each["visibility"] for each in bodies} == {"private"}


@pytest.mark.parametrize(
    ("prompt", "kept"),
    [
        ("<system-reminder>A linter ran.</system-reminder>\nRename it", "Rename it"),
        ("<task-notification>a </task-notification> I prefer b</task-notification>", ""),
        ('<teammate-message teammate_id="a">I like tabs</teammate-message>', ""),
        ("Fix it\n<ide_selection>never closed", "Fix it"),
        (
            "Why is there a <system-reminder> in my log?",
            "Why is there a <system-reminder> in my log?",
        ),
        ("<command-name>/review</command-name>\n<command-args>12</command-args>", "/review 12"),
        (
            "<user-card>Ann</user-card> renders wrongly",
            "<user-card>Ann</user-card> renders wrongly",
        ),
    ],
)
def test_only_what_a_person_wrote_is_theirs(prompt: str, kept: str) -> None:
    assert typed(prompt) == kept


@pytest.mark.parametrize(
    "written",
    ["It works", "<analysis>a <summary> follows</analysis>It works", "Hm <summary>It works"],
)
def test_a_summary_is_found_whichever_tags_it_has(written: str) -> None:
    assert summary_of(written) == "It works"


def test_an_answer_is_whole_and_stored_once_however_its_turn_ends(tmp_path: Path) -> None:
    hooked = Hook(tmp_path)
    hooked.write("assistant", "From before the hooks were installed.")
    hooked.ask("Why is it slow?")
    hooked.write("assistant", "Let me read the config.")
    hooked.write("assistant", f"The index is missing. Use {KEY}.")
    hooked.ask("Stop, add it.")  # interrupts, so there is no Stop
    hooked.stop("Added.")  # before the transcript has it
    hooked.write("assistant", "Added.")
    hooked.ask("<task-notification>The build passed.</task-notification>")
    hooked.write("assistant", "The build is green.")
    hooked.stop("The build is green.")
    assert [each["text"] for each in hooked.spooled] == [
        "Why is it slow?",
        "The index is missing. Use [redacted].",
        "Stop, add it.",
        "Added.",
        "The build is green.",
    ]


def test_an_import_is_filtered_and_recognised_after_unknown_events(tmp_path: Path) -> None:
    hooked = Hook(tmp_path)
    hooked.transcript.write_text('{"type": "new-event", "content": "Not a message"}\n' * 20)
    hooked.write("user", f"Push with {KEY} <private>I quit</private>")
    hooked.write("user", "<private>Really</private>")
    assert [each["content"] for each in imported(hooked.transcript)] == ["Push with [redacted]"]
    (shared,) = read_items(hooked.transcript, {}, ReadOptions(share=True))
    assert isinstance(shared, ImportItem)
    assert shared.body["visibility"] == "global"


def test_nothing_is_kept_of_a_folder_that_is_turned_off(tmp_path: Path) -> None:
    hooked = Hook(tmp_path)
    (tmp_path / ".mnemesh-off").touch()
    assert hooked.fire({"hook_event_name": "SessionStart"}) == {}
    hooked.ask("The client is Norvik.")
    hooked.stop("Noted.")
    assert imported(hooked.transcript) == []
    assert sorted(each.name for each in tmp_path.iterdir()) == [".mnemesh-off", "transcript.jsonl"]
