"""Dumps a database with pg_dump, and has pg_restore turn such a file into SQL.

The tools of the embedded server are tried first. They have no TLS, and refuse a server with a newer
major version; for an external server the tools on PATH are tried next. A password is passed in the
environment, since other users can read arguments.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from io import BufferedReader
from pathlib import Path
from typing import IO, Final, NamedTuple
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

from storage.errors import MnemeshError, StartRefused
from storage.postgres.connector import Target
from storage.postgres.data_folder import SERVER_ENV
from storage.postgres.dsn import libpq_parameters
from storage.postgres.install import find_programs

TICK_S: Final = 0.5
CONNECT_S: Final = 15
"""How long pg_dump waits for one host. Without a limit, a lost machine delays it for minutes."""
OWN_OBJECTS: Final = (
    *("--no-owner", "--no-privileges", "--no-comments", "--no-security-labels", "--no-tablespaces"),
    *("--no-publications", "--no-subscriptions", "--no-blobs", "--extension=vector"),
)
"""Leaves out what belongs to the server or its operator. The restoring role owns all objects."""


class DumpFailed(MnemeshError):
    """PostgreSQL's tools cannot dump or restore this database."""

    code = "dump_failed"


class DumpSource(NamedTuple):
    """A database as of an exported snapshot."""

    target: Target
    snapshot: str
    other_schemas: Sequence[str] = ()  # to leave out; names are quoted if need be
    other_tables: Sequence[str] = ()  # likewise, with their schema

    @property
    def options(self) -> list[str]:
        return [
            *OWN_OBJECTS,
            f"--snapshot={self.snapshot}",
            *(f"--exclude-schema={each}" for each in self.other_schemas),
            *(f"--exclude-table={each}" for each in self.other_tables),
        ]


def dump(source: DumpSource, file: Path, tick: Callable[[], None]) -> None:
    """Write the database to `file`. Blocking; raises DumpFailed. Calls `tick` twice a second."""
    _run(source.target, (*source.options, "--format=custom", f"--file={file}"), tick)


def schema(source: DumpSource, section: str, tick: Callable[[], None]) -> str:
    """The statements that come before (`pre-data`) or after (`post-data`) the rows. As `dump`."""
    with tempfile.NamedTemporaryFile("r", encoding="utf-8", newline="") as file:
        what = (f"--section={section}", "--encoding=UTF8", f"--file={file.name}")
        _run(source.target, (*source.options, *what), tick)
        return file.read()


@contextmanager
def section_of(file: Path, section: str) -> Iterator[IO[bytes]]:
    """The SQL of a section of a dump, in the encoding of its database. Raises DumpFailed."""
    options = ["--no-owner", "--no-privileges", f"--section={section}", "--file=-", str(file)]
    reasons = []
    for program in _programs("pg_restore", external=True):  # a newer pg_dump may have made the file
        with (
            tempfile.TemporaryFile() as errors,
            subprocess.Popen(
                [program, *options],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=errors,
                env=SERVER_ENV,
            ) as process,
        ):
            assert isinstance(process.stdout, BufferedReader)
            if is_readable := bool(process.stdout.peek(1)):
                try:
                    yield process.stdout
                except BaseException:
                    process.kill()
                    raise
                if process.wait() == 0:
                    return
            process.wait()
            errors.seek(0)
            reasons.append(_first_error(errors.read().decode("utf-8", "replace")))
            if is_readable:
                break
    raise DumpFailed(f"pg_restore: {_joined(reasons)}")


def connection_options(target: Target) -> tuple[str, dict[str, str]]:
    """The option `--dbname` of the tools for a database, and variables with its password."""
    if not isinstance(target, str):
        names = {"host": "host", "port": "port", "user": "user", "database": "dbname"}
        fields = [(names[key], str(value)) for key, value in target.items() if key in names]
        return f"--dbname={' '.join(f'{key}={_quoted(value)}' for key, value in fields)}", {}
    parts = urlsplit(target, allow_fragments=False)  # a value may contain `#`
    login, at, hosts = parts.netloc.rpartition("@")
    user, _, password = login.partition(":")
    query = libpq_parameters(dict(parse_qsl(parts.query)))
    # Where a DSN says something twice, libpq prefers the parameter, and the node the address.
    in_address = {
        "host": hosts,
        "port": re.search(r":\d+$", hosts),
        "user": user,
        "password": password,
        "dbname": parts.path,
    }
    query = {name: value for name, value in query.items() if not in_address.get(name)}
    secret = query.pop("password", unquote(password))
    # libpq would take the first host that answers, but only the primary has the snapshot.
    query["target_session_attrs"] = "read-write"
    # libpq needs the `//` even without a host, and does not decode `+` as a space.
    address = f"{parts.scheme}://{user}{at}{hosts}{parts.path}?{urlencode(query, quote_via=quote)}"
    return f"--dbname={address}", {"PGPASSWORD": secret} if secret else {}


def _run(target: Target, options: Sequence[str], tick: Callable[[], None]) -> None:
    database, password = connection_options(target)
    reasons = []
    for program in _programs("pg_dump", external=isinstance(target, str)):
        with tempfile.TemporaryFile() as errors:
            process = subprocess.Popen(
                [program, "--no-password", database, *options],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=errors,
                env={**_settings(), **SERVER_ENV, **password},
                umask=0o077,
            )
            try:
                while _still_runs(process):
                    tick()
            finally:
                process.kill()
                process.wait()
            if process.returncode == 0:
                return
            errors.seek(0)
            reasons.append(_first_error(errors.read().decode("utf-8", "replace")))
    advice = ". Put a pg_dump that matches the server's version on PATH"
    raise DumpFailed(f"pg_dump: {_joined(reasons)}{advice if isinstance(target, str) else ''}")


def _joined(reasons: Sequence[str]) -> str:
    return "; on PATH: ".join(dict.fromkeys(reasons)) or "not found"


def _settings() -> dict[str, str]:
    """Variables of libpq, such as PGSSLROOTCERT and PGPASSFILE, and where it finds its files."""
    given = {
        name: value for name, value in os.environ.items() if name.startswith("PG") or name == "HOME"
    }
    return {"PGCONNECT_TIMEOUT": str(CONNECT_S), **given}


def _programs(tool: str, *, external: bool) -> list[str]:
    found = []
    try:
        found.append(str(find_programs() / tool))
    except StartRefused:
        if not external:
            raise
    if external and (installed := shutil.which(tool)) is not None:
        found.append(installed)
    return found


def _still_runs(process: subprocess.Popen[bytes]) -> bool:
    try:
        process.wait(TICK_S)
    except subprocess.TimeoutExpired:
        return True
    return False


def _quoted(value: str) -> str:
    escaped = value.replace("\\", "\\\\").replace("'", "\\'")
    return f"'{escaped}'"


def _first_error(text: str) -> str:
    for line in text.splitlines():
        _, found, reason = line.partition("error: ")
        if found:
            return reason.strip()
    return text.strip().partition("\n")[0] or "it gave no reason"
