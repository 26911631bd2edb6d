"""Runs tests from the source distributions of other libraries, in a separate virtual environment.

The downloads are not kept. A pytest plugin replaces the class under test by a mnemesh adapter.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tarfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from ops.mesh.nodes import ROOT, UP, Node, await_exit

OF_THE_CLIENT: Final = ("anyio", "msgspec", "numpy", "trio", "httpx")
"""Packages that the client of a node and the plugins need."""
CONSTRAINTS: Final = tuple(ROOT / name for name in ("constraints.txt", "ops/tools.txt"))


def make_environment(
    folder: Path, packages: Sequence[str], constraints: Sequence[Path] = ()
) -> Path:
    """Create a virtual environment with these packages; returns its interpreter."""
    uv, python = str(Path(sys.executable).with_name("uv")), folder / "env" / "bin" / "python"
    make = [uv, "venv", "--quiet", "--python", sys.executable, str(folder / "env")]
    subprocess.run(make, check=True)
    install = [uv, "pip", "install", "--quiet", "--python", str(python)]
    install += [f"--constraints={each}" for each in constraints]
    subprocess.run([*install, *OF_THE_CLIENT, *packages], check=True)
    return python


def fetch_tests(source: str, folder: Path) -> Path:
    """Download a source distribution, given as `name==version`; returns its folder `tests`."""
    place = folder / source.partition("==")[0]
    command = [sys.executable, "-m", "pip", "download", "--quiet", "--dest", str(place), source]
    command += ["--no-deps", "--no-binary=:all:", "--no-build-isolation"]
    subprocess.run(command, check=True)
    (archive,) = place.iterdir()
    with tarfile.open(archive) as packed:
        packed.extractall(place, filter="data")
    (tests,) = place.glob("*/tests")
    return tests


@contextmanager
def fresh_node(folder: Path, program: Sequence[str] = UP) -> Iterator[Node]:
    """A running node for the tests."""
    node = Node("T", folder / "T", folder / "T.log", 0, {"network": {"port": 0}}, program=program)
    node.write_config()
    try:
        node.start()
        yield node
        node.stop()
    finally:
        node.kill()
        await_exit(folder)


def run_tests(python: Path, folder: Path, tests: Sequence[str], node: Node, plugin: str) -> int:
    """Run pytest in `folder`; returns its exit code."""
    options = ["-q", "-rxX", "--tb=short", "-p", plugin]
    options += ["-o", "asyncio_default_fixture_loop_scope=function"]
    options += ["-o", "asyncio_mode=auto", "-p", "no:cacheprovider", "-c", os.devnull]
    command = [str(python), "-m", "pytest", *options, f"--rootdir={folder}", *tests]
    setting = {**node.environment(), "PATH": os.environ["PATH"]}
    return subprocess.run(command, cwd=folder, env=setting, check=False).returncode
