"""The TypeScript package, packed and installed outside the checkout with its tests."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import trio

from mnemesh.versions import VERSION

ROOT = Path(__file__).parents[2]
PACKAGE = ROOT / "ops" / "typescript"
PROGRAMS = ROOT / "tests" / "postgres" / "client" / "typescript"
TARBALL = f"mnemesh-{VERSION}.tgz"


def environment(**variables: str) -> dict[str, str]:
    """The environment of a program that finds no node except by these variables."""
    inherited = {name: value for name, value in os.environ.items() if name[:8] != "MNEMESH_"}
    return inherited | {"npm_config_prefer_offline": "true"} | variables


async def run(folder: Path, *command: str | Path, **variables: str) -> str:
    """What a command has printed; it must succeed."""
    done = await trio.run_process(
        command,
        cwd=folder,
        env=environment(**variables),
        capture_stdout=True,
        stderr=subprocess.STDOUT,
        check=False,
    )
    assert done.returncode == 0, done.stdout.decode()
    return done.stdout.decode()


async def compiled_project(folder: Path, npm: str, sources: Mapping[str, str]) -> Path:
    """A project in `folder` with the package, the test programs and further `sources` by name."""
    source, project = folder / "clone" / "ops" / "typescript", folder / "project"
    built = shutil.ignore_patterns("node_modules", "dist", "generated", "*.tgz", "LICENSE")
    shutil.copytree(PACKAGE, source, ignore=built)
    (source.parent / "clients").symlink_to(ROOT / "ops" / "clients")
    shutil.copy(ROOT / "LICENSE", folder / "clone")
    await run(source, npm, "pack", PYTHON=sys.executable)

    shutil.copytree(PROGRAMS, project)
    (project / "package.json").write_text("{}")
    await run(project, npm, "install", "--offline", "--no-audit", source / TARBALL)
    for name, text in sources.items():
        (project / name).write_text(text)
    tools = source / "node_modules"
    options = {"strict": True, "module": "nodenext", "lib": ["es2025"], "skipLibCheck": True}
    options["types"] = ["node"]
    options["typeRoots"] = [str(tools / "@types")]
    (project / "tsconfig.json").write_text(json.dumps({"compilerOptions": options}))
    await run(project, tools / ".bin" / "tsc")
    return project
