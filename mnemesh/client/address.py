"""Address of a node: its workspace (data folder), its unix socket, or a host over TLS."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shlex
import ssl
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, TypeAlias

import anyio
import anyio.abc
from anyio.streams.tls import TLSAttribute, TLSStream

from mnemesh.client.exceptions import InvalidArgument, Refused

SOCKET: Final = "agent.sock"
LOCATION_FILE: Final = Path(".config", "mnemesh", "location.json")
MAX_LOCATION_BYTES: Final = 1 << 16
MAX_PATH_BYTES: Final = 103
"""Longest path in the address of a unix socket on macOS; Linux allows 107."""


@dataclass(frozen=True, slots=True)
class NodeAddress:
    """Address of the agent port (a node's binary API): a unix socket, or a TLS host and port."""

    path: str | None = None  # of the unix socket; None: TLS
    host: str = ""
    port: int = 0
    fingerprint: str | None = None  # for TLS: the certificate's SHA-256 in hex, or several

    def __str__(self) -> str:
        return f"unix:{self.path}" if self.path is not None else f"tls:{self.host}:{self.port}"

    async def connect(self) -> anyio.abc.ByteStream:
        """Open a stream. Raises OSError, and Refused for a certificate with another fingerprint."""
        if self.path is not None:
            with short_socket_path(self.path) as path:
                return await anyio.connect_unix(path)
        tcp = await anyio.connect_tcp(self.host, self.port)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        try:
            stream = await TLSStream.wrap(
                tcp, server_side=False, ssl_context=context, standard_compatible=False
            )
            certificate = stream.extra_attributes[TLSAttribute.peer_certificate_binary]() or b""
            received = hashlib.sha256(certificate).hexdigest()
            accepted = (self.fingerprint or "").lower().replace(":", "").split(",")
            if received not in map(str.strip, accepted):
                raise Refused(
                    "certificate", "the node's certificate does not match the fingerprint"
                )
        except BaseException:
            await anyio.aclose_forcefully(tcp)
            raise
        return stream


Addresses: TypeAlias = str | Path | NodeAddress | Sequence[str | Path | NodeAddress]
"""One address, or those of several processes of the same node."""


@contextmanager
def short_socket_path(path: str) -> Iterator[str]:
    """A name for a unix socket that fits a socket address, to bind or connect within the block.

    A long path is reached through a temporary link to its folder, so the socket stays in the
    workspace, under the workspace's permissions.
    """
    if len(os.fsencode(path)) <= MAX_PATH_BYTES:
        yield path
        return
    socket = Path(path).absolute()
    room = MAX_PATH_BYTES - len(os.fsencode(f"/mnemesh-12345678/d/{socket.name}"))
    root = None if len(os.fsencode(tempfile.gettempdir())) <= room else "/tmp"  # noqa: S108
    with tempfile.TemporaryDirectory(prefix="mnemesh-", dir=root) as private:
        link = Path(private, "d")
        link.symlink_to(socket.parent)
        yield str(link / socket.name)


def resolve_addresses(given: Addresses | None, fingerprint: str | None) -> list[NodeAddress]:
    """Parse the `address` argument of `open_client`. Raises InvalidArgument."""
    if isinstance(given, str) and given.startswith(("tls:", "unix:")):
        # A path may contain commas.
        given = re.split(r"\s*,\s*(?=tls:|unix:)", given)
    if isinstance(given, str) or not isinstance(given, Sequence):
        return [resolve_address(given, fingerprint)]
    if not given or not all(isinstance(each, str | Path | NodeAddress) and each for each in given):
        raise InvalidArgument("address: expected one or more folders, unix:PATH or tls:HOST:PORT")
    return [resolve_address(each, fingerprint) for each in given]


def resolve_address(
    address: str | Path | NodeAddress | None, fingerprint: str | None
) -> NodeAddress:
    """Parse one address. Raises InvalidArgument."""
    if isinstance(address, NodeAddress):
        return address
    text = str(address) if address is not None else ""
    if text.startswith("tls:"):
        return _remote(text.removeprefix("tls:"), fingerprint)
    if text.startswith(("http:", "https:")):
        raise InvalidArgument(
            "address: this client does not use HTTP; pass a workspace folder, unix:PATH or "
            "tls:HOST:PORT"
        )
    if text.startswith("unix:"):
        path = Path(text.removeprefix("unix:")).expanduser()
    elif Path(text).name == SOCKET:
        path = Path(text).expanduser()
    else:
        folder = workspace_folder(Path(text) if text else None, os.environ, Path.home())
        if not folder.is_dir():
            raise InvalidArgument(f"no workspace at {folder}; create one with `mnemesh init`")
        if fault := ownership_fault(folder, folder.stat()):
            raise InvalidArgument(fault)
        path = folder / ".daemon" / SOCKET
    return NodeAddress(path=str(path))


def _remote(text: str, fingerprint: str | None) -> NodeAddress:
    if "," in text:
        raise InvalidArgument("address: expected tls:HOST:PORT,tls:HOST:PORT for several")
    host, colon, port = text.rpartition(":")
    if not colon or not host or not port.isascii() or not port.isdigit():
        raise InvalidArgument("address: expected tls:HOST:PORT")
    if not 0 < int(port) < 1 << 16:
        raise InvalidArgument("address: the port must be between 1 and 65535")
    if not fingerprint:
        raise InvalidArgument("fingerprint is required with tls; `mnemesh node show` prints it")
    return NodeAddress(host=host.strip("[]"), port=int(port), fingerprint=fingerprint)


def workspace_folder(path: Path | None, environ: Mapping[str, str], home: Path) -> Path:
    """The workspace folder: `--path`, MNEMESH_WORKSPACE, the location file, `~/.mnemesh`.

    The location file is `~/.config/mnemesh/location.json` with `{"workspace": "<path>"}`. The
    folder need not exist. Raises InvalidArgument naming the source of an unusable path.
    """
    if path is not None:
        return _absolute(str(path), "--path", home)
    if named := environ.get("MNEMESH_WORKSPACE", ""):
        return _absolute(named, "MNEMESH_WORKSPACE", home)
    location = home / LOCATION_FILE
    if location.exists():
        return _absolute(_read_location(location), str(location), home)
    return home / ".mnemesh"


def ownership_fault(path: Path, found: os.stat_result) -> str | None:
    """Why a path is untrusted, with the command that fixes it; None if it is trusted.

    A path is trusted if only this user and root can modify it.
    """
    place = shlex.quote(str(path))
    if found.st_uid not in (os.geteuid(), 0):
        return f"{path} belongs to another user; if it is yours, run `chown -R $(id -u) {place}`"
    if found.st_mode & 0o022:
        return f"{path} is writable by other users; run `chmod go-w {place}`"
    return None


def _absolute(text: str, source: str, home: Path) -> Path:
    if "\0" in text or not text.strip():
        raise InvalidArgument(f"{source}: not a valid path")
    if text == "~" or text.startswith("~/"):
        text = str(home) + text[1:]
    path = Path(text)
    return path if path.is_absolute() else Path.cwd() / path


def _read_location(file: Path) -> str:
    try:
        with file.open("rb") as opened:
            value = json.loads(opened.read(MAX_LOCATION_BYTES))["workspace"]
    except (OSError, ValueError, KeyError, TypeError, RecursionError) as error:
        raise InvalidArgument(f'{file}: expected {{"workspace": "<path>"}}') from error
    if not isinstance(value, str):
        raise InvalidArgument(f"{file}: workspace must be a string")
    return value
