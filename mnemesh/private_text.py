"""Finds the text that a person has hidden with `<private>`.

A tag without its closing tag hides the rest of the message, since the person may have forgotten to
close it. But the same characters also stand for a hidden value in a log, and people write about the
tag itself. An unclosed tag hides nothing if its surroundings show that it is one of those.
"""

from __future__ import annotations

import re

TYPE_CHECKING = False
if TYPE_CHECKING:
    from mnemesh.credentials import Span

_TAG = r"(?i)<\s{0,8}(?P<slash>/?)\s{0,8}private(?P<attributes>\s[^<>]{0,200})?>"
_BEFORE_MENTION = r"""(?i)(?:[=(\[{"'“‘„«]|= |\b(?:the|a|an|as|tags?|elements?) )\Z"""
_AFTER_MENTION = r"""(?i)[.,;)\]}?"'”’“»](?!\w)|\s(?:tag|element|marker|placeholder)s?\b"""
_TIME_OF_LOG = r"\d\d:\d\d:\d\d"
NEAR_CHARS = 200
"""How far back a tag's line is read."""


def private_spans(text: str) -> list[Span]:
    """The hidden parts with their tags, in order; they do not overlap."""
    if "<" not in text:
        return []
    spans = []
    unclosed: list[re.Match[str]] = []
    for tag in re.finditer(_TAG, text):
        if text[tag.start() - 1 : tag.start()] == "`" == text[tag.end() : tag.end() + 1]:
            continue
        if not tag["slash"]:
            unclosed.append(tag)
        elif unclosed:
            spans.append((unclosed.pop().start(), tag.end()))
    if (start := _first_real(text, unclosed)) is not None:
        spans.append((start, len(text)))
    outermost: list[Span] = []
    for span in sorted(spans):
        if not outermost or span[0] >= outermost[-1][1]:
            outermost.append(span)
    return outermost


def without_tags(hidden: str) -> str:
    """The words of a hidden part."""
    return re.sub(_TAG, "\n", hidden)


def _first_real(text: str, unclosed: list[re.Match[str]]) -> int | None:
    """Where the first of the unclosed tags that is meant as a tag begins."""
    fences = 0
    counted_to = 0
    for tag in unclosed:
        fences += text.count("```", counted_to, tag.start())
        counted_to = tag.start()
        attributes = (tag["attributes"] or "").strip()
        if attributes and "=" not in attributes:  # a placeholder, such as `<private key>`
            continue
        encloses_word = text[tag.end() : tag.end() + 1].isalnum()
        if encloses_word or not (fences % 2 or _is_mention(text, tag)):
            return tag.start()
    return None


def _is_mention(text: str, tag: re.Match[str]) -> bool:
    """Whether a tag stands where a value or a noun would, in code or in a line of a log."""
    line = text[max(tag.start() - NEAR_CHARS, 0) : tag.start()].rpartition("\n")[2]
    is_in_code = line.count("`") % 2 == 1
    if is_in_code or re.search(_BEFORE_MENTION, line[-12:]) or re.search(_TIME_OF_LOG, line):
        return True
    return re.compile(_AFTER_MENTION).match(text, tag.end()) is not None
