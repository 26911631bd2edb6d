"""Finds the text that a person has hidden with `<private>`.

A person may forget the closing tag. But the same characters also stand for a hidden value in a log,
and people write about the tag itself. So the surroundings decide what an unclosed tag hides:

| the tag                                                       | hides                    |
|---------------------------------------------------------------|--------------------------|
| touches the next word, begins a sentence or ends a line       | the rest of the message  |
| is in quotes, code or a log, or stands for a noun or a value  | nothing                  |
| is anywhere else                                              | the rest of its sentence |
"""

from __future__ import annotations

import re

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from mnemesh.credentials import Span

TAG = r"(?i)<\s{0,8}(?P<slash>/?)\s{0,8}private(?P<attributes>\s[^<>]{0,200})?>"
_QUOTES = ("``", '""', "''", "“”", "‘’", "„“", "«»", "「」")
_UNSPACED = r"[\u0e00-\u0e7f\u3040-\u9fff\uac00-\ud7af]"
"""Scripts in which a word can touch a tag that it does not belong to."""
_BEFORE_MENTION = (
    r"""(?i)(?:[=\[{"'“‘„«]|= |\b(?:tags?|elements?|balise|etiqueta|marcador|тег\w{0,3}) )\Z"""
)
_AFTER_MENTION = (
    r"""(?i)[.,;:)\]}?"'”’“»*。，？](?![^\W_])|:\d|-\w|\s?(?:标签|標籤|タグ|태그)"""
    r"|\s(?:tag|element|marker|placeholder|block|section|syntax|feature)s?\b"
)
_BEFORE_NOUN = (
    r"(?i)\b(?:the|an?|as|to|in|from|of|with|about|is|was|does|did|can|use[sd]?|using|shows?"
    r"|prints?|says?|type|write|see|why|what|when|if|that) \Z"
)
_AFTER_NOUN = (
    r"(?i)\s*\Z| *\r?\n| (?:and|or|but|so|on|in|at|to|for|with|from|by|as|is|was|are|not the"
    r"|not a|instead|around|before|after|when|if|here|there|everywhere|works?|means?|do|does|hides?"
    r"|shows?|shown|printed|displayed|logged|appears?|ignored)\b"
)
_ANNOUNCES = r"(?i)\b(?:is|was|are|this|it|following|part) \Z"
"""If a colon or a line break then follows the tag, the announced text comes next."""
_BEFORE_SENTENCE = r"(?:\A[\s>*#-]*|[.!?。！？]\s*)\Z"
_SENTENCE_END = r"(?<!\b[A-Z][a-z])(?=[.!?](?:\s|\Z))|(?=[\n。！？])|\Z"
_LINE_OF_LOG = (
    r"(?i)\d\d:\d\d:\d\d|\w\[\d+\]:|\A\W*\w*(?:error|exception|warn|warning|fatal|fault)[]:] \Z"
)
"""A time, a process with its id, or a level just before the tag."""
NEAR_CHARS = 200
"""How far back a tag's line is read."""


def private_spans(text: str) -> list[Span]:
    """The hidden parts with their tags, in order; they do not overlap."""
    if "<" not in text:
        return []
    spans = []
    unclosed: list[re.Match[str]] = []
    tags = [*re.finditer(TAG, text)]
    is_closed = any(tag["slash"] for tag in tags)
    for tag in tags:
        if _is_named(text, tag) or _is_class(text, tag, is_closed=is_closed):
            continue
        if not tag["slash"]:
            unclosed.append(tag)
        elif unclosed:
            spans.append((unclosed.pop().start(), tag.end()))
    merged: list[Span] = []
    for start, end in sorted([*spans, *_hidden_by(text, unclosed)]):
        if merged and start < merged[-1][1]:
            start, earlier_end = merged.pop()
            end = max(end, earlier_end)
        merged.append((start, end))
    return merged


