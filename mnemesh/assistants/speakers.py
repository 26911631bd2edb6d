"""Finds what a person has written in a prompt of Claude Code or Codex.

Both programs send much in the user's name that no person wrote: reminders, the results of
subagents, the output of commands. Stored as the user's words, it would come back as their wishes.
The same holds for the prompts of a headless session, into which anybody's text may be piped.
"""

from __future__ import annotations

import json
import re

from mnemesh.assistants.steps import (
    ASSISTANT,
    DIALOG,
    PROMPT,
    Step,
    as_object,
    joined,
    objects_in,
    question_and_answer,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from mnemesh.scrub import Scrubber

SCRIPT = "script"
"""The speaker of the prompts of a headless session."""
_HEADLESS = ("sdk", "mcp", "claude-code-github-action")
"""How the entry points of Claude Code begin at which a program gives the prompts."""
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
    *("Full transcript available at: ", "Read the output file to retrieve the result: "),
)
_BARE_COMMAND = r"[/$][a-z][\w:-]*"
"""A command without arguments. It is stored as a script's, so that its answer has a request."""
_ACCEPTED_PLAN = r"Implement the plan\.|Read the approved plan at .+ and implement it\."
"""What Codex sends when a person accepts a plan."""
_REQUEST_HEADING = r"(?m)^## My request(?: for Codex)?:[ \t]*$"
"""Codex puts pasted files and the state of an editor above this heading."""
_ANSWER_CARD = "<send_user_message_question_reply>"
_APPROVED_PLAN = "Implement the following plan:\n"
"""With this, Claude Code begins a new conversation when a person approves a plan."""
_AFTER_PLAN = "\n\nIf you need specific details from before exiting plan mode"
_PLAN_FEEDBACK = "\n\nUser feedback on this plan:"


def cleaned(text: str | None, scrubber: Scrubber, *, is_reply: bool = False) -> str:
    """What may be stored of a text, without the characters that PostgreSQL refuses."""
    said = scrubber.scrub((text or "").replace("\x00", "").encode(errors="replace").decode())
    return (scrubber.without_repeats(said) if is_reply else said).strip()


def prompt_steps(parts: list[str], who: str) -> list[Step]:
    """The steps of a message in the user's name; none if all of it is the program's."""
    original = joined([*map(typed, parts)])
    if not original:
        return []
    if original.startswith(_ANSWER_CARD):
        cards = json_in(original.removeprefix(_ANSWER_CARD).rpartition("</")[0])
        pairs = [(each.get("question"), each.get("answer")) for each in objects_in(cards)]
        return [step for pair in pairs for step in question_and_answer(*pair, who, original)]
    if original.startswith(_APPROVED_PLAN) and _AFTER_PLAN in original:
        plan, _, rest = original.removeprefix(_APPROVED_PLAN).rpartition(_AFTER_PLAN)
        feedback = rest.partition(_PLAN_FEEDBACK)[2]
        return [Step(PROMPT), Step(DIALOG, plan, ASSISTANT, original), Step(DIALOG, feedback, who)]
    text = original
    if text.startswith("# "):
        text = re.split(_REQUEST_HEADING, text, maxsplit=1)[-1].strip()
    if len(text) < 500 and re.fullmatch(_ACCEPTED_PLAN, text):
        return [Step(PROMPT)]
    return [Step(PROMPT, text, SCRIPT if re.fullmatch(_BARE_COMMAND, text) else who, original)]


def json_in(text: str | bytes) -> object:
    """The value of a JSON text; None for any other text."""
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None


def typed(prompt: str) -> str:
    """A prompt without the elements and notices that a program has added."""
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
    source = as_object(session).get("source")
    if "subagent" in as_object(source):
        return ASSISTANT
    return SCRIPT if source in ("exec", "mcp") else "user"
