"""Recognises the folder of a person's unpacked data export.

Beside the chats, it has account details, feedback, uploads and more, in formats that keep changing.
So the folder decides that a file is personal, whatever the file looks like.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

_SIGNS: Final = (
    # ChatGPT and Claude
    (("conversations.json", "conversations-000.json"), ("user.json", "users.json", "chat.html")),
    # Claude, in parts that are unpacked side by side
    (("conversations-000", "memories-000", "frames-000", "light_metadata-000"),),
    # One chat of Telegram
    (("messages.html",), ("images/section_chats.png",)),
    # Discord
    (("messages/index.json", "Messages/index.json"), ("account/user.json", "Account/user.json")),
    # Google Takeout, Telegram, Facebook and Instagram
    (
        (
            "archive_browser.html",
            "export_results.html",
            "your_facebook_activity",
            "your_instagram_activity",
        ),
    ),
)
"""For each kind of export, groups of names. Its folder has a name of each group."""


def is_in_export(folder: Path) -> bool:
    """Whether a folder is a person's export, or lies within one."""
    return any(map(_is_export, (folder, *folder.parents)))


def _is_export(folder: Path) -> bool:
    return any(all(_has_any(folder, names) for names in groups) for groups in _SIGNS)


def _has_any(folder: Path, names: tuple[str, ...]) -> bool:
    return any((folder / name).exists() for name in names)
