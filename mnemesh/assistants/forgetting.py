"""Recognises a request to forget, which names the fact and so must not be stored.

A transcript shows most such requests, by the call or by the node's reply. But a call can have any
shape, such as a script or a subagent. So the node also leaves a mark whenever it forgets. The mark
does not tell for which session, and therefore counts only for an exchange that hints at it.
"""

from __future__ import annotations

import json
import os
import re
import time
import zlib

from mnemesh.assistants.steps import CALL, RESULT, Step

FOLDER = os.path.join(".daemon", "hooks")
CONSENT_WORDS = 8
"""The longest prompt that counts as the reply to a question such as "Shall I delete it?"."""
MERE_YES_WORDS = 3
"""As in "Yes, forget it"."""

_TOOL = r"(?:\S*(?:__|[./]))?forget(?: |$)"
_TOOL_IN_CODE = r"\btools\b[\w.\[\"']{0,60}mnemesh[\w.\[\]\"']{0,20}forget[\"'\]]*\("
_COMMAND = (
    r"""(?:\\n|[\n;&|(/]|\b(?:run|uvx|-m) |\b(?:cmd|command)"?: ?["'`]|", ?")\s*"""
    r"mnemesh (?:session )?(?:forget|delete) (?!-h\b|.*--(?:help|dry-run))"
)
_REPLY = (
    r"""(?m)^(?:\{\\?"forgotten\\?": ?\[\\?"|forgotten  )[0-9a-f]{8}-[0-9a-f]{4}-"""
    r"|^[1-9]\d* forgotten, \d+ already"
)
"""What the node answers to `forget`, over MCP or HTTP and on the command line."""
_FORGET = r"forg[eo]t|verg[ei]ss|oubli|olvid|dimentic|esque[cç]|забу|забы|忘"
_REMOVE = r"delet|remov|eras|lösch|supprim|borr|elimin|удал|删|削除"
_OF_MEMORY = rf"\byour memory|\bmemories|(?:{_REMOVE}|drop).{{0,30}}\b(?:note|memory|fact)s?\b"
_REMOVAL = f"{_FORGET}|{_REMOVE}"

_SENTENCE_START = r"(?:^|[.!?,;:¿¡\n] *)"
_LEAD_IN = (
    r"(?:(?:please|pls|just|now|also|and|ok|okay|actually|(?:can|could|would|will) you"
    r"|i (?:want|need) you to|i(?:'d|’d| would) like you to|bitte|por favor|per favore) )*"
)
_COMMANDS = (
    r"forget (?:that \w|what\b|where\b|everything\b|the fact\b|(?:all )?(?:about )?(?:my|me)\b)",
    r"(?:delete|remove|erase|wipe)\b[^.\n]{0,80}(?:from your memory|you (?:know|remember) about)",
    r"vergiss(?: bitte)?,? (?:dass|was|wo|alles|mein)(?![^.\n]*\bnicht(?:[.!]|$))",
    r"oubliez? (?:que|ce que|tout|mon|ma|mes)\b",
    r"(?:olvida|olvide) (?:que|lo que|todo|mis?)\b",
    r"dimentica (?:che|quello|tutto|(?:il|la) mi[oa])\b",
    r"(?:esquece|esqueça) (?:que|o que|tudo|(?:o )?meu|(?:a )?minha)\b",
)
REQUEST = f"{_SENTENCE_START}{_LEAD_IN}(?:{'|'.join(_COMMANDS)})"
"""A sentence that tells the assistant to forget; "Don't forget my allergy" is none."""


def forgets(step: Step) -> bool:
    """Whether a step shows that the assistant forgets memories."""
    if step.kind == RESULT:
        return "forgotten" in step.text and re.search(_REPLY, step.text) is not None
    if step.kind != CALL:
        return False
    if re.match(_TOOL, step.text):
        return True
    is_edit = step.text.startswith(("Edit ", "MultiEdit ", "Write ", "apply_patch "))
    has_code = "mnemesh" in step.text and not is_edit
    return has_code and re.search(f"{_TOOL_IN_CODE}|{_COMMAND}", step.text) is not None


def hints_at_forgetting(step: Step) -> bool:
    """Whether a step could have to do with memories that the node forgets meanwhile."""
    if step.kind == RESULT:
        return "forgotten" in step.text
    is_our_call = step.kind == CALL and re.search(r"mnemesh(?!__(?:recall|context))", step.text)
    return bool(is_our_call) or speaks_of_forgetting(step.text)


def speaks_of_forgetting(text: str) -> bool:
    """Whether a text has a word for forgetting, or speaks of the assistant's memory."""
    return re.search(f"{_FORGET}|{_OF_MEMORY}", text.lower()) is not None


def speaks_of_removal(text: str) -> bool:
    """Whether a text has a word for forgetting or deleting."""
    return re.search(_REMOVAL, text.lower()) is not None


def asks_to_forget(text: str) -> bool:
    """Whether a person's message is such a request, whatever the assistant then does."""
    return re.search(REQUEST, text.lower()) is not None


def asks_for_consent(answer: str, *, was_asked_to_forget: bool) -> bool:
    """Whether an assistant's answer ends with a question that it asks before it forgets."""
    end = answer[-300:].lower()
    if not any(mark in end for mark in ("?", "？", "confirm")):
        return False
    return was_asked_to_forget or speaks_of_removal(end)


def is_consent(prompt: str, *, was_asked_to_forget: bool) -> bool:
    """Whether a prompt after such a question answers it, and is no request of its own."""
    words = len(prompt.split())
    is_new_request = words > MERE_YES_WORDS and speaks_of_forgetting(prompt)
    return words <= CONSENT_WORDS and (was_asked_to_forget or not is_new_request)


def mark_for_hooks(workspace: str, agent: str | None, user: str | None) -> None:
    """The node's side: tell the hooks that memories were forgotten now."""
    path = _mark_path(workspace, agent, user)
    now = time.time_ns()
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
        file.write(json.dumps({"agent_id": agent, "user_id": user}).encode())  # for erasures
    os.utime(path, ns=(now, now))  # the file system's own clock is coarser


def is_marked_after(workspace: str, agent: str | None, user: str | None, moment_ms: int) -> bool:
    """Whether the node has forgotten memories of this agent and user since that moment."""
    try:
        return os.stat(_mark_path(workspace, agent, user)).st_mtime_ns // 1_000_000 > moment_ms
    except FileNotFoundError:
        return False


def _mark_path(workspace: str, agent: str | None, user: str | None) -> str:
    owner = zlib.crc32(json.dumps([agent, user]).encode())
    return os.path.join(workspace, FOLDER, f"forget.{owner:08x}")
