"""The embedded PostgreSQL server: a child of the node that stops with it.

The server listens on a Unix socket in a folder of mode 0700 and has no TCP port. It is started by a
small shell script that reads from a pipe: when the node closes the pipe or is killed, the script
asks for a fast shutdown. The server has its own session, so Ctrl-C does not reach it.

A server that stops by itself is started again. A file lock admits one node to a data folder. A
server that a killed node left behind gets 3 s to stop, then SIGINT; it is not reused.
"""

from __future__ import annotations

import fcntl
import logging
import os
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

import psutil
import trio
from filelock import FileLock, Timeout

from storage.errors import StartRefused, Unavailable
from storage.postgres.data_folder import (
    DATABASE,
    ROLE,
    SERVER_ENV,
    ServerFolder,
    disable_settings,
    ensure_data_folder,
    own_folder,
    server_folder,
    write_access_rules,
    write_configuration,
)
from storage.postgres.install import Account, choose_account, programs_for
from storage.postgres.processor import check_processor
from storage.settings import EmbeddedSettings

log = logging.getLogger(__name__)

SOCKET_DIR_MAX = 89
"""Longest path of the socket folder in bytes: macOS's limit of 103 minus the socket's name."""
PORT = 5432  # only in the name of the socket: there is no TCP port
PROC = Path("/proc")
LOG_ROTATE_BYTES = 5_000_000
LEFTOVER_TIMEOUT = 3.0
"""Seconds that a server left by an earlier node has to stop before it gets SIGINT."""
LEFTOVER_LIMIT = 25.0
"""Seconds after which the start is refused if that server still runs."""
POLL_S = 0.005
RESTART_PAUSE_S = 2.0
"""Seconds between two attempts to restart a server that exited."""

_SCRIPT = """\
trap '' TERM HUP INT
exec 3<&0 </dev/null
"$@" 3<&- &
server=$!
(read -r _ <&3; kill -INT "$server") >/dev/null 2>&1 &
watcher=$!
exec 3<&-
wait "$server"
code=$?
kill -KILL "$watcher" 2>/dev/null
exit "$code"
"""


@dataclass(slots=True)
class EmbeddedServer:
    """A running server; `connect_kwargs` are the arguments of asyncpg.connect."""

    connect_kwargs: dict[str, Any]
    data_dir: Path
    programs: Path
    log_file: Path
    settings: EmbeddedSettings
    _launch: Callable[[], tuple[subprocess.Popen[bytes], int]]
    """Starts the process; returns it and our end of its pipe."""
    process: subprocess.Popen[bytes]
    _pipe: int
    """The node's end of the script's pipe; closing it stops the server."""
    _lock: threading.Lock = field(default_factory=threading.Lock)
    _leaving: bool = False

    def await_ready(self) -> None:
        """Wait until postmaster.pid says `ready`. Blocking. Raises StartRefused."""
        deadline = time.monotonic() + self.settings.start_timeout
        while self.process.poll() is None and not self._leaving:
            if _pid_file(self.data_dir)[7:8] == ["ready"]:
                return
            if time.monotonic() > deadline:
                waited = self.settings.start_timeout
                raise StartRefused(
                    f"PostgreSQL was not ready after {waited:.0f} s, see {self.log_file}"
                )
            time.sleep(POLL_S)
        reason = _last_error(self.log_file)
        raise StartRefused(f"PostgreSQL did not start: {reason} (see {self.log_file})")

    def stop(self) -> None:
        """Fast shutdown, then immediate shutdown, then SIGKILL. Blocking and idempotent."""
        self._leaving = True
        with self._lock:
            pipe = self._pipe
            self._pipe = -1
            if pipe >= 0:
                _stop(self.process, pipe, self.data_dir, self.settings.stop_timeout)

    async def aclose(self) -> None:
        """`stop` for a task, also one that is cancelled."""
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(self.stop)

    async def watch(self) -> None:
        """Restart the server whenever it exits, until the node stops it.

        A full disk makes it exit; callers get errors meanwhile, and the node keeps running.
        """
        own = trio.CapacityLimiter(1)  # the wait takes none of the threads for requests
        while True:
            await trio.to_thread.run_sync(self.process.wait, abandon_on_cancel=True, limiter=own)
            if self._leaving:
                return
            log.error(
                "PostgreSQL stopped and is started again",
                extra={"data": {"problem": _last_error(self.log_file)}},
            )
            try:
                await trio.to_thread.run_sync(self._restart, abandon_on_cancel=True)
            except (StartRefused, OSError) as error:  # the disk may be full
                log.error("PostgreSQL did not restart", extra={"data": {"problem": str(error)}})
                await trio.sleep(RESTART_PAUSE_S)

    def _restart(self) -> None:
        with self._lock:
            if self._leaving:
                return
            _await_leftover(self.data_dir)
            former = self._pipe
            self.process, self._pipe = self._launch()
            os.close(former)
            self.await_ready()


