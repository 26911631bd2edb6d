"""The health check of the container image: exits with 0 if the workspace's process is ready.

It needs no token, and imports little because it runs every few seconds. It asks the address that
the process has bound, since `network.host` may lead to a load balancer.
"""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path
from typing import Final

from mnemesh.assistants.http import request
from node.process.roles import Role
from node.process.workspace import Workspace, resolve_workspace

TIMEOUT_S: Final = 4.0
READY_IN_ANY_ROLE: Final = f"/ready?role={','.join(Role)}"


def find_fault(workspace: Workspace) -> str | None:
    """Why the process is not ready, or None."""
    try:
        if workspace.running_pid() is None:  # a killed node leaves its address behind
            return f"no node is running in {workspace.root}"
        url = workspace.bound_url_file.read_text("ascii").strip()
        has_tls = url.startswith("https:")
        certificate = workspace.url_certificate.read_text("ascii") if has_tls else None
        deadline = time.monotonic() + TIMEOUT_S
        answer = request(url, READY_IN_ANY_ROLE, None, deadline, certificate=certificate)
    except OSError as error:
        return f"the node does not answer: {error}"
    return None if answer.get("ready") else f"the node is not ready: {answer.get('error')}"


if __name__ == "__main__":
    root = resolve_workspace(None, os.environ, Path.home())
    sys.exit(find_fault(Workspace(root)))
