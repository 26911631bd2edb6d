"""The workspace, a node's folder: its location, its paths, their permissions, and its lock."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import msgspec

from mnemesh.client.exceptions import InvalidArgument
from mnemesh.client.folders import ownership_fault, workspace_folder
from mnemesh.versions import VERSION, VERSION_FILE
from mnemesh.volumes import remove_group_access
from node.process import mount_points
from storage.durable_files import try_lock, write_file
from storage.errors import StartRefused
from storage.paths import is_folder

_LOCK_WAIT_S = 0.1
"""How long a node waits for the lock, which `running_pid` takes for a moment."""


class WorkspaceInUse(StartRefused):
    """The workspace is in use by another process."""

    code = "workspace_in_use"


def resolve_workspace(path: Path | None, environ: Mapping[str, str], home: Path) -> Path:
    """`workspace_folder` for the node itself. Raises StartRefused."""
    try:
        return workspace_folder(path, environ, home)
    except InvalidArgument as error:
        raise StartRefused(str(error)) from error


class Workspace(msgspec.Struct, frozen=True):
    """Paths of one workspace, and the actions on the folder itself."""

    root: Path

    @property
    def pg(self) -> Path:
        """Data folder of the embedded PostgreSQL, which `prepare` leaves out."""
        return self.root / "memory" / "pg"

    @property
    def backed_up(self) -> Path:
        """An empty file that exists once `mnemesh backup` may have run, as of the last time."""
        return self.root / "memory" / "backed-up"

    @property
    def hot(self) -> Path:
        """Snapshots of the in-memory vector index."""
        return self.root / "memory" / "hot"

    @property
    def cold(self) -> Path:
        """Files of the cold index: the codes and words of all memories."""
        return self.root / "memory" / "cold"

    @property
    def spool(self) -> Path:
        """Events of hooks that are not stored yet; the hook creates it."""
        return self.root / "memory" / "spool"

    @property
    def scripts(self) -> Path:
        """Scripts of the user."""
        return self.root / "memory" / "scripts"

    @property
    def agents(self) -> Path:
        """Files in which a person describes an agent and its user; one folder per agent."""
        return self.root / "agents"

    @property
    def skills(self) -> Path:
        """Installed skills (instruction packages for agents)."""
        return self.root / "skills"

    @property
    def models(self) -> Path:
        """Fetched embedding models; made by `mnemesh model get`."""
        return self.root / "models"

    @property
    def keys(self) -> Path:
        """Private keys and the node's certificate."""
        return self.root / "keys"

    @property
    def ledger(self) -> Path:
        """Copy of the audit log of erasures, and the upper bound of this node's timestamps."""
        return self.root / "ledger"

    @property
    def secrets(self) -> Path:
        """Encrypted secrets and, by default, their key."""
        return self.root / ".secrets"

    @property
    def daemon(self) -> Path:
        """Files of the running process."""
        return self.root / ".daemon"

    @property
    def logs(self) -> Path:
        """Log files."""
        return self.daemon / "logs"

    @property
    def pid_file(self) -> Path:
        """Decimal pid; exists while the node listens."""
        return self.daemon / "pid"

    @property
    def version_file(self) -> Path:
        """The version of the node that wrote the pid file."""
        return self.daemon / VERSION_FILE

    @property
    def lock_file(self) -> Path:
        """Locked while a process owns the workspace; holds that process's pid."""
        return self.daemon / "lock"

    @property
    def folders_file(self) -> Path:
        """The record by which an unmounted disk is recognised; see `mount_points.py`."""
        return self.daemon / "folders"

    @property
    def auth_secret(self) -> Path:
        """32 raw bytes that sign tokens."""
        return self.daemon / "auth-secret"

    @property
    def url_file(self) -> Path:
        """The URL of the HTTP API; exists while the node runs."""
        return self.daemon / "http"

    @property
    def url_certificate(self) -> Path:
        """The certificate of that URL, if it is HTTPS."""
        return self.daemon / "http.crt"

    @property
    def bound_url_file(self) -> Path:
        """The URL of this very process, whatever `network.host` names; exists while it runs."""
        return self.daemon / "http.bound"

    @property
    def credential(self) -> Path:
        """The local credential, which authenticates this user over HTTP while the node runs."""
        return self.daemon / "credential"

    @property
    def memory_summary(self) -> Path:
        """The generated list of the most important memories of the node's own agent."""
        return self.root / "MEMORY.md"

    @property
    def unfinished(self) -> Path:
        """Exists while a restore fills the workspace."""
        return self.root / ".restoring"

    def prepare(self) -> None:
        """Create missing folders and check all. Idempotent.

        New folders have mode 0700. For root the workspace and `memory` have 0711, because the
        embedded server runs as another user. Raises StartRefused naming the folder, also when
        another user owns it or can change it, and when `keys`, `ledger`, `.secrets` or `.daemon` is
        a link or accessible to others, or when the disk of a folder is not mounted.
        """
        try:
            remove_group_access(self.root)
        except OSError as error:
            raise StartRefused(f"{self.root} cannot be made private: {error}") from error
        outer_mode = 0o711 if os.geteuid() == 0 else 0o700
        try:
            self.root.parent.mkdir(parents=True, exist_ok=True)
            _make(self.root, outer_mode)
            self.check_owner()
            mount_points.check(self.root, self.folders_file)
            _make(self.root / "memory", outer_mode)
            self.check_owner(self.root / "memory")
            private = (self.keys, self.ledger, self.secrets, self.daemon)
            indexes = (self.hot, self.cold)
            for folder in (*private, *indexes, self.logs, self.scripts, self.agents, self.skills):
                _make(folder, 0o700)
        except OSError as error:
            raise StartRefused(
                f"workspace {self.root}: {error.filename} cannot be created ({error.strerror})"
            ) from error
        self._check_access()
        self._note_folders()  # a folder that was deleted has a new inode now
        if self.unfinished.exists():
            if pid := self.running_pid():
                raise WorkspaceInUse(
                    f"pid {pid} is restoring a backup into {self.root}; wait for it to finish"
                )
            raise StartRefused(
                f"{self.root}: its restore was interrupted; delete the folder and restore again"
            )

    def check_folders(self) -> None:
        """The checks of `prepare`, which create nothing. Raises StartRefused naming the folder."""
        self._check_access()
        try:
            mount_points.check(self.root, self.folders_file)
        except OSError as error:
            raise StartRefused(f"{error.filename}: {error.strerror}") from error

    def _check_access(self) -> None:
        try:
            for folder in (self.root, self.root / "memory"):
                self.check_owner(folder)
            for folder in (self.keys, self.ledger, self.secrets, self.daemon):
                _check_private(folder)
        except OSError as error:
            raise StartRefused(f"{error.filename}: {error.strerror}") from error

    def _note_folders(self) -> None:
        kept = (self.keys, self.ledger, self.secrets, self.scripts, self.agents, self.skills)
        folders = (self.pg.parent, self.hot, self.cold, *kept)
        try:
            mount_points.note(self.root, self.folders_file, folders)
        except OSError as error:  # a full disk must not keep a node from starting or stopping
            import logging  # every command imports this module, and few need a log

            log = logging.getLogger(__name__)
            log.warning("%s cannot be written: %s", self.folders_file, error.strerror)

    def check_owner(self, folder: Path | None = None) -> None:
        """Raise StartRefused when another user owns or can change the workspace, or `folder`."""
        place = folder or self.root
        if fault := ownership_fault(place, place.stat()):
            raise StartRefused(fault)

    @contextmanager
    def lock(self) -> Iterator[None]:
        """Lock the workspace until the block or the process ends; call `prepare` before.

        Removes the pid, address and credential that a killed node has left, since clients take
        them for those of the lock's holder. Raises WorkspaceInUse with the other process's pid.
        """
        try:
            descriptor = os.open(self.lock_file, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
        except OSError as error:
            raise StartRefused(f"{self.lock_file} cannot be opened ({error.strerror})") from error
        try:
            if not try_lock(descriptor, _LOCK_WAIT_S):
                pid = _read_pid(self.lock_file)
                raise WorkspaceInUse(
                    f"workspace is in use by pid {pid if pid else 'unknown'}: {self.root}"
                )
            published = (self.url_file, self.bound_url_file, self.credential, self.url_certificate)
            for file in (self.pid_file, *published):
                file.unlink(missing_ok=True)
            os.ftruncate(descriptor, 0)
            os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
            try:
                yield
                self._note_folders()
            finally:
                self.pid_file.unlink(missing_ok=True)
                os.ftruncate(descriptor, 0)
        finally:
            os.close(descriptor)

    def write_pid(self) -> None:
        """Write the pid file, which exists while the node listens; `lock` removes it."""
        self._note_folders()
        write_file(self.version_file, f"{VERSION}\n".encode())
        write_file(self.pid_file, f"{os.getpid()}\n".encode())

    def running_pid(self) -> int | None:
        """The pid of the process that holds the lock, if any; removes an old pid file."""
        is_writable = True
        try:
            descriptor = os.open(self.lock_file, os.O_RDWR | os.O_NOFOLLOW)
        except FileNotFoundError:
            return None
        except OSError as error:
            if error.errno != errno.EROFS:  # a disk with errors becomes read-only under the node
                raise
            is_writable = False
            descriptor = os.open(self.lock_file, os.O_RDONLY | os.O_NOFOLLOW)
        try:
            if try_lock(descriptor):
                if is_writable:
                    self.pid_file.unlink(missing_ok=True)
                return None
            return _read_pid(self.lock_file)
        finally:
            os.close(descriptor)


def _make(folder: Path, mode: int) -> None:
    try:
        folder.mkdir(mode=mode)
    except FileExistsError:
        if not is_folder(folder):
            raise
        return
    folder.chmod(mode)


def _check_private(folder: Path) -> None:
    found = folder.lstat()
    if not stat.S_ISDIR(found.st_mode):
        raise StartRefused(f"{folder} must be a folder, not a link or a file")
    if found.st_uid != os.geteuid():
        raise StartRefused(f"{folder} belongs to another user; chown it to the node's user")
    if found.st_mode & 0o077:
        raise StartRefused(f"{folder} is accessible to others; run chmod 700 on it")


def _read_pid(file: Path) -> int | None:
    try:
        text = file.read_text(encoding="ascii").strip()
    except (OSError, UnicodeDecodeError):
        return None
    return int(text) if text.isdigit() and len(text) < 12 else None
