"""`ops/dev`: errors, and environments that are incomplete or out of date."""

from __future__ import annotations

import importlib.machinery
import importlib.util
import subprocess
import sys
import sysconfig
import threading
import zipfile
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

pytestmark = pytest.mark.slow

SCRIPT = Path(__file__).parents[3] / "ops" / "dev"
COMMANDS = (
    "mesh",
    "chaos",
    "cluster",
    "test",
    "check",
    "bench",
    "fmt",
    "pin",
    "reference",
    "promtool",
    "pictures",
    "vendor",
)


@pytest.fixture
def dev(tmp_path: Path) -> ModuleType:
    """The script as a module whose repository is an empty project."""
    loader = importlib.machinery.SourceFileLoader("ops_dev", str(SCRIPT))
    spec = importlib.util.spec_from_loader("ops_dev", loader)
    assert spec is not None
    module = importlib.util.module_from_spec(spec)
    loader.exec_module(module)
    module.ROOT = tmp_path  # type: ignore[attr-defined]
    (tmp_path / "pyproject.toml").write_text("[project]\n")
    (tmp_path / "ops").mkdir()
    for file in ("constraints.txt", "ops/tools.txt"):
        (tmp_path / file).write_text("")
    return module


def make_quickly(dev: ModuleType, installer: str) -> Any:
    """An environment with an interpreter already in place, and a piece of Python as installer."""

    class Environment(dev.Environment):  # type: ignore[misc, name-defined]
        def _install_commands(self) -> list[list[str]]:
            return [[sys.executable, "-c", installer]]

        def _usable(self) -> bool:
            return bool(self.python.exists())

    environment: Any = Environment(".venv")
    environment.python.parent.mkdir(parents=True)
    environment.python.symlink_to(sys.executable)
    return environment


def borrow_pip(folder: Path) -> None:
    """An environment with the packages of the tests, so that pip need not be installed."""
    uv = Path(sys.executable).with_name("uv")
    subprocess.run([uv, "venv", "--quiet", "--python", sys.executable, folder], check=True)
    (packages,) = folder.glob("lib/*/site-packages")
    (packages / "tests.pth").write_text(sysconfig.get_path("purelib"), encoding="utf-8")


def run(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, str(SCRIPT), *arguments], capture_output=True, text=True, timeout=90
    )


def test_help_names_every_command() -> None:
    answer = run("--help")
    assert answer.returncode == 0
    assert [command for command in COMMANDS if f"\n  {command} " not in answer.stdout] == []


@pytest.mark.parametrize("command", COMMANDS)
def test_each_command_teaches(command: str) -> None:
    answer = run("help", command)
    assert answer.stdout.startswith(f"usage: ops/dev {command}")


def test_a_misspelt_command_gets_a_suggestion() -> None:
    answer = run("tets")
    assert answer.returncode == 2
    assert "did you mean test?" in answer.stderr


def test_bench_without_a_name_asks_for_one() -> None:
    answer = run("bench")
    assert answer.returncode == 2
    assert "which benchmark?" in answer.stderr


def test_an_environment_is_ready_after_the_installer_ended_well(dev: ModuleType) -> None:
    environment = make_quickly(dev, "print('Collecting thing')")
    assert environment.ready() is False
    environment.ensure()
    assert environment.ready() is True


@pytest.mark.parametrize("file", ["pyproject.toml", "constraints.txt", "ops/tools.txt"])
def test_a_changed_requirement_makes_the_environment_stale(dev: ModuleType, file: str) -> None:
    environment = make_quickly(dev, "")
    environment.ensure()
    (dev.ROOT / file).write_text("changed")
    assert environment.ready() is False


def test_a_failed_installation_is_not_accepted(dev: ModuleType) -> None:
    environment = make_quickly(dev, "raise SystemExit('no such package')")
    with pytest.raises(dev.Refusal, match="no such package"):
        environment.ensure()
    assert environment.ready() is False


@pytest.mark.parametrize("file", ["constraints.txt", "ops/tools.txt"])
def test_a_package_with_another_hash_is_not_installed(
    dev: ModuleType, file: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = dev.ROOT / "thing-1.0-py3-none-any.whl"
    with zipfile.ZipFile(package, "w") as wheel:
        wheel.writestr("thing-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: thing\n")
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(dev.ROOT))
    (dev.ROOT / file).write_text(f"thing==1.0 --hash=sha256:{'0' * 64}\n")
    borrow_pip(dev.ROOT / ".venv")
    environment = dev.Environment(".venv")
    with pytest.raises(dev.Refusal, match="DO NOT MATCH THE HASHES"):
        environment.ensure()
    assert environment.ready() is False


