"""Tells a person's words and the model's answer from what Hermes writes around them.

This goes by the wording. It serves where `hermes_arrivals` knows nothing: in the terminal, on most
platforms, and for a message that comes while the model is busy.
"""

from __future__ import annotations

import re
from typing import Final

_NOTE: Final = re.compile(
    r"""\[(?:
        # A quotation or a description may have brackets too, so these go up to the last one.
        Replying\ to[^:\n]*:\ ".*"
      | The\ user\ (?:sent|attached).*
      | (?:Triggering\ message\ id|Note:\ (?:model|the\ one-turn)).*?
      | (?:Slack\ app\ context|Replied-to\ ).*?
      | (?:Slack\ t|T)hread\ context\ .*?\n\[End\ of\ thread\ context
      | (?:Voice\ input|voice\ message\ could\ not|USER\ INITIATED\ SKILLS\ RELOAD).*?
      | System\ note:\ (?:A\ new\ message|The\ previous\ turn).*?
    )\](?:\n\n|\s*\Z)
    | \[(?:Voice\ input[^\]]*|\d+\ images?)\]\s*
    | \[Slack\ attachment\ notice\](?:\n-\ [^\n]*)*\s*""",
    re.DOTALL | re.VERBOSE,
)
"""What Hermes writes before a person's message, such as a quotation or a picture's description."""
_OF_HERMES: Final = re.compile(
    r"\[(?:ASYNC DELEGATION|Background process |Continuing toward |System note: "
    r"|(?:IMPORTANT|System|SYSTEM): (?![^\]\n]{1,60}\] \S)"  # unlike a person's tag before her text
    r"|Session was just handed off|CONTEXT COMPACTION|kanban\]|Content of "
    r"|/\w+\] The user |The user shared a location)"
    r"|\(The user sent a message with no text content\)"
)
"""The beginning of a report, a reminder, or a skill or file whose end cannot be told."""
_REACTION: Final = re.compile(r"^reaction:(?:added|removed):\S+$", re.MULTILINE)
AFTER_OTHERS_MESSAGES: Final = "\n\n[New message]\n"
_SPEAKER: Final = re.compile(r"\A\[[^\]\n]*\] ")
"""The sender's name, in a session that several people share."""
_BEFORE_FILES: Final = re.compile(r"\n\n--- (?:Attached Context|Context Warnings) ---\n")
_BEFORE_PREVIEWS: Final = re.compile(
    r"(?:\A|\n\n)(?:📎 (?:\[[^\n]*\]\()?https?://|📎 [^\n]*\n {3}"
    r"|\[Slack Block Kit payload|\[Replied-to )"
)
_SILENCE: Final = re.compile(r"\W*(?:\[SILENT\]|SILENT|NO[_ ]REPLY)\W*")
_DIRECTIVE: Final = re.compile(
    r"^[ \t]*MEDIA: *[`\"']?(?:[/~.]|\w+:[/\\]).*$|\[\[(?:audio_as_voice|as_document)\]\]",
    re.MULTILINE,
)
"""What the model writes into an answer to have Hermes send a file."""


def own_words(message: str, *, in_group: bool = False) -> str:
    """What the person has said in a message; empty if nothing in it is certainly theirs."""
    text = _without_notes(message)
    if _OF_HERMES.match(text) or is_reaction(text):
        return ""
    text = _BEFORE_FILES.split(text, maxsplit=1)[0]
    text = _without_notes(text.rpartition(AFTER_OTHERS_MESSAGES)[2])
    if in_group and not _OF_HERMES.match(text):
        text = _without_notes(_SPEAKER.sub("", text))
    if _OF_HERMES.match(text):
        return ""
    return _BEFORE_PREVIEWS.split(text, maxsplit=1)[0].strip()


def _without_notes(text: str) -> str:
    start = 0
    while note := _NOTE.match(text, start):
        start = note.end()
    return text[start:]


def spoken_answer(reply: str) -> str:
    """The text that the person gets of the model's reply."""
    return "" if _SILENCE.fullmatch(reply) else _DIRECTIVE.sub("", reply).strip()


def is_reaction(message: str) -> bool:
    """Whether a message reports an emoji on Feishu, which comes as a "dm" even from a group."""
    return _REACTION.search(message) is not None


def is_compacted(history: list[str]) -> bool:
    """Whether Hermes has replaced earlier turns of a conversation with a summary."""
    return any("[CONTEXT COMPACTION" in text for text in history)
