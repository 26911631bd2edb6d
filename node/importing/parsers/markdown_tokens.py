"""Runs markdown-it for only the tokens that tell where a text may be cut.

A token takes about 400 bytes, and the library makes three for each cell of a table, even for a cell
that a short row lacks. Inline markup is parsed only in titles, which halves the time.
"""

from __future__ import annotations

from typing import Any, Final

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock, table
from markdown_it.rules_core import StateCore
from markdown_it.token import Token


def outer_tokens(text: str, env: dict[str, Any]) -> list[Token]:
    """The start of each top-level block and of its list items, and each heading's title.

    `env` receives the link definitions.
    """
    state = StateCore(text, _PARSER, env)
    state.tokens = _OuterTokens()
    _PARSER.core.process(state)
    return state.tokens


def strip_markup(title: str, env: dict[str, Any]) -> str:
    """The text that a title shows."""
    parts: list[Token] = []
    _PARSER.inline.parse(title, _PARSER, env, parts)
    shown = (part for part in parts if part.type != "html_inline")
    return "".join(" " if part.type == "softbreak" else part.content for part in shown)


class _OuterTokens(list[Token]):
    def append(self, token: Token) -> None:
        is_block = token.level == 0 and token.nesting >= 0
        is_item = token.level == 1 and token.type == "list_item_open"
        is_title = token.level == 1 and self[-1].type == "heading_open"
        if is_block or is_item or is_title:
            super().append(token)


def _table_rows(state: StateBlock, start: int, end: int, silent: bool) -> bool:
    """The library's rule for tables, without tokens for rows and cells."""
    if not table(state, start, end, silent=True):
        return False
    if silent:
        return True
    outer_type = state.parentType
    state.parentType = "table"
    stop = next((line for line in range(start + 2, end) if _ends_table(state, line, end)), end)
    state.parentType = outer_type
    state.push("table_open", "table", 1).map = [start, stop]
    state.push("table_close", "table", -1)
    state.line = stop
    return True


def _ends_table(state: StateBlock, line: int, end: int) -> bool:
    if state.sCount[line] < state.blkIndent or state.is_code_block(line):
        return True
    text = state.src[state.bMarks[line] : state.eMarks[line]]
    other_blocks = state.md.block.ruler.getRules("blockquote")
    return not text.strip() or any(begins(state, line, end, True) for begins in other_blocks)


_PARSER: Final = MarkdownIt("commonmark").enable("table").disable("inline")
_PARSER.block.ruler.at("table", _table_rows, {"alt": ["paragraph", "reference"]})
