"""Lets the hook start a workspace's node that has ended without `mnemesh down`, as at a reboot.

`mnemesh up` leaves its options in a file, and `mnemesh down` replaces them with `null`. So does a
start that a hook could not repeat, such as one by a service manager.
"""

from __future__ import annotations

import json
import os
import sys
import time

from mnemesh.disk import replace_file

OPTIONS = os.path.join(".daemon", "autostart")
ATTEMPT = os.path.join(".daemon", "autostart.attempt")
OUTPUT = os.path.join(".daemon", "logs", "output.log")
RETRY_S = 60
"""The pause after a start that did not make the node ready."""


def set_options(workspace: str, options: list[str] | None) -> None:
    """Record the options with which a hook starts the node; with None, no hook starts it."""
    os.makedirs(os.path.join(workspace, ".daemon"), 0o700, exist_ok=True)
    replace_file(os.path.join(workspace, OPTIONS), json.dumps(options).encode())
    if os.path.exists(attempt := os.path.join(workspace, ATTEMPT)):
        os.unlink(attempt)


def options_of(workspace: str) -> list[str] | None:
    """The options for `mnemesh up`; None if a hook must not start the node."""
    try:
        with open(os.path.join(workspace, OPTIONS), "rb") as file:
            options: list[str] | None = json.load(file)
    except (FileNotFoundError, ValueError):
        return [] if os.path.exists(os.path.join(workspace, "agent.yaml")) else None
    return options


def start(workspace: str) -> str:
    """Start the node if that is allowed, without waiting for it; returns what to tell the user."""
    options = options_of(workspace)
    if options is None:
        return "the node is not running; turns are stored after `mnemesh up`"
    attempt = os.path.join(workspace, ATTEMPT)
    output = os.path.join(workspace, OUTPUT)
    if os.path.exists(attempt) and 0 <= time.time() - os.stat(attempt).st_mtime < RETRY_S:
        return f"the node is not running yet; if it does not start, see {output}"
    import subprocess

    for folder in (os.path.dirname(attempt), os.path.dirname(output)):
        os.makedirs(folder, 0o700, exist_ok=True)
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW
    os.close(os.open(attempt, flags, 0o600))
    program = os.path.join(os.path.dirname(os.path.dirname(__file__)), "__main__.py")
    command = ["up", "--path", workspace, "--background", "detached", *options]
    with open(os.open(output, flags, 0o600), "wb") as log:
        subprocess.Popen(
            [sys.executable, "-P", program, *command],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=workspace,
            env={name: value for name, value in os.environ.items() if name != "NOTIFY_SOCKET"},
            start_new_session=True,
        )
    return "the node was not running and is starting; the context follows with a later prompt"
