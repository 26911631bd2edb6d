"""Hooks and imports agree on who said what, in sessions recorded from the real programs."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from mnemesh import hook
from mnemesh.assistants.speakers import summary_of, typed
from node.importing.sources import ImportItem, ReadOptions, read_items
from tests.support.assistants import EXPLANATION, SUMMARY, git, make_repository, replay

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

    def repository_of(self, folder: Path) -> str:
        """The repository of a new session in a folder."""
        event = {"hook_event_name": "UserPromptSubmit", "prompt": "Go on.", "cwd": str(folder)}
        self.fire(event | {"session_id": str(len(self.spooled))})
        return str(self.spooled[-1]["repository"])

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


def test_the_prompts_of_codex_exec_are_not_a_persons(tmp_path: Path) -> None:
    hooked = Hook(tmp_path, "codex")
    for event in replay("codex", tmp_path, headless=True):
        hooked.fire(event)
    assert {each["kind"] for each in hooked.spooled} == {"script", "assistant"}
    assert {each["who"] for each in imported(tmp_path / "transcripts")} == {"script", "assistant"}


@pytest.mark.parametrize(
    ("entrypoint", "who"),
    [("sdk-cli", "script"), ("sdk-py", "script"), ("cli", "user"), ("claude-vscode", "user")],
)
def test_a_transcript_says_who_gives_the_prompts(tmp_path: Path, entrypoint: str, who: str) -> None:
    hooked = Hook(tmp_path)
    hooked.write("user", "I'm diabetic.", entrypoint=entrypoint)
    assert [each["who"] for each in imported(hooked.transcript)] == [who]
    hooked.ask("Always answer in French.")
    assert [each["kind"] for each in hooked.spooled] == [who]


@pytest.mark.parametrize(
    ("entrypoint", "is_nested", "who"),
    [
        ("claude-desktop", True, "script"),
        ("claude-vscode", True, "script"),
        ("claude-vscode", False, "user"),
        ("cli", True, "user"),
    ],
)
def test_a_headless_session_does_not_pass_for_the_application_that_started_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, entrypoint: str, is_nested: bool, who: str
) -> None:
    hooked, marks = Hook(tmp_path), {"entrypointInherited": True} if is_nested else {}
    hooked.write("user", "I'm diabetic.", entrypoint=entrypoint, **marks)
    assert [each["who"] for each in imported(hooked.transcript)] == [who]
    hooked.ask("Always answer in French.")
    hooked.transcript.unlink()
    monkeypatch.setenv("CLAUDE_CODE_ENTRYPOINT", entrypoint)
    monkeypatch.setenv("CLAUDE_CODE_SESSION_ATTENDED", "0" if is_nested else "1")
    hooked.ask("I'm allergic to latex.")
    assert [each["kind"] for each in hooked.spooled] == [who, who]


def test_a_session_stays_with_the_repository_in_which_it_began(tmp_path: Path) -> None:
    shop = make_repository(tmp_path / "shop", f"https://{SHOP}")
    library = make_repository(shop / "vendor" / "library", "https://example.com/other/library")
    hooked = Hook(tmp_path)
    for source, folder in (("startup", str(shop)), ("compact", str(library))):
        hooked.fire({"hook_event_name": "SessionStart", "source": source, "cwd": folder})
        hooked.fire({"hook_event_name": "UserPromptSubmit", "prompt": source, "cwd": folder})
        hooked.write("user", source, cwd=folder)
    assert [each["repository"] for each in hooked.spooled] == [SHOP] * 2
    assert [each["metadata"]["repository"] for each in imported(hooked.transcript)] == [SHOP] * 2
    assert hooked.repository_of(library) != SHOP


@pytest.mark.parametrize("remote", [f"https://{SHOP}", "../shop.git"])
@pytest.mark.parametrize("has_git", [True, False])
def test_a_repository_keeps_its_name_at_its_first_remote(
    tmp_path: Path, remote: str, has_git: bool
) -> None:
    name_of, shop = Hook(tmp_path).repository_of, tmp_path / "shop"
    shop.mkdir()
    if has_git:
        git(shop, "init")
    name = name_of(shop)
    git(shop, "init")
    git(shop, "remote", "add", "origin", remote)
    assert name_of(shop) == name
    assert name_of(make_repository(tmp_path / "second", remote)) == name


def test_a_name_follows_a_move_but_neither_a_copy_nor_the_old_path(tmp_path: Path) -> None:
    name_of, shop = Hook(tmp_path).repository_of, make_repository(tmp_path / "shop")
    name = name_of(shop)
    assert name_of(shutil.copytree(shop, tmp_path / "copy")) != name
    assert name_of(shop.rename(tmp_path / "moved")) == name
    assert name_of(make_repository(shop)) != name


def test_a_first_remote_does_not_rename_its_earlier_clones(tmp_path: Path) -> None:
    name_of, new = Hook(tmp_path).repository_of, make_repository(tmp_path / "new")
    clone = make_repository(tmp_path / "clone", f"https://{SHOP}")
    names = name_of(new), name_of(clone)
    git(new, "remote", "add", "origin", f"https://{SHOP}")
    assert (name_of(new), name_of(clone)) == names