def without_tags(hidden: str) -> str:
    """The words of a hidden part."""
    return re.sub(TAG, "\n", hidden)


def _is_named(text: str, tag: re.Match[str]) -> bool:
    """Whether a tag is alone in quotes, or is called a tag. It then is no part of a pair either."""
    before = text[max(tag.start() - 4, 0) : tag.start()]
    after = text[tag.end() : tag.end() + 8]
    is_called_a_tag = before.lower() == "the " and re.match(r" tags?\b", after) is not None
    opens_quotation = re.match(r".[A-Za-z0-9]", after) is not None
    return is_called_a_tag or (before[-1:] + after[:1] in _QUOTES and not opens_quotation)


def _is_class(text: str, tag: re.Match[str], *, is_closed: bool) -> bool:
    """Whether a tag names a class, as in `List<Private>` and `<Private><Dashboard/></Private>`.

    `is_closed`: the text has a closing tag.
    """
    if not tag[0].startswith("<Private"):
        return False
    before = text[max(tag.start() - NEAR_CHARS, 0) : tag.start()]
    after = text[tag.end() : tag.end() + NEAR_CHARS]
    follows_type = re.search(r"\b[A-Z][A-Za-z]*\Z", before) is not None
    is_type_argument = follows_type and re.match(r"[ (;,.>\[)]|\Z", after) is not None
    has_children = re.match(r"\s*(?:<[A-Z]|\{\s*[\w.]+\s*\})", after) is not None
    return (is_type_argument and not is_closed) or has_children or tag[0].endswith("/>")


def _hidden_by(text: str, unclosed: list[re.Match[str]]) -> Iterator[Span]:
    """What the unclosed tags hide."""
    fences = 0
    counted_to = 0
    hidden_to = 0
    for tag in unclosed:
        fences += text.count("```", counted_to, tag.start())
        counted_to = tag.start()
        attributes = (tag["attributes"] or "").strip()
        if attributes and "=" not in attributes:  # a placeholder, such as `<private key>`
            continue
        line = text[max(tag.start() - NEAR_CHARS, 0) : tag.start()].rpartition("\n")[2]
        after = text[tag.end() : tag.end() + 20]
        if after[:1].isalnum() and not re.match(_UNSPACED, after):
            yield tag.start(), len(text)
            return
        if fences % 2 or _is_mention(line, after):
            continue
        is_beside_colon = line.rstrip().endswith(":") or after.startswith(":")
        if re.search(_BEFORE_SENTENCE, line) or is_beside_colon or _ends_line(after):
            yield tag.start(), len(text)
            return
        if tag.start() >= hidden_to:
            sentence_end = re.compile(_SENTENCE_END).search(text, tag.end())
            assert sentence_end is not None  # the end of the text is one
            hidden_to = sentence_end.start()
            yield tag.start(), hidden_to


def _ends_line(after: str) -> bool:
    """Whether a tag before this text is the last thing in its line, and another line follows."""
    return re.match(r" *\r?\n\s*\S", after) is not None


def _is_mention(line: str, after: str) -> bool:
    """Whether a tag between these texts is in code or a log, or stands for a noun or a value."""
    is_in_code = line.count("`") % 2 == 1
    is_in_log = re.search(_LINE_OF_LOG, line) and not re.search(r"[.!?] \Z", line)
    is_indented_value = re.fullmatch(r"\s+[\w .-]+: ", line)
    word = line[-16:]
    is_noun = re.search(_BEFORE_NOUN, word) and re.match(_AFTER_NOUN, after)
    has_sign = re.search(_BEFORE_MENTION, word) or re.match(_AFTER_MENTION, after)
    is_before_more = _ends_line(after) or after.startswith(": ")
    is_announced = is_before_more and re.search(_ANNOUNCES, word) and ": " not in line
    is_in_prose = (is_noun or has_sign) and not is_announced
    return bool(is_in_code or is_in_log or is_indented_value or is_in_prose)
