"""The two distributions, and commands that run as on the machine of someone who installs them."""

from __future__ import annotations

import os
import re
import runpy
import subprocess
import sys
import tomllib
from functools import cache
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
UV = Path(sys.executable).with_name("uv")
DISTRIBUTIONS = {"mnemesh": ROOT, "mnemesh-client": ROOT / "ops" / "client"}
"""The folder from which each is built."""
NEW_ENVIRONMENT = "python3 -m venv venv\n. venv/bin/activate\n"


def project_of(distribution: str) -> dict[str, Any]:
    """The table `project` of its pyproject.toml."""
    text = (DISTRIBUTIONS[distribution] / "pyproject.toml").read_text("utf-8")
    return tomllib.loads(text)["project"]


def blocks(page: Path, heading: str) -> list[str]:
    """The code blocks from a heading on."""
    text = page.read_text("utf-8").split(f"# {heading}\n")[1]
    return re.findall(r"^```\w+\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def newcomer() -> dict[str, str]:
    """An environment that leads neither to this checkout nor to anything that pip has compiled."""
    own = ("PYTHON", "MNEMESH_", "VIRTUAL_ENV", "OPENAI_")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(own)}
    plain = {"PATH": f"{sys.base_prefix}/bin:/usr/bin:/bin", "PIP_NO_CACHE_DIR": "1"}
    return kept | _index_of_pip() | plain


@cache
def _index_of_pip() -> dict[str, str]:
    """The variables that make uv use the index that pip is configured for."""
    _, variables = runpy.run_path(str(ROOT / "ops" / "dev"))["uv_settings"](sys.executable)
    return variables


def new_environment_of(version: str) -> str:
    """As NEW_ENVIRONMENT, with another version of Python, which must be on this process's PATH."""
    python = subprocess.check_output([UV, "python", "find", "--system", version], text=True)
    return NEW_ENVIRONMENT.replace("python3", python.strip())


def run(script: str, folder: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["bash", "-ec", script],
        cwd=folder,
        env=newcomer(),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=1800,
    )


def shell(script: str, folder: Path) -> str:
    """The output of a script that must succeed."""
    done = run(script, folder)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-4000:]
    return done.stdout


def clone_into(folder: Path) -> Path:
    """Clone the last commit."""
    subprocess.run(["git", "clone", "--quiet", ROOT, folder], check=True)
    return folder
