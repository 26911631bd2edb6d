"""The data folder of the embedded PostgreSQL: initdb and client authentication.

A new data folder is built under a temporary name and renamed when it is complete, so that an
interrupted build is not taken for a database. The node connects as the role `mnemesh`, which is no
superuser and owns the database only until `owner_role.py` transfers it. pg_hba.conf admits one
operating-system user, that of the node, by peer authentication; it is rewritten at each start.

A server that runs as another account (`account.foreign`) must reach the data folder although that
account may not enter the parent folders. The node opens the data folder and the server inherits the
descriptor, as /proc/self/fd/N.
"""

from __future__ import annotations

import fcntl
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec

from mnemesh import disk
from storage.durable_files import sync_folder
from storage.errors import StartRefused
from storage.postgres.install import MAJOR, Account, account_name
from storage.postgres.processor import UnsupportedProcessor

ROLE = "mnemesh"
SUPERUSER = "postgres"
DATABASE = "mnemesh"
INITDB_TIMEOUT = 120.0  # seconds
FIRST_FREE_FD = 20
"""The lowest number of an inherited descriptor, above those that a shell uses."""

FIRST_NORMAL_OID = 16_384
"""The first OID of user objects; pg_dump skips those below.

A server in single-user mode continues after the OIDs of initdb, far below, so the counter is moved
with pg_resetwal.
"""

SERVER_ENV = {"PATH": "/usr/bin:/bin", "LC_ALL": "C", "LANG": "C", "TZ": "UTC"}

_INITDB = (
    f"--username={SUPERUSER}",
    "--auth-local=peer",
    "--auth-host=reject",
    "--encoding=UTF8",
    "--locale-provider=builtin",
    "--builtin-locale=C.UTF-8",
    "--locale=C",  # the only one that every system has; the builtin provider handles Unicode
    "--no-instructions",
)
_FIRST_STATEMENTS = f"""\
CREATE EXTENSION vector;
SELECT halfvec_send('[1, 2]');
CREATE ROLE {ROLE} LOGIN CREATEDB;
GRANT pg_monitor, pg_checkpoint TO {ROLE};
CREATE DATABASE {DATABASE} OWNER {ROLE};
"""
"""Run in template1, so that every database has pgvector; one statement a line.

The SELECT fails on a processor that could not read a stored vector later.
"""


class ServerFolder(msgspec.Struct, frozen=True):
    """A folder as the server addresses it: `name` is its path or an inherited descriptor."""

    path: Path
    name: str
    fds: tuple[int, ...]


@contextmanager
def server_folder(path: Path, account: Account) -> Iterator[ServerFolder]:
    """Make a folder reachable for the server's account in the body, and for no other account."""
    if not account.foreign:
        yield ServerFolder(path, str(path), ())
        return
    if sys.platform != "linux":
        raise StartRefused("the embedded PostgreSQL cannot run as root here; use another user")
    first = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fd = fcntl.fcntl(first, fcntl.F_DUPFD_CLOEXEC, FIRST_FREE_FD)
    finally:
        os.close(first)
    try:
        yield ServerFolder(path, f"/proc/self/fd/{fd}", (fd,))
    finally:
        os.close(fd)


def own_folder(path: Path, account: Account) -> None:
    """Create a folder with mode 0700 that belongs to the server's account."""
    path.mkdir(mode=0o700, exist_ok=True)
    if account.foreign:
        os.chown(path, account.uid, account.gid, follow_symlinks=False)
    path.chmod(0o700)


def ensure_data_folder(data_dir: Path, programs: Path, account: Account, *, durable: bool) -> None:
    """Create the data folder if there is none, else check it; write the authentication files.

    Raises StartRefused for an incomplete folder or one of another major version. The caller holds
    the lock of the folder. Unfinished builds are removed; each has a name of its own, because
    initdb may outlive the node that started it.
    """
    for abandoned in data_dir.parent.glob(f"{data_dir.name}.building-*"):
        shutil.rmtree(abandoned, ignore_errors=True)
    if data_dir.exists() and any(data_dir.iterdir()):
        _check_data_folder(data_dir)
        _take_over(data_dir, account)
    else:
        building = data_dir.with_name(f"{data_dir.name}.building-{secrets.token_hex(4)}")
        own_folder(building, account)
        try:
            with server_folder(building, account) as folder:
                _initialise(folder, programs, account, durable)
        except BaseException:
            shutil.rmtree(building, ignore_errors=True)
            raise
        building.rename(data_dir)
        sync_folder(data_dir.parent)
    write_access_rules(data_dir)