def server_options(settings: EmbeddedSettings) -> dict[str, str]:
    """Settings on the command line: a small memory footprint, logs without row contents.

    Rows are mostly inserted: checkpoints are rare, and a table is vacuumed once it grew by half.
    """
    options = {
        "listen_addresses": "",
        "unix_socket_permissions": "0700",
        "shared_buffers": f"{settings.shared_buffers_mb}MB",
        "max_connections": str(settings.max_connections),
        "io_method": "sync",
        "max_worker_processes": "0",
        "max_parallel_workers": "0",
        "max_logical_replication_workers": "0",
        "max_wal_senders": "0",
        "wal_level": "minimal",
        "autovacuum_max_workers": "1",
        "autovacuum_worker_slots": "1",
        "wal_buffers": "4MB",
        "work_mem": "16MB",
        "maintenance_work_mem": "16MB",
        "wal_writer_delay": "2s",  # after each commit, the writer wakes up fifty times
        "bgwriter_delay": "2s",  # a tenth of the usual rounds, each ten times as large
        "bgwriter_lru_maxpages": "1000",
        "checkpoint_warning": "0",
        "min_wal_size": "32MB",
        "checkpoint_timeout": "15min",
        "autovacuum_vacuum_insert_scale_factor": "0.5",
        "jit": "off",
        "huge_pages": "off",
        "timezone": "UTC",
        "client_connection_check_interval": "1s",
        "idle_in_transaction_session_timeout": "10min",
        "logging_collector": "off",
        "log_timezone": "UTC",
        "log_min_messages": "log",
        "log_min_error_statement": "panic",
        "log_error_verbosity": "terse",
        "log_statement": "none",
        "log_min_duration_statement": "-1",
        "log_checkpoints": "off",
        "log_parameter_max_length": "0",
        "log_parameter_max_length_on_error": "0",
    }
    if settings.max_wal_mb is not None:
        options["max_wal_size"] = f"{settings.max_wal_mb}MB"
    if hasattr(fcntl, "F_FULLFSYNC"):  # macOS; PostgreSQL then syncs all its files with it
        options["wal_sync_method"] = "fsync_writethrough"
    if not settings.durable:
        options |= {"fsync": "off", "synchronous_commit": "off", "full_page_writes": "off"}
    return options


@contextmanager
def run_embedded(
    data_dir: Path, log_file: Path, settings: EmbeddedSettings
) -> Iterator[EmbeddedServer]:
    """Blocking form of `open_embedded`."""
    check_processor()
    data_dir = data_dir.absolute()
    data_dir.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with ExitStack() as stack:
        stack.enter_context(_exclusive(data_dir))
        _await_leftover(data_dir)
        account = choose_account(settings.run_as)
        programs = programs_for(account)
        ensure_data_folder(data_dir, programs, account, durable=settings.durable)
        disable_settings(data_dir, server_options(settings))
        socket_dir = stack.enter_context(_socket_dir(data_dir, account))
        connection = {"host": str(socket_dir), "port": PORT, "user": ROLE, "database": DATABASE}

        def launch() -> tuple[subprocess.Popen[bytes], int]:
            # No server uses this folder now. After a power cut, PostgreSQL would refuse to start
            # if the pid in the socket's old lock file belonged to another program.
            (socket_dir / f".s.PGSQL.{PORT}.lock").unlink(missing_ok=True)
            with (
                server_folder(data_dir, account) as data,
                server_folder(socket_dir, account) as sockets,
                _open_log(log_file) as log,
            ):
                command = [str(programs / "postgres"), "-D", data.name, "-k", sockets.name]
                command += ["-p", str(PORT)]
                for name, value in server_options(settings).items():
                    command += ["-c", f"{name}={value}"]
                return _launch(command, data, sockets, account, log)

        server = EmbeddedServer(
            connection, data_dir, programs, log_file, settings, launch, *launch()
        )
        try:
            server.await_ready()
            yield server
        finally:
            server.stop()