def test_a_failure_shows_no_host(dev: ModuleType) -> None:
    text = "HTTPSConnectionPool(host='index.example', port=443) https://index.example/simple/x"
    environment = make_quickly(dev, f"raise SystemExit({text!r})")
    with pytest.raises(dev.Refusal) as caught:
        environment.ensure()
    assert "index.example" not in str(caught.value)
    assert "index.example" in environment.log.read_text()


def test_an_interrupted_installation_is_thrown_away(dev: ModuleType) -> None:
    environment = make_quickly(dev, "")
    (environment.folder / "setup.unfinished").touch()
    half = environment.folder / "lib" / "half.py"
    half.parent.mkdir()
    half.touch()
    environment._clear()
    left = sorted(entry.name for entry in environment.folder.iterdir())
    assert left == ["setup.unfinished"]


def test_a_killed_installer_leaves_the_mark_of_an_unfinished_one(dev: ModuleType) -> None:
    environment = make_quickly(dev, "import os, signal; os.kill(os.getpid(), signal.SIGKILL)")
    with pytest.raises(dev.Refusal):
        environment.ensure()
    assert (environment.folder / "setup.unfinished").exists()


def test_a_second_start_waits_and_installs_nothing(dev: ModuleType) -> None:
    counter = dev.ROOT / "runs"
    environment = make_quickly(
        dev, f"import time; open({str(counter)!r}, 'a').write('x'); time.sleep(0.2)"
    )
    threads = [threading.Thread(target=environment.ensure) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(timeout=20)
    assert counter.read_text() == "x"


def test_everything_the_machine_lacks_is_named_at_once(
    dev: ModuleType, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dev.importlib.util, "find_spec", lambda name: None)
    monkeypatch.setattr(dev.shutil, "which", lambda name: None)
    monkeypatch.setattr(dev.sysconfig, "get_paths", lambda: {"include": "/nonexistent"})
    answer = " ".join(dev.missing_prerequisites())
    assert [name for name in ("python3-venv", "g++", "python3-dev") if name in answer] == [
        "python3-venv",
        "g++",
        "python3-dev",
    ]


@pytest.mark.parametrize(
    ("line", "phase"),
    [
        ("Collecting trio>=0.29 (from mnemesh==0.1.0)", "looking at trio"),
        ("Installing collected packages: a, b, c", "installing 3 packages"),
        ("Building wheels for collected packages: hnswlib", "building packages from source"),
        ("Requirement already satisfied: trio", ""),
    ],
)
def test_pip_is_put_into_words(dev: ModuleType, line: str, phase: str) -> None:
    assert dev.phase_of(line) == phase


@pytest.fixture
def pytest_arguments(dev: ModuleType, monkeypatch: pytest.MonkeyPatch):
    """What `ops/dev test` passes to pytest for a command line."""
    monkeypatch.setattr(dev, "ROOT", SCRIPT.parents[1])
    monkeypatch.setattr(dev.Environment, "ensure", lambda _: sys.executable)
    monkeypatch.setattr(dev, "become", lambda *given: called.append(given[2]))
    called: list[list[str]] = []

    def passed(line: str) -> list[str]:
        dev.test(line.split())
        return called.pop()

    return passed


def test_the_browser_tests_run_alone_and_need_chromium(dev: ModuleType, pytest_arguments) -> None:
    assert pytest_arguments("--browser -n 0")[-5:] == [
        *("-n", "0", "--require-programs"),
        *dev.BROWSER_TESTS,
    ]
    assert all((dev.ROOT / file).exists() for file in dev.BROWSER_TESTS)


@pytest.mark.parametrize(
    ("line", "has_workers"),
    [
        ("", True),
        ("--all -k gossip", True),  # also the name of a folder
        ("tests", True),
        ("tests/unit/ops/ tests/test_packaging.py", True),
        ("tests/unit/ops/test_dev.py -k node", False),
        ("-- ./tests/unit/ops/test_dev.py::test_a[x/y]", False),
        ("tests/unit --pdb", False),
        ("--lf", False),
    ],
)
def test_folders_get_workers_and_files_do_not(pytest_arguments, line: str, has_workers) -> None:
    assert ("-n" in pytest_arguments(line)) == has_workers


def test_the_newest_environment_asks_for_another_python(
    dev: ModuleType, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OTHER_PYTHON", str(dev.ROOT / "missing"))
    with pytest.raises(dev.Refusal, match="needs a second version of Python"):
        dev.NewestEnvironment(".venv-newest").ensure()
