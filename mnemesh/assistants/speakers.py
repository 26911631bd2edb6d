"""Who said what in Claude Code and Codex, for hooks and for imports of transcripts.

Both programs send much in the user's name that no person wrote: reminders, the results of
subagents, the output of commands. Stored as the user's words, it would come back as their wishes.
The same holds for the prompts of a headless session, into which anybody's text may be piped.
Tool calls and their results are never stored; they are large, and often contain files and secrets.
"""

from __future__ import annotations

import re

from mnemesh.scrub import scrub

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

SCRIPT = "script"
"""The speaker of the prompts of a headless session."""
_HEADLESS = ("sdk", "mcp", "claude-code-github-action")
"""How the entry points of Claude Code begin at which a program gives the prompts."""
_FORGET_TOOL = r"(?:.*(?:__|[./]))?forget"
_FORGET_COMMAND = (
    r"""(?:^|[\n;&|(/]|\b(?:run|uvx|-m) |\b(?:cmd|command)"?: ?"|", ?")\s*"""
    r"mnemesh (?:session )?(?:forget|delete) (?!-h\b|.*--(?:help|dry-run))"
)
_INSERTED = (
    r"(?s)(?<!`)<(system[-_][a-z_-]+|local-command-[a-z]+|command-message|bash-(?:input|std[a-z]+)"
    r"|ide_[a-z_]+|[a-z_-]+[-_]notification|(?:teammate|agent|cross-session)-message"
    r"|user-prompt-submit-hook|hook_prompt|environment_context|user_instructions"
    r"|user_shell_command|turn_aborted)(?:\s[^<>]{0,500})?>"
)
"""The start of an element that a program adds to the user's messages."""
_SENT_BY_PROGRAM = (
    *("[Request interrupted by user", "[SYSTEM NOTIFICATION", "Stop hook feedback:"),
    *("This session is being continued from a previous conversation", "# AGENTS.md instructions"),
    *("Another language model started to solve this problem", "<skill>", "<image", "</image"),
)
_NARRATION = (
    r"(?i)(?:(?:ok(?:ay)?|good|great|perfect|now|next|first|then)\W+)*"
    r"(?:let me|let['’]s|i['’]ll|i will|i['’]m going to) (?:now |first |also )?"
    r"(?:read|look|check|run|search|open|see|start|find|try|verify|examine|inspect|take a look)\b"
    r"(?:(?![.:;] )[^\n]){0,120}"
)
"""A message that only announces the next tool call."""


class Message:
    """What may be stored of a line of a transcript."""

    def __init__(self, who: str, text: str, *, is_queued: bool = False) -> None:
        self.who = who
        """`user` only for a person; the prompts of a subagent come from the `assistant`."""
        self.text = text
        """Empty if all of it was private."""
        self.is_queued = is_queued
        """Whether it was typed while the model worked, and so starts no new turn."""


def cleaned(text: str | None) -> str:
    """What may be stored of a text, without the characters that PostgreSQL refuses."""
    return scrub((text or "").replace("\x00", "").encode(errors="replace").decode())


def typed(prompt: str) -> str:
    """The part of a prompt that a person wrote."""
    if "<" in prompt:
        prompt = _without_insertions(prompt)
        prompt = re.sub(r"</command-name>\s*<command-args>", " ", prompt)
        prompt = re.sub(r"</?command-(?:name|args)>", "", prompt)
    return "" if prompt.lstrip().startswith(_SENT_BY_PROGRAM) else prompt.strip()


def _without_insertions(prompt: str) -> str:
    kept = []
    done = 0
    last: dict[str, int] = {}
    for tag in re.finditer(_INSERTED, prompt):
        if tag.start() < done:
            continue
        closing = f"</{tag[1]}>"
        if closing not in last:
            last[closing] = prompt.rfind(closing)
        if last[closing] >= tag.end():
            # A subagent's result may quote the closing tag, so a notification ends at the last.
            is_result = (
                tag[1].endswith(("notification", "-message")) and tag[1] != "command-message"
            )
            end = (last[closing] if is_result else prompt.find(closing, tag.end())) + len(closing)
        elif prompt[max(tag.start() - 1, 0) : tag.start()] in ("", "\n"):
            end = len(prompt)
        else:  # a person mentions the tag
            continue
        kept.append(prompt[done : tag.start()])
        done = end
    return "".join([*kept, prompt[done:]])


def summary_of(compaction: str) -> str:
    """The summary in what a model wrote for a compaction, without its reasoning."""
    text = re.sub(r"(?s)<analysis>(?:.*?</analysis>|.*?(?=<summary>)|.*)", "", compaction, count=1)
    _, found, rest = text.partition("<summary>")
    return (rest.rpartition("</summary>")[0] or rest if found else text).strip()


