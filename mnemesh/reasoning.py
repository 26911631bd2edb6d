"""Removes the reasoning that some servers leave in the text of a model's answer.

A model guesses while it reasons, and a stored guess would come back as a fact.
"""

from __future__ import annotations

import re
from typing import Final

_TAGS: Final = (
    *("think", "thinking", "thought", "reasoning", "seed:think", "mm:think"),
    "REASONING_SCRATCHPAD",
)
_DELIMITERS: Final = {
    **{f"<{tag}>": f"</{tag}>" for tag in _TAGS},
    "[THINK]": "[/THINK]",  # Magistral
    "◁think▷": "◁/think▷",  # Kimi
    "<|begin_of_thought|>": "<|end_of_thought|>",
    "<|START_THINKING|>": "<|END_THINKING|>",  # Command
    "<|channel>thought": "<channel|>",  # Gemma
    "<|channel|>analysis<|message|>": "<|channel|>final<|message|>",  # gpt-oss
}
"""The mark that ends a block of reasoning, by the mark that begins it."""
_BEGINNING: Final = re.compile(rf"\s*({'|'.join(map(re.escape, _DELIMITERS))})(?! [a-z])")
"""A mark that a sentence goes on from is a word of that sentence."""
_CODE: Final = r"```.*?(?:```|\Z)|`[^`\n]*`"
_CODE_OR_BLOCK: Final = re.compile(
    rf"{_CODE}|<(?P<tag>think|thinking)>.*?(?:(?P<end></(?P=tag)>\s*)|\Z)", re.DOTALL
)
_CODE_OR_TAG: Final = re.compile(
    rf"{_CODE}|(?P<start><think>)|(?<![^\w\n.!?。！？])(?P<end></think>)", re.DOTALL
)
"""A closing tag counts at the start of a line, or right after the last word of a thought."""


def may_have_reasoning(text: str) -> bool:
    """Whether `without_reasoning` can change the text, which is much faster to tell."""
    has_tag = "<" in text and "think" in text  # a single character is ten times faster to rule out
    return has_tag or _BEGINNING.match(text) is not None


def without_reasoning(answer: str) -> str:
    """An answer without its blocks of reasoning. Tags that it quotes stay."""
    if not may_have_reasoning(answer):
        return answer
    answer = _without_unopened_block(answer)
    answer = _without_leading_blocks(answer)
    return _CODE_OR_BLOCK.sub(lambda match: "" if match["end"] else match[0], answer)


def _without_unopened_block(answer: str) -> str:
    """Some chat templates put the opening tag into the prompt."""
    first_tag = next((each for each in _CODE_OR_TAG.finditer(answer) if each.lastgroup), None)
    if first_tag is None or first_tag["start"]:
        return answer
    return answer[first_tag.end() :].lstrip()


def _without_leading_blocks(answer: str) -> str:
    """A block without an end is that of an answer which was cut off."""
    at = 0
    while beginning := _BEGINNING.match(answer, at):
        end_mark = _DELIMITERS[beginning[1]]
        end = answer.find(end_mark, beginning.end())
        if end < 0:
            return ""
        at = end + len(end_mark)
    return answer[at:].lstrip() if at else answer
