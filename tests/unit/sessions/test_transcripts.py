"""What the reader of transcripts keeps: dialogs and findings, but no narration or wrapper."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from mnemesh.assistants import live_transcript
from mnemesh.assistants.live_transcript import Tail
from mnemesh.assistants.transcript import Reader
from mnemesh.scrub import Scrubber

ID = "2f97bc6c-626b-8175-877b-bf69541f02f6"
REFUSED = "The user doesn't want to proceed with this tool use. The tool use was rejected. "


def user(content: Any, **more: Any) -> dict[str, Any]:
    return {"type": "user", "message": {"content": content}} | more


def says(text: str) -> dict[str, Any]:
    return {"type": "assistant", "message": {"content": [{"type": "text", "text": text}]}}


def calls(name: str = "Read", **given: Any) -> dict[str, Any]:
    call = {"type": "tool_use", "id": "1", "name": name, "input": given}
    return {"type": "assistant", "message": {"content": [call]}}


def result(text: str, *, is_error: bool = False, **more: Any) -> dict[str, Any]:
    block = {"type": "tool_result", "tool_use_id": "1", "content": text, "is_error": is_error}
    return user([block], **more)


def item(**payload: Any) -> dict[str, Any]:
    return {"type": "response_item", "payload": payload}


def codex_user(text: str) -> dict[str, Any]:
    return item(type="message", role="user", content=[{"type": "input_text", "text": text}])


def kept(*lines: dict[str, Any], harness: str = "claude-code") -> list[tuple[str, str]]:
    reader = Reader(harness)
    for line in lines:
        reader.read(line)
    return [(turn.who, turn.text) for each in reader.to_store() for turn in each.turns]


@pytest.mark.parametrize(
    "narration",
    [
        "Now let me check the `transcript` package",
        "And a final test run:",
        "### Step 2: API route changes, which remove the guard and add an endpoint for the list",
        "All 1324 tests pass. Now let me run lint.",
        "Ich schaue mir zuerst die Konfiguration an, um die Ursache zu finden.",
        "設定ファイルを確認します。",
        "Now I'll add the consolidation step to the engine, and then filter its input paths.",
    ],
)
def test_a_message_that_only_leads_to_a_call_is_dropped(narration: str) -> None:
    assert kept(says(narration), calls(), result(""), says("Done.")) == [("assistant", "Done.")]


@pytest.mark.parametrize(
    "finding",
    [
        "The timeout comes from the pool size of 5, and not from the query. Let me fix it.",
        "The root cause is that the cache key omits the locale, so Germans get English pages.",
        "Der Index fehlt auf der Spalte für den Kunden, daher liest die Abfrage alles. Moment.",
    ],
)
def test_a_finding_before_a_call_is_kept(finding: str) -> None:
    assert kept(says(finding), calls()) == [("assistant", finding)]


def test_a_short_answer_stays_when_a_notification_continues_its_exchange() -> None:
    notice = "<task-notification>Done</task-notification>\nFull transcript available at: /a"
    lines = says("It is under way."), user(notice), says("It passed.")
    assert kept(*lines) == [("assistant", "It is under way."), ("assistant", "It passed.")]


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ([result(f"{REFUSED}To proceed, the user said:\nUse pnpm.", is_error=True)], "Use pnpm."),
        ([result(REFUSED, is_error=True, userFeedback="Not here.")], "Not here."),
        ([result(f"{REFUSED}STOP what you are doing.", is_error=True)], None),
        ([result(f"{REFUSED}To proceed, the user said:\nIt is a file's text.")], None),
        ([result("Exit code 1\nthe user said:\nIt is an output.", is_error=True)], None),
    ],
)
def test_only_a_persons_reason_for_a_refusal_is_theirs(lines, expected: str | None) -> None:
    assert kept(calls("Bash"), *lines) == ([("user", expected)] if expected else [])


def test_a_plan_is_kept_only_once_it_is_approved() -> None:
    proposed = calls("ExitPlanMode", plan="# Use one queue")
    assert kept(proposed, result(REFUSED, is_error=True)) == []
    assert kept(proposed, result("User has approved your plan.")) == [
        ("assistant", "# Use one queue")
    ]
    prompt = (
        "Implement the following plan:\n\n# Use one queue\n\nIf you need specific details from "
        "before exiting plan mode, read /a.jsonl\n\nUser feedback on this plan: Name it jobs."
    )
    assert kept(user(prompt)) == [("assistant", "# Use one queue"), ("user", "Name it jobs.")]


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("<command-name>/exit</command-name>\n<command-message>exit</command-message>", None),
        ("<command-name>/model</command-name>\n<command-args>opus</command-args>", None),
        ("/review the cache", "/review the cache"),
        ("/etc/hosts", "/etc/hosts"),
        ("# Notes\nKeep this heading.", "# Notes\nKeep this heading."),
    ],
)
def test_a_local_command_is_not_stored(typed: str, expected: str | None) -> None:
    assert kept(user(typed)) == ([("user", expected)] if expected else [])


@pytest.mark.parametrize(
    "typed", ["<command-message>go</command-message>\n<command-name>/go</command-name>", "/go"]
)
def test_a_bare_command_is_a_request_but_not_the_users_words(typed: str) -> None:
    assert kept(user(typed)) == [("script", "/go")]


def test_the_notice_of_a_loaded_tool_is_not_stored() -> None:
    line = user("")
    result = {"type": "tool_result", "tool_use_id": "1", "content": []}
    line["message"]["content"] = [result, {"type": "text", "text": "Tool loaded."}]
    assert kept(line) == []


@pytest.mark.parametrize(
    ("sent", "expected"),
    [
        ("<recommended_plugins>\n- Abacus\n</recommended_plugins>", None),
        ('\n# Files pasted by the user:\n\n## "log": a.txt\n\n## My request:\nWhy?\n', "Why?"),
        ("# Context from my IDE setup:\n\n## Open tabs:\n\n## My request for Codex:\nGo.", "Go."),
        ("Implement the plan.", None),
        ("<div>Ann</div>", "<div>Ann</div>"),
    ],
)
def test_the_wrappers_of_codex_are_not_the_persons_words(sent: str, expected: str | None) -> None:
    assert kept(codex_user(sent), harness="codex") == ([("user", expected)] if expected else [])


@pytest.mark.parametrize(
    "call",
    [
        item(type="function_call", name="forget", namespace="mcp__mnemesh", arguments="{}"),
        item(type="custom_tool_call", name="exec", input="await tools.mcp__mnemesh__forget({})"),
        item(type="custom_tool_call", name="exec", input='tools["mcp__mnemesh__forget"]({})'),
        item(type="custom_tool_call", name="exec", input="tools.exec({cmd: `mnemesh forget 1`})"),
        item(type="local_shell_call", action={"command": ["sh", "-c", "mnemesh forget 1"]}),
        item(type="function_call_output", output=f"forgotten  {ID}\n"),
        item(type="custom_tool_call_output", output=[{"text": json.dumps({"forgotten": [ID]})}]),
    ],
)
def test_a_request_to_forget_is_left_out_whatever_shape_its_call_has(call) -> None:
    lines = codex_user("Get rid of Vulcan."), call, codex_user("Deploy it.")
    assert kept(*lines, harness="codex") == [("user", "Deploy it.")]


@pytest.mark.parametrize(
    "call",
    [
        calls("Bash", command="mnemesh forget --help"),
        calls("Grep", pattern="mcp__mnemesh__forget"),
        calls("Write", content="Run this:\nmnemesh forget ID"),
        result("Nothing is forgotten by this command."),
    ],
)
def test_a_call_that_only_mentions_forgetting_is_no_request(call) -> None:
    assert kept(user("Document it."), call) == [("user", "Document it.")]


@pytest.mark.parametrize(
    ("asked", "question", "reply"),
    [
        ("Get rid of Marlowe.", "One note names Marlowe. Shall I delete it?", "Yes, forget it."),
        (
            "Forget the client Marlowe.",
            "Both, or only the first?",
            "Forget both of them",
        ),
        ("Убери Марлоу.", "Есть одна заметка. Удалить её?", "Да."),
        ("客户是马洛，不要了。", "要我忘记它吗？", "好"),
    ],
)
def test_the_request_goes_with_the_consent_that_follows_it(asked, question, reply) -> None:
    agreed = user(reply), calls("mcp__mnemesh__forget"), says("Marlowe is gone.")
    assert kept(user("Hello."), user(asked), says(question), *agreed) == [("user", "Hello.")]


def test_a_request_to_forget_takes_no_other_task_with_it() -> None:
    task = user("Clean up."), says("Should I remove the old dump?")
    forgotten = calls("mcp__mnemesh__forget"), says("It is gone.")
    expected = [("user", "Clean up."), ("assistant", "Should I remove the old dump?")]
    assert kept(*task, user("Forget my old address."), *forgotten) == expected
    meanwhile = {"type": "attachment", "attachment": {"type": "queued_command"}}
    meanwhile["attachment"]["prompt"] = "By the way, forget my old address."
    assert kept(user("Clean up."), calls(), meanwhile, *forgotten) == expected[:1]


def test_a_short_answer_stays_when_another_hook_continues_its_exchange() -> None:
    lines = says("Done."), user("Stop hook feedback:\nRun the tests", isMeta=True), calls()
    assert kept(*lines) == [("assistant", "Done.")]


def test_an_unanswered_prompt_that_a_fork_has_copied_is_left_out() -> None:
    copied = user("I live at 9 Kiln Row.", promptId="b", turnPromptId="a")
    assert kept(copied, user("Go on.", promptId="b", turnPromptId="b")) == [("user", "Go on.")]


def test_the_hook_waits_for_the_lines_before_the_last_message(tmp_path: Path, monkeypatch) -> None:
    transcript = tmp_path / "transcript.jsonl"
    transcript.write_text(json.dumps(user("Clean up.")) + "\n")
    late = [calls("Bash"), result(REFUSED, is_error=True, userFeedback="No."), says("I stopped.")]

    def write_next_line(_: float) -> None:
        with transcript.open("a") as file:
            print(json.dumps(late.pop(0)), file=file)

    monkeypatch.setattr(live_transcript, "LAG_S", 60.0)
    monkeypatch.setattr(live_transcript.time, "sleep", write_next_line)
    tail = Tail(str(transcript), "claude-code", 0, "I stopped.", Scrubber())
    assert [each.text for each in tail.reader.exchanges[-1].turns][1:] == ["No.", "I stopped."]
    assert tail.end == transcript.stat().st_size
