"""Tells whether a running node is of another version than the installed package.

Installing a package does not restart its node. The hook imports this module, so it imports little.
"""

# Without pathlib, which takes several milliseconds to import.
# ruff: noqa: PTH110, PTH118, PTH120, PTH123

from __future__ import annotations

import os

VERSION = "0.10.0"
"""The version in `pyproject.toml`; reading the package's metadata would take too long."""
VERSION_FILE = "version"
"""The file in `.daemon` with the version of the running node."""
OTHER_INVITER = (
    "this node was admitted, but the inviting node runs another version of mnemesh; install the "
    "same version on both, restart them, and join again"
)


def restart_notice(daemon: str, installed: str = VERSION) -> str | None:
    """What to tell the user if a node of another version is listening in the folder `.daemon`."""
    if not os.path.exists(os.path.join(daemon, "pid")):
        return None
    try:
        with open(os.path.join(daemon, VERSION_FILE), encoding="ascii", errors="replace") as file:
            running = file.read(64).strip()
    except FileNotFoundError:
        running = "unknown"
    except OSError:  # another user's node
        return None
    if running == installed or is_older(installed, running):
        return upgrade_notice(running, installed)
    import shlex

    path = shlex.quote(os.path.dirname(daemon))
    return (
        f"the node runs an older version of mnemesh ({running}) than the installed one "
        f"({installed}) and must be restarted: run `mnemesh down --path {path}` and `mnemesh up "
        f"--detach --path {path}`, or restart its service"
    )


def upgrade_notice(running: str | None, installed: str = VERSION) -> str | None:
    """What to upgrade if a node reports another version than that of this program, or none."""
    if running == installed:
        return None
    if running and is_older(installed, running):
        return (
            f"the node runs mnemesh {running}, which is newer than this program ({installed}): "
            "upgrade this installation"
        )
    return (
        f"the node runs an older version of mnemesh ({running or 'unknown'}) than this program "
        f"({installed}): upgrade and restart the node"
    )


def is_older(version: str, other: str) -> bool:
    """Whether a version precedes another, by the numbers with which both begin."""
    return _numbers(version) < _numbers(other)


def _numbers(version: str) -> list[int]:
    numbers = []
    for part in version.split("."):
        digits = part[: len(part) - len(part.lstrip("0123456789"))]
        numbers.append(int(digits or 0))
        if digits != part:
            break
    return numbers
