"""What a user installs: five packages with all their data, one command, and nothing else."""

from __future__ import annotations

import configparser
import email
import json
import os
import re
import shlex
import subprocess
import sys
import sysconfig
import tarfile
import tomllib
import zipfile
from pathlib import Path

import pytest
import trio
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name

from hatch_build import kernel_names
from node.mcp.host_config import HOSTS
from tests.support.mcp_calls import over_stdio
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

from node.a2a.routes import NOT_INSTALLED

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[1]
PACKAGES = ("mnemesh", "node", "gossip", "erasure", "storage")
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]


COMMIT = "0123456789abcdef0123456789abcdef01234567"
PINS = ("constraints.txt", "ops/tools.txt")


def build(kind: str, source: Path, folder: Path, **environment: str) -> Path:
    """The one file that a build of `source` writes into `folder`."""
    command = [sys.executable, "-m", "build", kind, "--no-isolation", "--outdir", str(folder)]
    built = subprocess.run(
        [*command, str(source)],
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
        env={**os.environ, **environment},
    )
    assert built.returncode == 0, built.stdout[-2000:] + built.stderr[-2000:]
    (path,) = folder.iterdir()
    return path


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> zipfile.ZipFile:
    """The wheel of a source archive, whose commit was given when the archive was made."""
    folder = tmp_path_factory.mktemp("archive")
    with tarfile.open(build("--sdist", ROOT, folder, MNEMESH_COMMIT=COMMIT)) as archive:
        archive.extractall(folder, filter="data")
    (source,) = (each for each in folder.iterdir() if each.is_dir())
    return zipfile.ZipFile(build("--wheel", source, tmp_path_factory.mktemp("wheel")))


def metadata_file(wheel: zipfile.ZipFile, name: str) -> str:
    (found,) = (entry for entry in wheel.namelist() if entry.endswith(f".dist-info/{name}"))
    return wheel.read(found).decode("utf-8")


def test_only_the_five_packages_are_at_the_top(wheel: zipfile.ZipFile) -> None:
    top = {name.split("/")[0] for name in wheel.namelist()}
    assert {name for name in top if not name.endswith(".dist-info")} == set(PACKAGES)


def test_the_source_archive_has_no_other_folders(tmp_path: Path) -> None:
    with tarfile.open(build("--sdist", ROOT, tmp_path)) as archive:
        paths = [Path(name).parts[1:] for name in archive.getnames()]
    assert {parts[0] for parts in paths if len(parts) > 1} == set(PACKAGES)


def test_every_file_of_the_packages_is_inside(wheel: zipfile.ZipFile) -> None:
    wanted = {
        str(file.relative_to(ROOT))
        for package in PACKAGES
        for file in (ROOT / package).rglob("*")
        if file.is_file() and "__pycache__" not in file.parts
        if file.suffix not in (".so", ".stamp")
    }
    suffix = sysconfig.get_config_var("EXT_SUFFIX")
    wanted |= {f"storage/kernels/{name}{suffix}" for name in kernel_names(ROOT)}
    packed = {name for name in wheel.namelist() if ".dist-info/" not in name}
    assert packed == wanted


@pytest.mark.parametrize("folder", ["storage/rows/sql/", "storage/postgres/migrations/"])
def test_statements_and_migrations_travel_along(wheel: zipfile.ZipFile, folder: str) -> None:
    assert [name for name in wheel.namelist() if name.startswith(folder) and name.endswith(".sql")]


def test_the_wheel_is_tagged_for_its_python_and_platform(wheel: zipfile.ZipFile) -> None:
    python = f"cp3{sys.version_info.minor}"
    assert f"Tag: {python}-{python}-" in metadata_file(wheel, "WHEEL")
    assert "Root-Is-Purelib: false" in metadata_file(wheel, "WHEEL")


def test_the_command_is_mnemesh(wheel: zipfile.ZipFile) -> None:
    points = configparser.ConfigParser()
    points.read_string(metadata_file(wheel, "entry_points.txt"))
    assert dict(points["console_scripts"]) == {"mnemesh": "mnemesh.__main__:main"}


def test_the_metadata_carries_name_version_and_python(wheel: zipfile.ZipFile) -> None:
    metadata = email.message_from_string(metadata_file(wheel, "METADATA"))
    assert (metadata["Name"], metadata["Version"], SpecifierSet(metadata["Requires-Python"])) == (
        "mnemesh",
        PROJECT["version"],
        SpecifierSet(PROJECT["requires-python"]),
    )


def test_a_wheel_knows_its_commit(wheel: zipfile.ZipFile) -> None:
    """Certificates name it."""
    assert metadata_file(wheel, "extra_metadata/COMMIT") == f"{COMMIT}\n"


def test_the_licence_travels_along(wheel: zipfile.ZipFile) -> None:
    assert "Apache License" in metadata_file(wheel, "licenses/LICENSE")


def test_programs_that_import_a_package_see_its_types(wheel: zipfile.ZipFile) -> None:
    assert {f"{package}/py.typed" for package in PACKAGES} <= set(wheel.namelist())


