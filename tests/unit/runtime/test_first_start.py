"""Starts in awkward places: a clone, a mounted volume and an old processor."""

from __future__ import annotations

import os
import platform
import shutil
import stat
import subprocess
import sys
from pathlib import Path

import pytest
from numpy._core._multiarray_umath import __cpu_features__

import mnemesh
from mnemesh.client.folders import ownership_fault
from mnemesh.lease import cause_of_exit
from node.admin.doctor.database_checks import check_database
from node.cli.daemon import create_workspace
from node.process.workspace import Workspace
from node.version import VERSION
from storage.errors import StartRefused
from storage.identity.keyring import KeyStore
from storage.postgres.embedded import run_embedded
from storage.settings import EmbeddedSettings
from tests.support.memory import config

ROOT = Path(__file__).parents[3]


def test_the_package_has_its_version() -> None:
    assert mnemesh.__version__ == VERSION


def test_a_clone_uses_the_installed_kernels_only_if_their_sources_are_equal(tmp_path: Path) -> None:
    uncompiled = shutil.ignore_patterns("*.so", "__pycache__")
    shutil.copytree(ROOT / "storage", tmp_path / "storage", ignore=uncompiled)

    def imported() -> str:
        program = "from storage.kernels import vectors; print(vectors.__file__)"
        environment = os.environ | {"PYTHONPATH": str(ROOT)}
        command = [sys.executable, "-c", program]
        done = subprocess.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True
        )
        return done.stdout + done.stderr

    assert imported().startswith(f"{ROOT}/storage/kernels/vectors.cpython")
    (tmp_path / "storage/kernels/loops.h").write_text("// changed")
    assert f"run `pip install --no-deps .` in {tmp_path}" in imported()


@pytest.mark.parametrize(
    ("program", "cause"),
    [
        ("import missing", "ModuleNotFoundError: No module named 'missing'"),
        ("raise ImportError('two\\n\\nlines')", "ImportError: two lines"),
        ("raise KeyError(2) from KeyError(1)", "KeyError: 2"),
        ("try: 1 / 0\nexcept Exception as e: raise ExceptionGroup('', [e]) from None", "ZeroDiv"),
        ("import os; os.kill(os.getpid(), 9)", "it was ended by signal 9 (Killed"),
        ("raise SystemExit('Error: no port')", "no port"),
        ("raise SystemExit('libx is old')", "it exited with status 1 after printing: libx is old"),
    ],
)
def test_any_failed_start_has_a_cause(program: str, cause: str) -> None:
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert cause_of_exit(done.returncode, done.stderr).startswith(cause)


@pytest.fixture
def workspace(tmp_path: Path) -> Workspace:
    made = Workspace(tmp_path / "workspace")
    create_workspace(made, 0)
    return made


def rights(folder: Path) -> dict[Path, int]:
    return {path: path.lstat().st_mode & 0o777 for path in (folder, *folder.rglob("*"))}


@pytest.mark.parametrize("change", ["g+s", "g+rwX", "g+rwXs"])
def test_the_group_rights_of_a_volume_are_taken_back(
    workspace: Workspace, tmp_path: Path, change: str
) -> None:
    outside = tmp_path / "outside"
    outside.touch()
    outside.chmod(0o660)
    (workspace.skills / "link").symlink_to(outside)
    before = rights(tmp_path)
    subprocess.run(["chmod", "-R", change, workspace.root], check=True)
    workspace.prepare()
    KeyStore(workspace.keys).check()
    assert rights(tmp_path) == before


def test_a_workspace_that_everyone_could_change_is_still_refused(workspace: Workspace) -> None:
    subprocess.run(["chmod", "-R", "go+rwX", workspace.root], check=True)
    with pytest.raises(StartRefused, match="writable by other users"):
        workspace.prepare()


def test_the_top_of_a_volume_is_refused_with_a_way_onto_it(monkeypatch) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 10_001)
    owned_by_root = os.stat_result([stat.S_IFDIR | 0o2775, *[0] * 9])
    assert ownership_fault(Path("/data"), owned_by_root).endswith("such as /data/workspace")


async def test_an_old_processor_is_named_with_the_way_out(
    workspace: Workspace, monkeypatch
) -> None:
    monkeypatch.setattr(platform, "system", lambda: "Linux")
    monkeypatch.setattr(platform, "machine", lambda: "x86_64")
    monkeypatch.setitem(__cpu_features__, "AVX2", False)
    with pytest.raises(StartRefused, match=r"AVX2.*database\.dsn"):
        run_embedded(workspace.pg, workspace.logs / "log", EmbeddedSettings()).__enter__()
    (found,) = await check_database(workspace, config(), None, None, running=False)
    assert found.verdict == "fault"
    assert "database.dsn" in found.todo
