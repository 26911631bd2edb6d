"""Creates agents for the pytest plugins, so that each test starts with an empty store."""

from __future__ import annotations

import itertools
import os
from pathlib import Path
from typing import Final

import httpx

NUMBERS: Final = itertools.count()


def make_agent(kind: str) -> str:
    """Create an agent on the node at `MNEMESH_WORKSPACE`; returns its name."""
    daemon = Path(os.environ["MNEMESH_WORKSPACE"]) / ".daemon"
    url, credential = (
        (daemon / name).read_text(encoding="ascii").strip() for name in ("http", "credential")
    )
    name = f"{kind}-{next(NUMBERS)}-{os.getpid()}"
    headers = {"Authorization": f"Bearer {credential}"}
    httpx.post(f"{url}/api/agents", json={"name": name}, headers=headers).raise_for_status()
    return name