@asynccontextmanager
async def open_embedded(
    data_dir: Path, log_file: Path, settings: EmbeddedSettings | None = None
) -> AsyncIterator[EmbeddedServer]:
    """Run the server for the body; the first start creates the data folder, about 1 s.

    Raises StartRefused with one line: binaries missing, folder locked, damaged or of another major
    version, no OS account to run as, or the server's own error.
    """
    manager = run_embedded(data_dir, log_file, settings or EmbeddedSettings())
    server = await trio.to_thread.run_sync(manager.__enter__)
    try:
        yield server
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(manager.__exit__, None, None, None)


def find_running(data_dir: Path) -> dict[str, Any]:
    """The `connect_kwargs` of the server that another process of this user runs.

    Raises Unavailable while there is none.
    """
    lines = _pid_file(data_dir)
    if lines[7:8] != ["ready"]:
        raise Unavailable(f"no PostgreSQL server is running in {data_dir}")
    sockets = Path(lines[4].replace("/proc/self/", f"/proc/{lines[0]}/")).resolve()
    return {"host": str(sockets), "port": PORT, "user": ROLE, "database": DATABASE}


@contextmanager
def allow_login(data_dir: Path, *roles: str) -> Iterator[None]:
    """Also let the node's user log in to the running server as these roles, in the body. Blocking.

    PostgreSQL handles a pending SIGHUP before it accepts the next connection.
    """

    def admit(*others: str) -> None:
        write_access_rules(data_dir, *others)
        _reload(data_dir)

    try:
        admit(*roles)
        yield
    finally:
        admit()


def limit_wal(data_dir: Path, megabytes: int) -> None:
    """Set `max_wal_size` of a server that runs without `max_wal_mb`, also for its next starts."""
    write_configuration(data_dir, {"postgresql.auto.conf": f"max_wal_size = '{megabytes}MB'\n"})
    _reload(data_dir)


def _reload(data_dir: Path) -> None:
    for pid in _pid_file(data_dir)[:1]:
        _signal(int(pid), signal.SIGHUP)


@contextmanager
def _exclusive(data_dir: Path) -> Iterator[None]:
    """Hold the lock of the data folder; the kernel releases it when this process ends."""
    file = data_dir.with_name(f"{data_dir.name}.lock")
    lock = FileLock(file, mode=0o600, thread_local=False)  # another thread may release it
    try:
        held = lock.acquire(blocking=False)
    except Timeout:
        raise StartRefused(f"another process is using the database in {data_dir}") from None
    with held:
        yield


def running_socket_dir(data_dir: Path) -> Path:
    """The socket folder of the server that another process runs on `data_dir`."""
    beside = data_dir.with_name(f"{data_dir.name}.sock")
    if beside.is_dir() and any(beside.iterdir()):
        return beside
    lines = _pid_file(data_dir)
    if len(lines) < 5 or not lines[4]:
        return beside
    # A server that runs under another account knows the folder only by a file descriptor.
    return Path(os.path.realpath(lines[4].replace("/proc/self/", f"/proc/{lines[0]}/", 1)))


@contextmanager
def _socket_dir(data_dir: Path, account: Account) -> Iterator[Path]:
    """A folder for the socket: beside the data folder, or temporary if that path is too long."""
    beside = data_dir.with_name(f"{data_dir.name}.sock")
    if len(os.fsencode(beside)) <= SOCKET_DIR_MAX:
        own_folder(beside, account)
        yield beside
        return
    runtime = os.environ.get("XDG_RUNTIME_DIR")
    root = runtime if runtime and Path(runtime).is_dir() else tempfile.gettempdir()
    with tempfile.TemporaryDirectory(prefix="mnemesh-", dir=root) as short:
        if len(os.fsencode(short)) > SOCKET_DIR_MAX:
            raise StartRefused(f"the path {root} is too long for a socket; set a shorter TMPDIR")
        own_folder(Path(short), account)
        yield Path(short)


