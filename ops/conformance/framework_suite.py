"""The tests in tests/frameworks: each adapter with its real framework.

The frameworks' requirements conflict, so each has its own environments. mnemesh is installed there
from a wheel and with the framework's extra, as in an application.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Final, NamedTuple

from ops.mesh.nodes import ROOT

TESTS: Final = ROOT / "tests" / "frameworks"
SCENARIOS: Final = TESTS / "test_scenarios.py"
TRACING_ORDERS: Final = ("before", "after")


class Framework(NamedTuple):
    package: str
    extras: Sequence[str]
    further: Sequence[str] = ()
    """The packages that only the tests need."""
    python: str = sys.executable


FRAMEWORKS: Final = {
    "agent_framework": Framework(
        "agent-framework-core",
        ["agent-framework"],
        ["agent-framework-orchestrations>=1.0.0b0"],  # only a beta accepts the lowest core
    ),
    "crewai": Framework("crewai", ["crewai"], python="3.13"),
    "google_adk": Framework("google-adk", ["google-adk"]),
    "langgraph": Framework("langgraph", ["langgraph", "langchain"], ["langchain"]),
    "openai_agents": Framework("openai-agents", ["openai-agents"]),
}
"""By the NAME of the driver and of the files `test_NAME*.py`."""


def run_suite(folder: Path, names: Sequence[str] = (), *, matrix: bool = False) -> int:
    """Test these frameworks or all, also after a failure; returns 1 if any has failed.

    `matrix`: after the newest release, test that beside OpenInference, and then the lowest.
    """
    results: dict[str, bool] = {}
    for name in names or FRAMEWORKS:
        try:
            wheel = _wheel_for(FRAMEWORKS[name].python, folder)
            results.update(_test_framework(name, wheel, matrix=matrix))
        except subprocess.CalledProcessError:  # the installer has printed the cause
            results[f"the installation of {FRAMEWORKS[name].package}"] = False
    for title, has_passed in results.items():
        print(f"{'passed' if has_passed else 'FAILED'}  {title}")
    return 0 if all(results.values()) else 1


@cache
def _wheel_for(python: str, parent: Path) -> Path:
    folder = parent / Path(python).name
    _uv("build", "--wheel", "--python", python, "--out-dir", folder, ROOT)
    (wheel,) = folder.glob("*.whl")
    return wheel


def _test_framework(name: str, wheel: Path, *, matrix: bool) -> Iterator[tuple[str, bool]]:
    """The title of each run, and whether it has passed."""
    framework = FRAMEWORKS[name]
    package = framework.package
    needed = [f"{wheel}[{','.join(framework.extras)}]", *framework.further, "pytest>=8.4"]
    all_files = [SCENARIOS, TESTS / "test_users.py", *sorted(TESTS.glob(f"test_{name}*.py"))]
    run_tests = partial(_run_tests, name, wheel.parent)

    python = _new_environment(wheel.parent / f"{name}-newest", framework.python)
    _install(python, package)  # first, so that mnemesh cannot hold it back
    newest = _release_of(python, package)
    _install(python, newest, *needed)
    yield run_tests(newest, python, all_files)
    if not matrix:
        return

    tracer = f"openinference-instrumentation-{framework.extras[-1]}"
    _install(python, newest, tracer, "opentelemetry-sdk")
    for order in TRACING_ORDERS:
        title = f"{newest}, with {_release_of(python, tracer)} started {order} the adapter"
        yield run_tests(title, python, [f"--tracing={order}", SCENARIOS, TESTS / "test_tracing.py"])

    python = _new_environment(wheel.parent / f"{name}-lowest", framework.python)
    _install(python, *_lowest_releases(framework), *needed)
    yield run_tests(_release_of(python, package), python, all_files)


def _lowest_releases(framework: Framework) -> list[str]:
    """The lower bounds of the framework's extras, and that of wrapt."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    declared = [each for each in project["dependencies"] if each.startswith("wrapt")]
    for extra in framework.extras:
        declared += project["optional-dependencies"][extra]
    return [re.sub(r">=([^,]+).*", r"==\1", each) for each in declared]


def _new_environment(folder: Path, python: str) -> Path:
    """Returns its interpreter."""
    _uv("venv", "--python", python, folder)
    return folder / "bin" / "python"


def _install(python: Path, *requirements: str) -> None:
    _uv("pip", "install", "--python", python, *requirements)


def _release_of(python: Path, package: str) -> str:
    ask = f"from importlib.metadata import version; print(version({package!r}))"
    return f"{package}=={subprocess.check_output([python, '-c', ask], text=True).strip()}"


def _run_tests(
    name: str, folder: Path, title: str, python: Path, arguments: Sequence[str | Path]
) -> tuple[str, bool]:
    """Run pytest without the repository's settings and fixtures, and outside its packages."""
    print(f"== {title}", flush=True)
    command: list[str | Path] = [python, "-I", "-m", "pytest", "-q", "--tb=short"]
    command += ["-c", os.devnull, f"--rootdir={TESTS}", f"--confcutdir={TESTS}"]
    command += ["--disable-plugin-autoload", "--disable-warnings", "-p", "no:cacheprovider"]
    command += [f"--framework={name}", *arguments]
    return title, subprocess.run(command, cwd=folder, check=False).returncode == 0


def _uv(*arguments: str | Path) -> None:
    subprocess.run([Path(sys.executable).with_name("uv"), "--quiet", *arguments], check=True)
