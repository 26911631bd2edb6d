"""Real PostgreSQL servers of one cluster: TCP ports, streaming replication, promotion.

They run the programs of the embedded server, as its account, with fsync off.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from ops.mesh.nodes import free_port
from storage.postgres.data_folder import ROLE, SERVER_ENV, own_folder
from storage.postgres.embedded import _occupants
from storage.postgres.install import choose_account, programs_for
from tests.support import prepared_cluster

BOUND = 60.0
ACCESS = "host all all 127.0.0.1/32 trust\nhost replication all 127.0.0.1/32 trust\n"


@dataclass(slots=True)
class PostgresServer:
    """A server on a port of 127.0.0.1; every connection of this machine is trusted."""

    folder: Path
    port: int

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def dsn(self) -> str:
        return f"postgresql://{ROLE}@{self.address}/mnemesh"

    def start(self) -> None:
        """Start it, as a standby if `standby.signal` is there, and wait until it answers."""
        options = f"-p {self.port} -k '' -c listen_addresses=127.0.0.1 -c fsync=off"
        options += " -c max_worker_processes=2 -c max_wal_senders=4 -c shared_buffers=16MB"
        run(self.folder, "pg_ctl", "start", "-w", "-o", options, "-l", f"{self.folder}/server.log")

    def kill(self) -> None:
        """End all its processes at once, as a power loss does."""
        while found := _occupants(self.folder):
            for pid in found:
                with suppress(ProcessLookupError):  # it has ended by itself
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.02)
        (self.folder / "postmaster.pid").unlink(missing_ok=True)

    def promote(self) -> None:
        """Make a standby the primary."""
        run(self.folder, "pg_ctl", "promote", "-w")

    def sql(self, *statements: str, database: str = "mnemesh", user: str = "postgres") -> list[str]:
        """Run statements, by default as the superuser; the lines of their results."""
        command = ["psql", "-XAtq", "-h", "127.0.0.1", "-p", str(self.port), "-U", user]
        for statement in statements:
            command += ["-c", statement]
        return run(None, *command, database).splitlines()

    def configure(self, **settings: str) -> None:
        """Change settings; those that need a restart take effect at the next start."""
        changes = (f"ALTER SYSTEM SET {name} = '{value}'" for name, value in settings.items())
        self.sql(*changes, "SELECT pg_reload_conf()")

    def stop(self) -> None:
        """Shut it down cleanly."""
        run(self.folder, "pg_ctl", "stop", "-w")

    def copy(self, name: str, port: int = 0, *, synchronous: bool = True) -> PostgresServer:
        """A running standby; if `synchronous`, every commit waits for its confirmation."""
        folder = self.folder.with_name(name)
        own_folder(folder, choose_account(None))
        source = f"host=127.0.0.1 port={self.port} user=postgres"
        run(folder, "pg_basebackup", "-d", source, "-c", "fast", "-R", "--no-sync")
        standby = PostgresServer(folder, port or free_port())
        if synchronous:
            self.configure(synchronous_standby_names="*")
        standby.start()
        return standby


def run(folder: Path | None, program: str, *arguments: str) -> str:
    """Run a program of PostgreSQL as the servers' account; what it prints."""
    account = choose_account(None)
    command = [str(programs_for(account) / program), *arguments]
    done = subprocess.run(
        [*command, *(() if folder is None else ("-D", str(folder)))],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE if folder is None else subprocess.DEVNULL,
        stderr=subprocess.STDOUT if folder is None else subprocess.DEVNULL,
        text=True,
        check=False,
        cwd="/",
        env=SERVER_ENV,
        umask=0o077,
        timeout=BOUND,
        **account.popen(),
    )
    assert done.returncode == 0, f"{program} {' '.join(arguments)}: {done.stdout}"
    return done.stdout or ""


@contextmanager
def readable_folder() -> Iterator[Path]:
    """A folder that the servers' account can enter; servers in it end with it."""
    folder = Path(tempfile.mkdtemp(prefix="mne-"))
    folder.chmod(0o755)
    try:
        yield folder
    finally:
        for data in folder.iterdir():
            PostgresServer(data, 0).kill()
        shutil.rmtree(folder, ignore_errors=True)


def make_server(folder: Path) -> PostgresServer:
    """A new running server with the role and the database of mnemesh, in a `readable_folder`."""
    prepared_cluster.place(folder)
    (folder / "pg_hba.conf").write_text(ACCESS, encoding="utf-8")
    server = PostgresServer(folder, free_port())
    server.start()
    return server


def sql_blocks(guide: str) -> list[str]:
    """The blocks of SQL in a guide for operators."""
    page = Path(__file__).parents[2] / "docs/guides/operators" / guide
    return re.findall(r"(?s)```sql\n(.*?)```", page.read_text("utf-8"))
