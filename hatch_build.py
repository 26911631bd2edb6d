"""Compiles the kernels into wheels, and adds the commit, so that certificates can name it.

Each module of storage/kernels is Cython and becomes one extension module. An editable installation
and `python hatch_build.py` put them beside their sources, and compile only what has changed. CXX,
CPPFLAGS, CXXFLAGS and LDFLAGS are passed on.

The commit is MNEMESH_COMMIT, or the file COMMIT of a source archive, or that of a checkout without
changes; else nothing is added.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import Cython
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

COMMIT = re.compile(r"[0-9a-f]{40}")
KERNELS = Path("storage", "kernels")
SUFFIX = sysconfig.get_config_var("EXT_SUFFIX")
"""It names the version of Python, so the extensions of several can lie in one folder."""
FLAGS = ("-shared", "-fPIC", "-std=c++17", "-O3", "-fwrapv", "-DNDEBUG")
"""None names a processor, because the kernels choose their vector instructions at run time."""


class BuildHook(BuildHookInterface[Any]):
    """Adds the extensions to a wheel, and the file COMMIT to its metadata or a source archive."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        if version == "editable":  # the commit of a checkout is read when it runs
            compile_in_place(root)
            return
        self._scratch = tempfile.TemporaryDirectory()
        scratch = Path(self._scratch.name)
        is_wheel = self.target_name == "wheel"
        if is_wheel:
            build_data.update(pure_python=False, infer_tag=True)
            for file in compile_kernels(root, kernel_names(root), scratch):
                build_data["force_include"][str(file)] = str(KERNELS / file.name)
        if commit := find_commit(root):
            file = scratch / "COMMIT"
            file.write_text(f"{commit}\n", encoding="ascii")
            build_data["extra_metadata" if is_wheel else "force_include"][str(file)] = "COMMIT"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        if version != "editable":
            self._scratch.cleanup()


def kernel_names(root: Path) -> list[str]:
    return sorted(
        file.stem for file in (root / KERNELS).glob("[!.]*.py") if file.stem != "__init__"
    )


def compile_kernels(root: Path, names: list[str], target: Path) -> list[Path]:
    """Write the extensions of the named kernels into a folder, and return their paths."""
    compiler = find_compiler()
    headers = dict.fromkeys([sysconfig.get_path("include"), sysconfig.get_path("platinclude")])
    if not any(Path(each, "Python.h").exists() for each in headers):
        raise SystemExit("mnemesh needs Python.h for its search: install the package python3-dev")
    options = [*FLAGS, *(f"-I{each}" for each in (KERNELS, *headers))]
    options += ["-undefined", "dynamic_lookup"] if sys.platform == "darwin" else []
    options += [*given("CPPFLAGS"), *given("CXXFLAGS")]

    def compile_one(name: str) -> Path:
        source, code = KERNELS / f"{name}.py", str(target / f"{name}.cpp")
        built = target / (name + SUFFIX)
        for command in (
            [sys.executable, "-m", "cython", "-3", "--cplus", "-I", ".", str(source), "-o", code],
            [*compiler, *options, code, "-o", str(built), *given("LDFLAGS"), "-lm"],
        ):
            if subprocess.run(command, cwd=root, check=False).returncode:
                raise SystemExit(f"{source} could not be compiled by: {shlex.join(command)}")
        return built

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        return list(pool.map(compile_one, names))


def given(variable: str) -> list[str]:
    return shlex.split(os.environ.get(variable, ""))


def find_compiler() -> list[str]:
    commands = [given("CXX")] if given("CXX") else [["c++"], ["g++"], ["clang++"]]
    for command in commands:
        if shutil.which(command[0]):
            return command
    raise SystemExit(
        f"mnemesh needs a C++ compiler for its search, and {commands[0][0]} was not found: "
        "install the package g++, or name a compiler in CXX"
    )


def digest_of(root: Path, name: str) -> str:
    """Covers the inputs of one extension. Kernels see each other only through .pxd and .h files."""
    folder = root / KERNELS
    shared = sorted([*folder.glob("*.pxd"), *folder.glob("*.h")])
    files = [(x.name, x.read_bytes()) for x in (Path(__file__), folder / f"{name}.py", *shared)]
    settings = [given(each) for each in ("CXX", "CPPFLAGS", "CXXFLAGS", "LDFLAGS")]
    return hashlib.sha256(repr((files, settings, Cython.__version__)).encode()).hexdigest()


def compile_in_place(root: Path) -> None:
    """Bring the extensions of this Python up to date. Concurrent calls wait for each other."""
    folder = root / KERNELS
    lock = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        stamps = {x: f"{x}{SUFFIX}.{digest_of(root, x)[:16]}.stamp" for x in kernel_names(root)}
        current = {x for x in stamps if (folder / stamps[x]).exists()}
        current = {x for x in current if (folder / (x + SUFFIX)).exists()}
        # A running process keeps the file that it has loaded, as long as none is overwritten.
        for file in folder.glob(f"*{SUFFIX}*"):
            if file.name.partition(".")[0] not in current:
                file.unlink()
        if due := sorted(stamps.keys() - current):
            print(f"compiling the kernels: {', '.join(due)}", file=sys.stderr, flush=True)
            with tempfile.TemporaryDirectory() as scratch:
                for name, file in zip(due, compile_kernels(root, due, Path(scratch)), strict=True):
                    shutil.move(file, folder)
                    (folder / stamps[name]).touch()
    except PermissionError as error:
        raise SystemExit(
            f"the kernels must be compiled, but this user may not write {error.filename}"
        ) from error
    finally:
        os.close(lock)


def find_commit(root: Path) -> str | None:
    """The commit that the files of `root` are of, 40 hex digits; None when it is not known."""
    kept = root / "COMMIT"
    found = os.environ.get("MNEMESH_COMMIT") or (kept.read_text("ascii") if kept.exists() else "")
    if not found and (root / ".git").exists():
        command = ["git", "describe", "--always", "--exclude=*", "--abbrev=40", "--dirty"]
        try:
            found = subprocess.run(
                command, cwd=root, capture_output=True, text=True, check=False
            ).stdout
        except OSError:  # git is not installed
            return None
    return found.strip() if COMMIT.fullmatch(found.strip()) else None


if __name__ == "__main__":
    compile_in_place(Path(__file__).resolve().parent)
