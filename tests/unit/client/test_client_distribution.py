"""mnemesh-client declares what the folder `mnemesh` needs, and says what it cannot do."""

from __future__ import annotations

import ast
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from mnemesh.versions import VERSION
from tests.support.installing import DISTRIBUTIONS, ROOT, project_of

FULL, CLIENT = project_of("mnemesh"), project_of("mnemesh-client")
PACKAGE = ROOT / "mnemesh"
CALLS = {
    "open": ["-c", "import mnemesh; mnemesh.open('memory')"],
    "model": ["-c", "import mnemesh; mnemesh.open('memory', model='bundled')"],
    "open_async": ["-c", "import mnemesh, asyncio; asyncio.run(mnemesh.open_async().__aenter__())"],
    "command": ["-m", "mnemesh", "init"],
}


def bounds(requirements: list[str]) -> dict[str, object]:
    return {each.name: each.specifier for each in map(Requirement, requirements)}


def imported_packages(file: Path) -> set[str]:
    """What a module imports from other distributions, also inside its functions."""
    modules = []
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.Import):
            modules += [each.name for each in node.names]
        elif isinstance(node, ast.ImportFrom) and not node.level:
            modules.append(node.module)
    return {each.partition(".")[0] for each in modules} - {"mnemesh", *sys.stdlib_module_names}


def test_the_client_declares_exactly_what_it_imports() -> None:
    files = [x for x in PACKAGE.rglob("*.py") if not x.is_relative_to(PACKAGE / "adapters")]
    files.remove(PACKAGE / "pytest_plugin.py")  # which only pytest imports
    files.append(PACKAGE / "adapters" / "patches.py")  # which every adapter imports
    files.remove(PACKAGE / "client" / "spans.py")  # which only a program with OpenTelemetry loads
    assert set().union(*map(imported_packages, files)) == bounds(CLIENT["dependencies"]).keys()


def test_adapters_import_no_dependency_of_the_server() -> None:
    imported = set().union(*map(imported_packages, (PACKAGE / "adapters").rglob("*.py")))
    of_server = bounds(FULL["dependencies"]).keys() - bounds(CLIENT["dependencies"]).keys()
    assert imported & of_server <= {"pydantic"}, "only that one comes with the frameworks"


def test_both_distributions_have_the_same_bounds() -> None:
    full, client = bounds(FULL["dependencies"]), bounds(CLIENT["dependencies"])
    assert {name for name in client if client[name] != full[name]} == {"numpy"}
    assert CLIENT["optional-dependencies"].items() <= FULL["optional-dependencies"].items()


def test_both_distributions_have_the_version_of_the_code() -> None:
    assert FULL["version"] == VERSION
    assert CLIENT["dynamic"] == ["version"]


@pytest.mark.parametrize("project", [FULL, CLIENT], ids=DISTRIBUTIONS)
def test_no_requirement_would_fetch_one_of_our_names_from_an_index(project) -> None:
    groups = [project["dependencies"], *project["optional-dependencies"].values()]
    assert [each for group in groups for each in group if each.lower().startswith("mnemesh")] == []


def install(site: Path, *, server: bool, **versions: str) -> None:
    """Lay out what installers leave in site-packages."""
    shutil.copytree(PACKAGE, site / "mnemesh")
    if server:
        for name in ("node", "gossip", "erasure", "storage"):
            (site / name).symlink_to(ROOT / name)
    for name, version in versions.items():
        folder = site / f"{name}-{version}.dist-info"
        folder.mkdir()
        (folder / "METADATA").write_text(f"Name: {name}\nVersion: {version}\n")
    for each in Path(sysconfig.get_path("purelib")).iterdir():
        if "mnemesh" not in each.name:
            (site / each.name).symlink_to(each)


def run(home: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-S", *arguments],
        cwd=home,
        env={"HOME": str(home), "PYTHONPATH": str(home / "site")},
        capture_output=True,
        text=True,
        timeout=60,
    )


@pytest.mark.slow
@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize(
    ("installed", "said"),
    [
        ({"server": False, "mnemesh_client": VERSION}, "needs the full package"),
        ({"server": False}, "needs the full package"),
        ({"server": True, "mnemesh_client": VERSION}, "needs the full package"),
        ({"server": True, "mnemesh_client": VERSION, "mnemesh": "0.1"}, "files of mnemesh 0.1"),
    ],
    ids=["client", "copied folder", "client in a clone", "mixed versions"],
)
def test_what_needs_the_server_says_so_and_creates_nothing(
    tmp_path: Path, call: str, installed: dict, said: str
) -> None:
    install(tmp_path / "site", **installed)
    done = run(tmp_path, *CALLS[call])
    assert done.returncode == 1
    assert said in done.stderr.splitlines()[-1]
    assert [each.name for each in tmp_path.iterdir()] == ["site"]


@pytest.mark.slow
@pytest.mark.parametrize("client", [VERSION, "0.1"], ids=["same version", "overwritten"])
def test_the_full_package_runs_if_the_client_left_it_whole(tmp_path: Path, client: str) -> None:
    install(tmp_path / "site", server=True, mnemesh=VERSION, mnemesh_client=client)
    done = run(tmp_path, "-m", "mnemesh", "--version")
    assert done.returncode == 0, done.stderr
    assert VERSION in done.stdout