@pytest.fixture(scope="module")
def program(wheel: zipfile.ZipFile, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """`mnemesh` from the wheel, in an environment that knows nothing of this repository.

    It shares the packages that mnemesh needs with the environment of the tests.
    """
    folder = tmp_path_factory.mktemp("installed")
    uv, python = Path(sys.executable).with_name("uv"), folder / "bin" / "python"
    install = ["pip", "install", "--quiet", "--no-deps", "--python", python, str(wheel.filename)]
    for command in (["venv", "--quiet", "--python", sys.executable, folder], install):
        subprocess.run([uv, *command], check=True)
    (packages,) = folder.glob("lib/*/site-packages")
    (packages / "needed.pth").write_text(sysconfig.get_path("purelib"), encoding="utf-8")
    return folder / "bin" / "mnemesh"


def started_by(host: str, printed: str) -> tuple[list[str], dict[str, str]]:
    """The command and the environment that a host of a model reads in its configuration."""
    if host == "claude-code":
        before, command = printed.split(" -- ")
        assert before.startswith("claude mcp add --scope user mnemesh ")
        named = [each for each in shlex.split(before) if "=" in each]
        return shlex.split(command), dict(each.split("=", 1) for each in named)
    ((_, servers),) = json.loads(printed).items()
    entry = servers["mnemesh"]
    return [entry["command"], *entry["args"]], entry["env"]


@pytest.mark.postgres
async def test_what_an_installed_mnemesh_prints_for_hosts_of_a_model_starts_as_printed(
    served: Edge, program: Path, tmp_path: Path
) -> None:
    workspace = str(served.services.workspace.root)
    found = []
    for host in HOSTS:
        options = ["mcp", "--print", host, "--path", workspace, "--agent", "default"]
        printed = await trio.run_process([program, *options], cwd=tmp_path, capture_stdout=True)
        found.append(started_by(host, printed.stdout.decode()))
    command, environment = found[0]
    assert found == [(command, environment)] * len(HOSTS)
    async with over_stdio(command, environment, "legacy") as client:
        answer = await client.call_tool("memory_status")
        assert answer.structured_content["ready"] is True


def pinned(file: str) -> dict[str, str]:
    """The normal name of each package of a file, with all that belongs to it."""
    text = (ROOT / file).read_text(encoding="utf-8").replace("\\\n", "")
    lines = [line for line in text.splitlines() if not line.startswith("    # via ")]
    return {canonicalize_name(line.split("==")[0]): line for line in lines}


@pytest.mark.parametrize("file", PINS)
def test_every_package_has_a_version_and_hashes_and_no_address(file: str) -> None:
    entry = re.compile(r"[\w.-]+==[\w.]+( ; [^#/]+?)?( +--hash=sha256:[0-9a-f]{64})+")
    assert [line for line in pinned(file).values() if not entry.fullmatch(line)] == []


@pytest.mark.parametrize(
    "file, wanted",
    [(PINS[0], PROJECT["dependencies"]), (PINS[1], PROJECT["optional-dependencies"]["dev"])],
)
def test_every_dependency_is_pinned(file: str, wanted: list[str]) -> None:
    there = pinned(file)
    missing = [
        each for each in map(Requirement, wanted) if canonicalize_name(each.name) not in there
    ]
    assert missing == [], "run `ops/dev pin`"


def test_the_pins_are_installed_without_resolving_their_dependencies() -> None:
    """pip before 23.3 ignores the pin of `pyjwt` for `pyjwt[crypto]`, and fails on a newer one."""
    files = [ROOT / "README.md", ROOT / "ops/Dockerfile", *ROOT.glob("ops/systemd/*")]
    files += ROOT.glob("docs/**/*.md")
    text = "".join(file.read_text("utf-8") for file in files)
    commands = re.findall(r"pip (?:install|wheel) [^&\n]*constraints\.txt", text)
    assert commands
    assert [each for each in commands if "--no-deps" not in each] == []


def test_install_hints_name_what_the_extras_need() -> None:
    """mnemesh is not on PyPI, so `pip install 'mnemesh[a2a]'` fails."""
    (needed,) = PROJECT["optional-dependencies"]["a2a"]
    assert f"pip install '{needed}'" in NOT_INSTALLED
    pages = [ROOT / "README.md", *ROOT.glob("docs/**/*.md")]
    for path in (*pages, *ROOT.glob("node/**/*.py"), *ROOT.glob("mnemesh/**/*.py")):
        assert not re.search(r"pip install ['\"]?mnemesh\b", path.read_text("utf-8")), path


def test_the_image_does_not_depend_on_the_processor_that_built_it() -> None:
    """Without this variable hnswlib compiles with `-march=native`."""
    lines = (ROOT / "ops" / "Dockerfile").read_text("utf-8").splitlines()
    (building,) = [line for line in lines if "--requirement constraints.txt" in line]
    assert "HNSWLIB_NO_NATIVE=1 " in building
    assert "ARG MARCH=" in lines


def test_no_dependency_changes_its_major_version_by_itself() -> None:
    """`pip install .` took tokenizers 1.0, with which no node started."""
    needed = map(Requirement, PROJECT["dependencies"] + PROJECT["optional-dependencies"]["onnx"])
    open_ended = {each.name for each in needed if each.specifier.contains("1000")}
    assert open_ended == {"cryptography"}, "its majors bring the security fixes"