@contextmanager
def _open_log(log_file: Path) -> Iterator[IO[bytes]]:
    log_file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    if log_file.exists() and log_file.stat().st_size > LOG_ROTATE_BYTES:
        log_file.replace(log_file.with_name(f"{log_file.name}.1"))
    fd = os.open(log_file, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    with os.fdopen(fd, "ab") as log:
        yield log


def _launch(
    command: list[str],
    data: ServerFolder,
    sockets: ServerFolder,
    account: Account,
    log: IO[bytes],
) -> tuple[subprocess.Popen[bytes], int]:
    """Start the script with the server; returns the process and our end of its pipe."""
    reading, writing = os.pipe()
    try:
        process = subprocess.Popen(
            ["/bin/sh", "-c", _SCRIPT, "mnemesh-postgres", *command],
            stdin=reading,
            stdout=log,
            stderr=log,
            cwd="/",
            env=SERVER_ENV,
            pass_fds=data.fds + sockets.fds,
            start_new_session=True,
            umask=0o077,
            **account.popen(),
        )
    except BaseException:
        os.close(writing)
        raise
    finally:
        os.close(reading)
    return process, writing


def _pid_file(data_dir: Path) -> list[str]:
    try:
        text = (data_dir / "postmaster.pid").read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return []
    return [line.strip() for line in text.splitlines()]


def _last_error(log_file: Path) -> str:
    try:
        with log_file.open("rb") as file:
            file.seek(max(0, log_file.stat().st_size - 8_192))
            lines = file.read().decode("utf-8", errors="replace").splitlines()
    except OSError as error:
        return f"its log cannot be read: {error.strerror}"
    fatal = [line for line in lines if "FATAL:" in line or "PANIC:" in line]
    return fatal[-1].partition("]")[2].strip() if fatal else "it gave no reason"


def _stop(process: subprocess.Popen[bytes], pipe: int, data_dir: Path, timeout: float) -> None:
    """Fast shutdown, then immediate shutdown, then SIGKILL, `timeout` seconds each."""
    os.close(pipe)
    for last_resort in (None, signal.SIGQUIT, signal.SIGKILL):
        if last_resort is not None:
            for pid in _occupants(data_dir):
                _signal(pid, last_resort)
        try:
            process.wait(timeout)
        except subprocess.TimeoutExpired:
            continue
        return


def _await_leftover(data_dir: Path) -> None:
    """Wait for a server of an earlier node to stop, then delete its pid file.

    The caller holds the lock, so the node of any server in the folder is gone.
    """
    if not data_dir.exists():
        return
    begin = time.monotonic()
    asked = False
    while occupants := _occupants(data_dir):
        waited = time.monotonic() - begin
        if waited > LEFTOVER_LIMIT:
            raise StartRefused(
                f"an earlier PostgreSQL server is still running in {data_dir} and will not stop"
            )
        if waited > LEFTOVER_TIMEOUT and not asked:
            first_line = _pid_file(data_dir)[:1]
            for pid in occupants:
                if [str(pid)] == first_line:
                    _signal(pid, signal.SIGINT)
            asked = True
        time.sleep(POLL_S * 4)
    (data_dir / "postmaster.pid").unlink(missing_ok=True)


def _occupants(data_dir: Path) -> list[int]:
    """Ids of PostgreSQL processes whose working directory is the data folder."""
    here = data_dir.stat()
    found = []
    # The link in /proc also holds for a process of another mount namespace, unlike its path.
    has_proc = (PROC / "self" / "cwd").exists()
    for pid in psutil.pids():
        try:
            cwd = PROC / str(pid) / "cwd" if has_proc else Path(psutil.Process(pid).cwd())
            if not os.path.samestat(cwd.stat(), here):
                continue
            program = Path(psutil.Process(pid).exe()).name
        except (OSError, psutil.Error):  # it has exited, or belongs to another user
            continue
        if program.startswith("postgres"):
            found.append(pid)
    return found


def _signal(pid: int, number: signal.Signals) -> None:
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        return
