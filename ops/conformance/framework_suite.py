"""The tests in tests/frameworks: each adapter with the newest release of its real framework.

The frameworks' requirements conflict, so each has its own environment. mnemesh is installed there
from a wheel, as in an application.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ops.mesh.nodes import ROOT

TESTS: Final = ROOT / "tests" / "frameworks"
PACKAGES: Final = {
    "agent_framework": ("agent-framework-core", "agent-framework-orchestrations"),
    "crewai": ("crewai",),
    "google_adk": ("google-adk",),
    "langgraph": ("langgraph", "langchain"),
    "openai_agents": ("openai-agents",),
}
"""For the driver NAME and the files `test_NAME*.py`: the framework, and further packages."""


def run_suite(folder: Path, names: Sequence[str] = ()) -> int:
    """Test these frameworks or all, also after a failure; returns 1 if any has failed."""
    _uv("build", "--wheel", "--python", sys.executable, "--out-dir", folder, ROOT)
    (wheel,) = folder.glob("*.whl")
    failed = []
    for name in names or PACKAGES:
        package, *further = PACKAGES[name]
        try:
            _run_tests(_install(package, further, wheel, folder / package), name, folder)
        except subprocess.CalledProcessError:  # the command has printed the cause
            failed.append(package)
    if failed:
        print(f"failed: {', '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0


def _install(package: str, further: Sequence[str], wheel: Path, environment: Path) -> Path:
    """Install the newest release, then mnemesh without changing it; returns the interpreter."""
    python = environment / "bin" / "python"
    _uv("venv", "--python", sys.executable, environment)
    _uv("pip", "install", "--python", python, package)
    ask = f"from importlib.metadata import version; print(version({package!r}))"
    newest = f"{package}=={subprocess.check_output([python, '-c', ask], text=True).strip()}"
    print(f"== {newest}", flush=True)
    _uv("pip", "install", "--python", python, newest, *further, wheel, "pytest>=8.4")
    return python


def _run_tests(python: Path, name: str, folder: Path) -> None:
    """Run pytest without the repository's settings and fixtures, and outside its packages."""
    command: list[str | Path] = [python, "-I", "-m", "pytest", "-q", "--tb=short"]
    command += ["-c", os.devnull, f"--rootdir={TESTS}", f"--confcutdir={TESTS}"]
    command += ["--disable-plugin-autoload", "--disable-warnings", "-p", "no:cacheprovider"]
    command += [f"--framework={name}", TESTS / "test_scenarios.py"]
    subprocess.run([*command, *sorted(TESTS.glob(f"test_{name}*.py"))], cwd=folder, check=True)


def _uv(*arguments: str | Path) -> None:
    subprocess.run([Path(sys.executable).with_name("uv"), "--quiet", *arguments], check=True)