def is_narration(text: str) -> bool:
    """Whether an assistant's message only says what it will do next."""
    return re.fullmatch(_NARRATION, text) is not None


def asks_to_forget(answer: str) -> bool:
    """Whether an assistant's answer asks for consent before it forgets something."""
    verb = r"\b(?:forg[eo]t|delet|remov|eras|lösch|vergess|supprim|oubli|borr|elimin|olvid)"
    end = answer[-300:].lower()
    return ("?" in end or "confirm" in end) and re.search(verb, end) is not None


def calls_forget(line: dict[str, Any]) -> bool:
    """Whether the assistant forgets memories in a line of a transcript, by tool or by command."""
    content = _object(line.get("message")).get("content")
    for call in map(_object, content if isinstance(content, list) else [line.get("payload")]):
        if call.get("type") in ("tool_use", "function_call"):
            command = _object(call.get("input")).get("command") or call.get("arguments")
            is_tool = re.fullmatch(_FORGET_TOOL, str(call.get("name")))
            if is_tool or re.search(_FORGET_COMMAND, str(command)):
                return True
    return False


def claude_code_prompter(session: dict[str, Any]) -> str:
    """Who gives the prompts of a session, by a line of its transcript.

    A `claude -p` that another session runs inherits that session's entry point, such as an editor
    or the desktop application. Only the terminal's, `cli`, is replaced by a headless one.
    """
    entrypoint = str(session.get("entrypoint"))
    is_nested = session.get("entrypointInherited") and entrypoint != "cli"
    return SCRIPT if is_nested or entrypoint.startswith(_HEADLESS) else "user"


def codex_prompter(session: object) -> str:
    """Who gives the prompts of a session, by the payload of its `session_meta`."""
    source = _object(session).get("source")
    if "subagent" in _object(source):
        return "assistant"
    return SCRIPT if source in ("exec", "mcp") else "user"


def claude_code_message(line: dict[str, Any]) -> Message | None:
    """The message in a line of `~/.claude/projects/PROJECT/SESSION.jsonl`, if it has one."""
    role = line.get("type")
    body = line.get("attachment") or line.get("message")
    if not isinstance(body, dict):
        return None
    is_queued = role == "attachment" and body.get("type") == "queued_command"
    if is_queued and body.get("commandMode", "prompt") == "prompt":
        role = "user"
        parts = _texts(body.get("prompt"))
    elif role in ("user", "assistant") and body.get("model") != "<synthetic>":
        parts = _texts(body.get("content"))
    else:
        return None
    flags = ("isMeta", "isCompactSummary", "isApiErrorMessage")
    if any(each.get(flag) for each in (line, body) for flag in flags):
        return None
    if role == "user":
        origin = line.get("origin") or body.get("origin")
        kind = origin.get("kind") if isinstance(origin, dict) else None
        if kind not in (None, "human", "user") or line.get("promptSource") == "system":
            return None
        role = claude_code_prompter(line)
        parts = [*map(typed, parts)]
    who = "assistant" if line.get("isSidechain") else str(role)
    return _message(who, parts, is_queued=is_queued)


def codex_message(line: dict[str, Any], prompter: str = "user") -> Message | None:
    """The message in a line of `~/.codex/sessions/YEAR/MONTH/DAY/rollout-*.jsonl`, if it has one.

    Messages are `response_item` events; `event_msg` events repeat them for the display. Early
    versions wrote the items without a wrapper.
    """
    item = _object(line.get("payload")) or line
    role = item.get("role")
    content = item.get("content")
    if line.get("type") not in ("response_item", "message") or role not in ("user", "assistant"):
        return None
    if _object(line.get("metadata")).get("compaction_output"):
        return None
    if role == "assistant":
        return _message("assistant", _texts(content))
    parts = content if isinstance(content, list) else [content]
    about = _object(item.get("internal_chat_message_metadata_passthrough"))
    sources = about.get("content_item_metadata")
    if isinstance(sources, list) and len(sources) == len(parts):
        kinds = (_object(_object(each).get("provenance")).get("type") for each in sources)
        parts = [part for part, kind in zip(parts, kinds, strict=True) if kind in (None, "user")]
    return _message(prompter, [*map(typed, _texts(parts))])


def _message(who: str, parts: list[str], *, is_queued: bool = False) -> Message | None:
    text = "\n\n".join(part for part in parts if part.strip())
    return Message(who, scrub(text), is_queued=is_queued) if text else None


def _texts(content: object) -> list[str]:
    """The texts of a message; images, reasoning, tool calls and their results have none."""
    parts = content if isinstance(content, list) else [content]
    texts = (part.get("text") if isinstance(part, dict) else part for part in parts)
    return [text for text in texts if isinstance(text, str)]


def _object(value: object) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}
