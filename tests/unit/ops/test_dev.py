"""`ops/dev`: errors, and environments that are incomplete or out of date."""

from __future__ import annotations

import hashlib
import importlib.machinery
import importlib.util
import subprocess
import sys
import sysconfig
import tarfile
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
    "soak",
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


def make_quickly(dev: ModuleType, program: str) -> Any:
    """An environment with an interpreter already in place, and a piece of Python as installer."""

    class Environment(dev.Environment):  # type: ignore[misc, name-defined]
        def _install(self, names, installer) -> None:
            installer.run(sys.executable, "-c", program, *sorted(names))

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
    (folder / "bin" / "uv").symlink_to(uv)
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
    environment = make_quickly(dev, "")
    assert environment.installed() == set()
    environment.ensure("thing")
    assert environment.installed() == {"thing"}


@pytest.mark.parametrize("file", ["pyproject.toml", "constraints.txt", "ops/tools.txt"])
def test_a_changed_requirement_makes_the_environment_stale(dev: ModuleType, file: str) -> None:
    environment = make_quickly(dev, "")
    environment.ensure("thing")
    (dev.ROOT / file).write_text("changed")
    assert environment.installed() == set()


def test_a_failed_installation_is_not_accepted_and_keeps_the_rest(dev: ModuleType, capfd) -> None:
    environment = make_quickly(dev, "import sys; assert 'other' not in sys.argv, 'no such package'")
    environment.ensure("thing")
    with pytest.raises(dev.Refusal, match="failed"):
        environment.ensure("other")
    assert "no such package" in capfd.readouterr().err
    assert environment.installed() == {"thing"}


def test_a_later_command_installs_only_what_is_missing(dev: ModuleType, capfd) -> None:
    environment = make_quickly(dev, "import sys; print(sys.argv[1:])")
    for names in (["a"], ["a", "b"], ["b"]):
        environment.ensure(*names)
    lines = capfd.readouterr().err.splitlines()
    assert [line for line in lines if line.startswith("[")] == ["['a']", "['b']"]


def test_the_default_tier_gets_its_dependencies_and_no_other_tools(dev: ModuleType) -> None:
    dev.ROOT = SCRIPT.parents[1]
    default = dev.pinned_tools(dev.tools_for_tests([], set())).keys()
    slow = dev.pinned_tools(dev.tools_for_tests(["--all"], {"--all"})).keys()
    assert {"pytest", "pluggy", "execnet", "lxml"} <= default
    assert {"playwright", "mypy", "schemathesis"} <= slow - default


def test_the_workflow_mounts_memory_that_the_tests_accept(dev: ModuleType) -> None:
    workflow = (SCRIPT.parents[1] / ".github/workflows/ci.yml").read_text("utf-8")
    mount = workflow.partition(f"--tmpfs {dev.MEMORY}:")[2].split()[0]
    assert "exec" in mount.split(",")
    size_gib = int(mount.partition("size=")[2].partition("g")[0])
    assert size_gib << 30 > dev.ROOM


def pin_of(name: str, file: Path) -> str:
    return f"{name}==1.0 --hash=sha256:{hashlib.sha256(file.read_bytes()).hexdigest()}\n"


@pytest.fixture
def index(dev: ModuleType, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An index that only pip's configuration names, with the pinned package `thing`: its wheel."""
    package = dev.ROOT / "index" / "thing" / "thing-1.0-py3-none-any.whl"
    package.parent.mkdir(parents=True)
    with zipfile.ZipFile(package, "w") as wheel:
        info = "thing-1.0.dist-info"
        wheel.writestr(f"{info}/METADATA", "Metadata-Version: 2.1\nName: thing\nVersion: 1.0\n")
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        wheel.writestr(f"{info}/RECORD", "")
    package.with_name("index.html").write_text(f'<a href="{package.name}">{package.name}</a>')
    (dev.ROOT / "pip.conf").write_text(f"[install]\nindex-url = {package.parents[1].as_uri()}\n")
    monkeypatch.setenv("PIP_CONFIG_FILE", str(dev.ROOT / "pip.conf"))
    monkeypatch.setenv("PIP_NO_CACHE_DIR", "1")
    for name in ("NO_UV", "PIP_INDEX_URL"):
        monkeypatch.delenv(name, raising=False)
    uv = dev.read_pins(SCRIPT.with_name("tools.txt"))["uv"]
    (dev.ROOT / "ops/tools.txt").write_text(uv + pin_of("thing", package))
    borrow_pip(dev.ROOT / ".venv")
    return package


@pytest.mark.parametrize(("uv", "installer"), [("works", "uv"), ("off", "pip"), ("fails", "pip")])
def test_packages_come_from_the_index_of_pip(dev, index, monkeypatch, uv, installer) -> None:
    if uv == "off":
        monkeypatch.setenv("NO_UV", "1")
    if uv == "fails":
        monkeypatch.setenv("UV_LINK_MODE", "invalid")
    dev.Environment(".venv").ensure("thing")
    (record,) = dev.ROOT.glob(".venv/lib/*/site-packages/thing-*/INSTALLER")
    assert record.read_text().strip() == installer


def test_a_package_with_another_hash_is_not_installed(dev: ModuleType, index: Path, capfd) -> None:
    with zipfile.ZipFile(index, "a") as wheel:
        wheel.writestr("added.py", "")
    with pytest.raises(dev.Refusal):
        dev.Environment(".venv").ensure("thing")
    errors = capfd.readouterr().err
    assert "Hash mismatch" in errors  # by uv
    assert "DO NOT MATCH THE HASHES" in errors  # by pip


def test_a_build_tool_with_another_hash_is_not_used(dev, index: Path, monkeypatch, capfd) -> None:
    project = dev.ROOT / "project.toml"
    project.write_text('[build-system]\nrequires = ["thing"]\nbuild-backend = "added"\n')
    source = dev.ROOT / "built-1.0.tar.gz"
    with tarfile.open(source, "w:gz") as archive:
        archive.add(project, "built-1.0/pyproject.toml")
    with (dev.ROOT / "ops/tools.txt").open("a") as pins:
        pins.write(pin_of("built", source))
    with zipfile.ZipFile(index, "a") as wheel:
        wheel.writestr("added.py", "")
    monkeypatch.setenv("PIP_FIND_LINKS", str(dev.ROOT))
    with pytest.raises(dev.Refusal):
        dev.Environment(".venv").ensure("built")
    assert "Hash mismatch for `thing" in capfd.readouterr().err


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
        environment.ensure("thing")
    assert (environment.folder / "setup.unfinished").exists()


def test_a_second_start_waits_and_installs_nothing(dev: ModuleType) -> None:
    counter = dev.ROOT / "runs"
    environment = make_quickly(
        dev, f"import time; open({str(counter)!r}, 'a').write('x'); time.sleep(0.2)"
    )
    threads = [threading.Thread(target=environment.ensure, args=["thing"]) for _ in range(2)]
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
    answer = " ".join(dev.missing_prerequisites(compiles=True))
    assert [name for name in ("python3-venv", "g++", "python3-dev") if name in answer] == [
        "python3-venv",
        "g++",
        "python3-dev",
    ]


@pytest.fixture
def pytest_arguments(dev: ModuleType, monkeypatch: pytest.MonkeyPatch):
    """What `ops/dev test` passes to pytest for a command line."""
    monkeypatch.setattr(dev, "ROOT", SCRIPT.parents[1])
    monkeypatch.setattr(dev.Environment, "ensure", lambda *_: sys.executable)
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
        dev.NewestEnvironment(".venv-newest").ensure("thing")
