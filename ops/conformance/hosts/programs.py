"""Installs the current release of each host, and runs those commands that need an index."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path
from typing import Final

import yaml

from mnemesh.versions import VERSION
from ops.conformance.hosts import guides
from ops.mesh.nodes import ROOT

INSTALLED: Final = ROOT / ".venv-hosts"
TARBALL: Final = ROOT / "ops" / "typescript" / f"mnemesh-{VERSION}.tgz"
PYTHON_OF_HERMES: Final = INSTALLED / "hermes" / "bin" / "python"
WHEELS_FOR_HERMES: Final = INSTALLED / "wheels-for-hermes"
NODE_FOR_OPENCLAW: Final = 26
OLDEST_PYTHON: Final = "3.11"
"""The oldest that Hermes and the client support."""

Programs = dict[str, Path]


@cache
def openclaw() -> Programs:
    programs = _node_with_package()
    folder = _npm_install("openclaw", "openclaw@latest")
    return programs | {"openclaw": folder / ".bin" / "openclaw"}


@cache
def hermes() -> Programs:
    """The last release on PyPI. In the sandbox, it gets the plugin's dependencies from wheels."""
    folder = _pip_install("hermes", OLDEST_PYTHON, "hermes-agent[slack]", "python-telegram-bot")
    manifest = yaml.safe_load((ROOT / "ops" / "hermes" / "plugin.yaml").read_text())
    download = ["download", "--quiet", "--dest", str(WHEELS_FOR_HERMES)]
    subprocess.run([folder / "pip", *download, *manifest["pip_dependencies"]], check=True)
    return {"hermes": folder / "hermes"}


@cache
def litellm() -> Programs:
    folder = _pip_install("litellm", sys.executable, "litellm[proxy]")
    _shell(guides.installation("litellm")[0], folder)
    return {"litellm": folder / "litellm"}


@cache
def ai_sdk() -> Programs:
    programs = _node_with_package()
    packages = ("ai@latest", "@ai-sdk/openai-compatible@latest", "typescript@5", "@types/node@24")
    folder = _npm_install("ai-sdk", *packages, str(TARBALL))
    return programs | {"tsc": folder / ".bin" / "tsc"}


@cache
def _node_with_package() -> Programs:
    """Node.js, after it has built the TypeScript package."""
    _shell(guides.installation("openclaw")[0], _node().parent)
    return {name: _node().with_name(name) for name in ("node", "npm")}


@cache
def _node() -> Path:
    found = shutil.which("node")
    version = subprocess.check_output([found, "--version"], text=True) if found else "v0"
    if found and int(version.removeprefix("v").partition(".")[0]) >= NODE_FOR_OPENCLAW:
        return Path(found)
    folder = INSTALLED / "node"
    if not folder.exists():
        create = ["create", "-q", "-y", "-p", str(folder), "-c", "conda-forge"]
        subprocess.run(["micromamba", *create, f"nodejs={NODE_FOR_OPENCLAW}"], check=True)
    return folder / "bin" / "node"


def _npm_install(name: str, *packages: str) -> Path:
    """Returns the folder of the modules."""
    options = f"--prefix {INSTALLED / name} --no-audit --no-fund --loglevel=error"
    _shell(f"npm install {options} {' '.join(packages)}", _node().parent)
    return INSTALLED / name / "node_modules"


def _pip_install(name: str, python: str, *packages: str) -> Path:
    """A new environment with the host; returns the folder of its programs."""
    uv: list[str | Path] = [Path(sys.executable).with_name("uv"), "--quiet"]
    folder = INSTALLED / name
    subprocess.run([*uv, "venv", "--clear", "--seed", "-p", python, folder], check=True)
    subprocess.run(
        [*uv, "pip", "install", "--compile-bytecode", "-p", folder, *packages], check=True
    )
    return folder / "bin"


def _shell(command: str, programs: Path) -> None:
    variables = {"PATH": f"{programs}:{os.environ['PATH']}", "PYTHON": sys.executable}
    done = subprocess.run(
        ["bash", "-c", command], env=os.environ | variables, capture_output=True, text=True
    )
    if done.returncode:
        raise OSError(f"`{command}` failed:\n{done.stdout}{done.stderr}")
