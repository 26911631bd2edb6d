"""Claude's memory: `memories.json`, or `memories/ACCOUNT.json` in newer exports.

An account has a summary of its chats, one for each project, and Markdown files by subject.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from node.importing.parsers.conversation import list_if_any
from node.importing.parsers.front_matter import read_front_matter
from node.importing.parsers.inner_documents import read_document
from node.importing.parsers.piece import ExportParser, ReadResult, SourceFile

SEVERAL_ACCOUNTS: Final = "guessed: this is the memory of several accounts, so each is a user"
_PARTS: Final = ("conversations_memory", "project_memories", "memory_files")
_BOLD_LINE: Final = re.compile(r"^\*\*([^*\n]{1,100})\*\*[ \t\r]*$", re.MULTILINE)
"""The summaries have these in place of headings."""


def _accounts(value: Any) -> list[Any]:
    """Each account, with whether the file has others."""
    accounts = list_if_any(value, lambda account: not account.keys().isdisjoint(_PARTS))
    return [(account, len(accounts) > 1) for account in accounts]


def _read(found: tuple[Any, bool], file: SourceFile) -> Iterator[ReadResult]:
    """The sections of an account's summaries and files. A later export updates them."""
    account, has_others = found
    about = {"who": "assistant"}
    if has_others:
        about["user_id"] = account["account_uuid"]
        file.note(SEVERAL_ACCOUNTS)
    account_id = account.get("account_uuid")
    read = partial(
        read_document, file=file, conversation=account_id and f"claude:memory:{account_id}"
    )
    projects = account.get("project_memories") or {}
    for name, summary in {"chats": account.get("conversations_memory"), **projects}.items():
        yield from read(_BOLD_LINE.sub(r"## \1", summary or ""), about=about, key=name)
    for each in account.get("memory_files") or ():
        front = read_front_matter(each["content"], file)
        text = each["content"] if front.error else f"{front.text}\n\n{front.searchable}"
        subject = front.title or each["path"].rpartition("/")[2].removesuffix(".md")
        dated = about | {"time": each.get("updated_at")}
        yield from read(text, about=dated, title=subject, key=each["path"])


READER: Final = ExportParser(_accounts, _read, is_personal=True)
