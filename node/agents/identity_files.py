"""Identity files, in which a person describes an agent and its user; the node never edits them.

Those of the node's own (default) agent are in the workspace (the node's folder), others in
`agents/NAME`. When an agent is removed they move to `agents/ID`, so that a later agent with that
name does not inherit them and an erasure can find them.
"""

from __future__ import annotations

import logging
import os
import re
import unicodedata
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Final

from node.process.workspace import Workspace
from node.text_files import is_damaged, open_text
from storage.durable_files import sync_folder
from storage.model import AgentProfile, id_text

log = logging.getLogger(__name__)

MAX_BYTES: Final = 64 * 1024
"""Maximum bytes read from a file."""
USER_FILE: Final = "USER.md"
_COMMENT: Final = re.compile("<!--.*?(?:-->|$)", re.DOTALL)
_HEADING: Final = re.compile(r"^#.*$", re.MULTILINE)

TEMPLATES: Final[Mapping[str, str]] = MappingProxyType(
    {
        "AGENTS.md": (
            "# Instructions\n\n<!-- What an agent of this workspace should always and never do. "
            "Agents read this file through\n`mnemesh mcp` as the resource mnemesh://identity. "
            "Comments like this one are ignored. -->\n"
        ),
        "SOUL.md": """\
# Personality

<!-- How the agent speaks: its tone, its values, what it is careful about. -->
""",
        "IDENTITY.md": (
            "# Identity\n\n<!-- Who the agent is, one fact per line. For example:\n- name: Ada\n- "
            "role: research assistant\n-->\n"
        ),
        USER_FILE: """\
# User

<!-- Who the agent works for: name, language, time zone, preferences. -->
""",
    }
)
"""File names in reading order, with their initial contents."""


def make_identity_files(workspace: Workspace) -> list[Path]:
    """Create the missing files of the node's own agent, with mode 0600; returns the new ones."""
    made = []
    for name, text in TEMPLATES.items():
        path = workspace.root / name
        try:
            file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
        except FileExistsError:
            continue
        with os.fdopen(file, "w", encoding="utf-8") as new:
            new.write(text)
        made.append(path)
    return made


def identity_folder(workspace: Workspace, agent: AgentProfile, *, is_own: bool) -> Path | None:
    """The folder of an agent's identity files, or None; `is_own` marks the node's own agent."""
    if is_own:
        return workspace.root
    for folder in workspace.agents.iterdir() if workspace.agents.is_dir() else ():
        # Match existing entries; never build a path from the name, which can be `..`.
        if unicodedata.normalize("NFC", folder.name) == agent.name:
            return folder
    return None


def archive_identity(workspace: Workspace, agent: AgentProfile, *, is_own: bool) -> None:
    """Move a removed agent's files to a folder named after its id. Idempotent."""
    folder = workspace.root
    target = workspace.agents / id_text(agent.id)
    while target.exists():
        target = target.with_name(f"{target.name}.old")
    if not is_own:
        found = identity_folder(workspace, agent, is_own=False)
        if found is not None:
            found.rename(target)
            sync_folder(workspace.agents)
        return
    files = [each for name in TEMPLATES if os.path.lexists(each := folder / name)]
    if files:
        target.mkdir(mode=0o700)
        for file in files:
            file.rename(target / file.name)
        for changed in (target, workspace.agents, folder):
            sync_folder(changed)


def read_identity(folder: Path) -> dict[str, str]:
    """The texts of the non-empty files, without comments. Blocking."""
    found = {}
    for name in TEMPLATES:
        path = folder / name
        if not path.is_file():  # reading a FIFO could block forever
            continue
        try:
            with path.open("rb") as file:
                text = open_text(file).read(MAX_BYTES)
        except (OSError, UnicodeError) as error:  # the other files may be readable
            log.warning("an identity file was not read: %s", error, extra={"data": {"path": name}})
            continue
        if is_damaged(text):
            log.warning("an identity file is not UTF-8 text", extra={"data": {"path": name}})
        text = text.encode("utf-8", "surrogateescape")[:MAX_BYTES].decode("utf-8", "replace")
        text = _COMMENT.sub("", text).strip()
        if _HEADING.sub("", text).strip():
            found[name] = text
    return found