def _check_data_folder(data_dir: Path) -> None:
    version_file = data_dir / "PG_VERSION"
    if not version_file.is_file() or not (data_dir / "global" / "pg_control").is_file():
        raise StartRefused(f"{data_dir} is not a complete PostgreSQL data folder; restore a backup")
    version = version_file.read_text(encoding="ascii").strip()
    if version != MAJOR:
        raise StartRefused(
            f"{data_dir} was created by PostgreSQL {version}, but this mnemesh bundles {MAJOR}: "
            "dump it with the old version and restore it"
        )


def _take_over(data_dir: Path, account: Account) -> None:
    """Change the owner of the data folder to the server's account, the top folder last.

    Follows no symlinks and skips files of other users. Raises StartRefused if root owns it.
    """
    former = data_dir.stat().st_uid
    if not account.foreign or former == account.uid:
        return
    if former == 0:
        raise StartRefused(f"{data_dir} belongs to root; run `chown -R {account.name} {data_dir}`")
    for _, folders, files, fd in os.fwalk(data_dir, topdown=False):
        for name in (*folders, *files):
            if os.stat(name, dir_fd=fd, follow_symlinks=False).st_uid == former:
                os.chown(name, account.uid, account.gid, dir_fd=fd, follow_symlinks=False)
    os.chown(data_dir, account.uid, account.gid)


def _initialise(folder: ServerFolder, programs: Path, account: Account, durable: bool) -> None:
    sync = () if durable else ("--no-sync",)
    _run([str(programs / "initdb"), "-D", folder.name, *_INITDB, *sync], folder, account)
    reset = [str(programs / "pg_resetwal"), f"--next-oid={FIRST_NORMAL_OID}", "-D", folder.name]
    _run(reset, folder, account)
    single = [str(programs / "postgres"), "--single", "-D", folder.name]
    single += ["-c", "exit_on_error=on", "-c", f"fsync={'on' if durable else 'off'}", "template1"]
    _run(single, folder, account, stdin=_FIRST_STATEMENTS)


def _run(command: list[str], folder: ServerFolder, account: Account, stdin: str = "") -> None:
    step = Path(command[0]).name
    try:
        result = subprocess.run(
            command,
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            cwd="/",
            env=SERVER_ENV,
            pass_fds=folder.fds,
            timeout=INITDB_TIMEOUT,
            umask=0o077,
            **account.popen(),
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise StartRefused(f"cannot create the database: {step}: {error}") from error
    if result.returncode == -signal.SIGILL:
        raise UnsupportedProcessor("newer instructions")
    if result.returncode != 0:
        lines = [line for line in result.stderr.splitlines() if line.strip()]
        error_lines = [line for line in lines if re.search(r"error:|ERROR:|FATAL:|PANIC:", line)]
        reason = (error_lines or lines or [f"exit code {result.returncode}"])[0]
        raise StartRefused(f"cannot create the database: {step}: {reason}")


def write_access_rules(data_dir: Path, *others: str) -> None:
    """Write pg_hba.conf and pg_ident.conf: only the node's user, locally, as ROLE or `others`."""
    user = account_name(os.geteuid()).replace('"', '""')
    rules = {
        "pg_hba.conf": "local all all peer map=node\n",
        "pg_ident.conf": "".join(f'node "{user}" {role}\n' for role in (ROLE, *others)),
    }
    write_configuration(data_dir, rules)


def disable_settings(data_dir: Path, names: Iterable[str]) -> None:
    """Comment out the lines of postgresql.conf for settings that the command line overrides.

    At each reload, PostgreSQL would take some of them for changes that need a restart, and log that
    the file contains errors.
    """
    descriptor = os.open(data_dir / "postgresql.conf", os.O_RDONLY | os.O_NOFOLLOW)
    with os.fdopen(descriptor, encoding="utf-8", errors="surrogateescape") as file:
        text = file.read()
    changed = re.sub(rf"^(?=({'|'.join(names)})\s*=)", "#", text, flags=re.MULTILINE)
    if changed != text:
        write_configuration(data_dir, {"postgresql.conf": changed})


def write_configuration(data_dir: Path, files: dict[str, str]) -> None:
    """Replace files of the server, given by name."""
    folder = data_dir.stat()
    for name, text in files.items():
        fresh = data_dir / f"{name}.new"
        fresh.unlink(missing_ok=True)
        with fresh.open("x", encoding="utf-8", errors="surrogateescape") as file:
            os.fchmod(file.fileno(), 0o600)
            if os.geteuid() == 0:
                os.fchown(file.fileno(), folder.st_uid, folder.st_gid)
            file.write(text)
            file.flush()
            disk.sync(file.fileno())
        fresh.replace(data_dir / name)
    sync_folder(data_dir)
