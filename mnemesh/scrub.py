"""Removes from a message what must not be stored: injected context, private text, credentials.

The hook imports this before each prompt, so it needs only `re`. Patterns that could backtrack are
bounded, since a prompt can be a pasted file.
"""

from __future__ import annotations

import re

TAG = "mnemesh-context"
"""The element that encloses a context."""
REDACTED = "[redacted]"

_BLOCK = re.compile(rf"<{TAG}>(?:(?!<{TAG}>).)*?</{TAG}>\n*", re.DOTALL)
_PRIVATE = r"(?i)<\s{0,8}(/?)\s{0,8}private(?:\s[^<>]{0,200})?>"
_TOKENS = (
    r"-----BEGIN [A-Z ]{0,40}PRIVATE KEY[A-Z ]{0,8}-----(?s:.*?)(?:-----END [A-Z ]{0,60}-----|\Z)",
    r"(?<![A-Za-z0-9_-])(?:"
    r"sk-(?=[\w-]{0,200}[0-9A-Z])[\w-]{20,}"  # OpenAI, Anthropic and others
    r"|[sr]k_(?:live|test)_\w{10,}|whsec_\w{20,}"  # Stripe
    r"|gh[pousr]_\w{20,}|github_pat_\w{20,}|gl(?:pat|rt|dt|ptt)-[\w.-]{20,}"
    r"|xox[a-z]-[\w-]{10,}|xapp-[\w-]{10,}"  # Slack
    r"|(?:AKIA|ASIA)[A-Z0-9]{16}\b"
    r"|AIza[\w-]{30,}|ya29\.[\w.-]{20,}|GOCSPX-[\w-]{20,}"  # Google
    r"|(?:hf|npm|gsk|dop_v1|shpat|lin_api|ntn|sbp|r8)_[A-Za-z0-9]{30,}"
    r"|(?:xai|pplx|pypi|tvly)-[\w-]{32,}|hvs\.[\w-]{24,}|dapi[0-9a-f]{32}"
    r"|SG\.[\w-]{16,}\.[\w-]{16,}|AGE-SECRET-KEY-1\w{50,}|\d{8,10}:AA[\w-]{30,}"
    r"|eyJ[\w-]{8,}\.[\w-]{8,}(?:\.[\w-]*)?"  # JSON Web Tokens, and those of a node
    r")",
    r"(?<=hooks\.slack\.com/services/)[\w/]+",
    r"(?<=discord\.com/api/webhooks/)[\w/-]+",
)
_NAME = (
    r"(?:pass(?:word|wd|phrase|wort)|pwd|[_-]pass|secret|token|credentials?"
    r"|(?:api|access|secret|private|account|signing|encryption|license)[ _-]?key)"
)
_VALUE = r"""(?P<value>"[^"\n]{1,500}"|'[^'\n]{1,500}'|`[^`\n]{1,500}`|[^\s"'`]+)"""
_LABELLED = (
    r"(?i)://[^\s/:@]{0,200}:(?P<value>[^\s/]{1,500})@",
    r"(?i)\b(?:authorization[\"']?\s{0,3}[:=]\s{0,3}[\"']?(?:basic|token)|bearer)"
    r"\s{1,3}(?P<value>(?=[\w.~+/=-]{0,200}(?-i:[0-9=]|[a-z][A-Z]))[\w.~+/=-]{8,})",
    r"""\bcurl\b[^\n]{0,300}?\s(?:-u|--user)[ =]["']?[^\s:]{1,200}:(?P<value>[^\s"']+)""",
)
_ASSIGNED = rf"""(?i)(?P<name>{_NAME})["']?(?P<sign>[ \t]{{0,3}}(?:=>|:=|[:=]|\bis\b:?)[ \t]{{0,3}}){_VALUE}"""  # noqa: E501
_OPTION = rf"(?i)--[\w-]{{0,30}}?(?P<name>{_NAME})(?P<sign> ){_VALUE}"
_CODE = (
    r"[$<{%\[(*=-].*|[A-Za-z_][\w.]*[(\[].*|[A-Za-z_]+(?:\.[A-Za-z_]+)+|None|null|true|false|str"
)


def without_context(text: str) -> str:
    """The text without the contexts that were injected into it."""
    return _BLOCK.sub("", text) if TAG in text else text


def without_private(text: str) -> str:
    """The text without its `<private>` elements; one that is never closed extends to the end."""
    kept, depth, start = [], 0, 0
    for tag in re.finditer(_PRIVATE, text):
        if not tag[1]:
            if not depth:
                kept.append(text[start : tag.start()])
            depth += 1
        elif depth:
            depth, start = depth - 1, tag.end()
    return "".join(kept if depth else [*kept, text[start:]])


def without_credentials(text: str) -> str:
    """The text with well-known forms of keys and tokens, and labelled passwords, replaced."""
    text = re.sub("|".join(_TOKENS), REDACTED, text, flags=re.ASCII)
    for pattern in _LABELLED:
        text = re.sub(pattern, _redacted, text)
    for pattern in (_ASSIGNED, _OPTION):
        text = re.sub(
            pattern, lambda found: _redacted(found) if _is_secret(found) else found[0], text
        )
    return text


def scrub(text: str) -> str:
    """What may be stored of a message."""
    return without_credentials(without_private(without_context(text))).strip()


def _redacted(found: re.Match[str]) -> str:
    start, end = found.span("value")
    return found[0][: start - found.start()] + REDACTED + found[0][end - found.start() :]


def _is_secret(found: re.Match[str]) -> bool:
    """Whether a value after a name such as `password` is one, and neither code nor prose."""
    value = found["value"].rstrip(".,;:)?")
    is_password = "pass" in found["name"].lower() or found["name"].lower() == "pwd"
    if value[:1] in "\"'`":
        return len(value) > (2 if is_password else 7) and value[1] not in "$<{"
    if re.fullmatch(_CODE, value) or (found["name"].lower() == "pwd" and value[0] == "/"):
        return False
    if re.fullmatch(r"[^\W\d_]?[a-zß-ÿ_-]*", value):  # words
        is_rest = found.string[found.end() : found.end() + 8].lstrip(" ")[:1] in "\r\n"
        is_set = found["sign"] == "=" or (":" in found["sign"] and is_rest)
        return len(value) >= 24 or (
            is_password and is_set and value.lower() != found["name"].lower()
        )
    return len(value) >= (4 if is_password else 8)
