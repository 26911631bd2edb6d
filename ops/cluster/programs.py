"""Finds etcd, HAProxy, Patroni and PostgreSQL, and fetches the missing ones into .venv-cluster.

Debian's packages are unpacked and not installed, which needs no root and starts no service.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ops.mesh.nodes import ROOT
from storage.postgres.install import Account, choose_account, programs_for

CACHE: Final = ROOT / ".venv-cluster"
PACKAGES: Final = {"etcd": "etcd-server", "haproxy": "haproxy"}
"""The Debian package of each program."""
REQUIREMENTS: Final = Path(__file__).with_name("requirements.txt")


class Missing(Exception):
    """A program cannot be fetched; the text says what to install."""


@dataclass(frozen=True, slots=True)
class Programs:
    etcd: str
    haproxy: str
    libraries: str
    """The search path for the libraries of unpacked packages."""
    python: str
    patroni: Path
    """The folder from which `python` imports Patroni."""
    postgres: Path
    account: Account
    """Runs Patroni and PostgreSQL, which refuses to run as root."""


def find_programs(scratch: Path, say: Callable[[str], None]) -> Programs:
    """`scratch` is a folder that the account can read. Raises Missing, StartRefused."""
    account, unpacked = choose_account(None), CACHE / "debian"
    places = [os.environ.get("PATH", ""), "/usr/sbin", unpacked / "usr/bin", unpacked / "usr/sbin"]
    path = os.pathsep.join(map(str, places))
    if wanted := [
        package for name, package in PACKAGES.items() if not shutil.which(name, path=path)
    ]:
        say(f"unpacking {' and '.join(wanted)} into {CACHE.name}")
        _unpack(wanted, unpacked)
    python, version = _interpreter(account)
    patroni = CACHE / f"patroni-{version}"
    if not patroni.exists():
        say(f"installing Patroni into {CACHE.name}")
        _install_patroni(python, patroni)
    if account.foreign:  # the checkout may be in root's home
        patroni = Path(shutil.copytree(patroni, scratch / "patroni"))
        for each in (patroni, *patroni.rglob("*")):
            each.chmod(0o755)
    etcd, haproxy = (str(shutil.which(name, path=path)) for name in PACKAGES)
    libraries = os.pathsep.join(map(str, unpacked.glob("**/lib/*-linux-gnu")))
    return Programs(etcd, haproxy, libraries, python, patroni, programs_for(account), account)


def _unpack(packages: Sequence[str], target: Path) -> None:
    """Unpack packages with those of their dependencies that are not installed."""
    hint = (
        f"install {' and '.join(packages)} so that they are on PATH; on Debian, `apt-get update` "
        "as root is enough"
    )
    if shutil.which("apt-get") is None:
        raise Missing(hint)
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:

        def download() -> None:
            plan = _run(hint, "apt-get", "install", "-s", "--no-install-recommends", *packages)
            needed = {*packages, *re.findall(r"^Inst (\S+)", plan, re.M)}
            _run(hint, "apt-get", "download", "-qq", *needed, folder=folder)

        try:
            download()
        except Missing:
            if os.geteuid() != 0:
                raise
            _run(hint, "apt-get", "update", "-qq")
            download()
        for package in Path(folder).glob("*.deb"):
            _run(hint, "dpkg-deb", "--extract", str(package), str(target))


def _interpreter(account: Account) -> tuple[str, str]:
    """A Python that the account can run, and its version."""
    question = "import sys; print('%d.%d' % sys.version_info[:2])"
    for python in (str(Path(sys.executable).resolve()), "/usr/bin/python3"):
        try:
            found = subprocess.check_output(
                [python, "-I", "-c", question], text=True, cwd="/", **account.popen()
            )
        except (OSError, subprocess.CalledProcessError):
            continue
        return python, found.strip()
    raise Missing(f"the user {account.name} can run no Python: install the package python3")


def _install_patroni(python: str, target: Path) -> None:
    CACHE.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        fresh = Path(folder, "patroni")
        install = [sys.executable, "-m", "pip", "--python", python, "install", "--quiet"]
        hint = "Patroni cannot be installed from the package index"
        _run(hint, *install, "--target", str(fresh), "-r", str(REQUIREMENTS))
        fresh.rename(target)


def _run(hint: str, *command: str, folder: str | None = None) -> str:
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode:
        cause = done.stderr.strip().rpartition("\n")[2]
        raise Missing(f"{hint} ({cause})")
    return done.stdout
