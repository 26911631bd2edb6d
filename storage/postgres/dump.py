"""Dumps and restores a database with pg_dump and pg_restore.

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
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

from storage.errors import MnemeshError, StartRefused
from storage.postgres.connector import Target
from storage.postgres.data_folder import SERVER_ENV
from storage.postgres.install import find_programs

TICK_S: Final = 0.5
OWN_OBJECTS: Final = ("--no-owner", "--no-privileges", "--no-comments")
"""The restoring role owns all objects, and need not own the pgvector extension."""
_NOT_PORTABLE: Final = re.compile(r"^(\\(un)?restrict \w+|SET transaction_timeout = 0;)$", re.M)
"""Commands of psql, and a setting that servers before version 17 refuse."""


class DumpFailed(MnemeshError):
    """PostgreSQL's tools cannot dump or restore this database."""

    code = "dump_failed"


def dump(target: Target, snapshot: str, file: Path, tick: Callable[[], None]) -> None:
    """Write the database as of an exported snapshot to `file`. Blocking; raises DumpFailed.

    `tick` is called twice a second.
    """
    options = (*OWN_OBJECTS, "--format=custom", f"--snapshot={snapshot}", f"--file={file}")
    _run("pg_dump", target, options, tick)


def schema(target: Target, snapshot: str, section: str, tick: Callable[[], None]) -> str:
    """The statements that come before (`pre-data`) or after (`post-data`) the rows. As `dump`."""
    with tempfile.NamedTemporaryFile("r", encoding="utf-8", newline="") as file:
        what = (f"--section={section}", "--encoding=UTF8", f"--snapshot={snapshot}")
        _run("pg_dump", target, (*OWN_OBJECTS, *what, f"--file={file.name}"), tick)
        return _NOT_PORTABLE.sub("", file.read())


def restore(target: Target, file: Path, tick: Callable[[], None]) -> None:
    """Restore a dump into an empty database, atomically. Blocks, ticks and raises as `dump`."""
    _run("pg_restore", target, (*OWN_OBJECTS, "--single-transaction", str(file)), tick)


def connection_options(target: Target) -> tuple[str, dict[str, str]]:
    """The option `--dbname` of the tools for a database, and variables with its password."""
    if not isinstance(target, str):
        names = {"host": "host", "port": "port", "user": "user", "database": "dbname"}
        fields = [(names[key], str(value)) for key, value in target.items() if key in names]
        return f"--dbname={' '.join(f'{key}={_quoted(value)}' for key, value in fields)}", {}
    parts = urlsplit(target)
    login, at, hosts = parts.netloc.rpartition("@")
    user, _, password = login.partition(":")
    query = dict(parse_qsl(parts.query))
    secret = query.pop("password", "") or unquote(password)
    # libpq needs the `//` even without a host, and does not decode `+` as a space.
    address = f"{parts.scheme}://{user}{at}{hosts}{parts.path}"
    if query:
        address += f"?{urlencode(query, quote_via=quote)}"
    return f"--dbname={address}", {"PGPASSWORD": secret} if secret else {}


def _run(tool: str, target: Target, options: Sequence[str], tick: Callable[[], None]) -> None:
    database, password = connection_options(target)
    reasons = []
    for program in _programs(tool, external=isinstance(target, str)):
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
    raise DumpFailed(
        f"{tool}: {'; on PATH: '.join(dict.fromkeys(reasons)) or 'not found'}"
        + (
            f". Put a {tool} that matches the server's version on PATH"
            if isinstance(target, str)
            else ""
        )
    )


def _settings() -> dict[str, str]:
    """Variables of libpq, such as PGSSLROOTCERT and PGPASSFILE, and where it finds its files."""
    return {
        name: value for name, value in os.environ.items() if name.startswith("PG") or name == "HOME"
    }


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
