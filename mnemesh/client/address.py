"""Address of a node: its workspace (data folder), its unix socket, or a host over TLS."""

from __future__ import annotations

import hashlib
import os
import re
import socket
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from mnemesh.client.exceptions import InvalidArgument, Refused
from mnemesh.client.folders import SOCKET as SOCKET
from mnemesh.client.folders import ownership_fault as ownership_fault
from mnemesh.client.folders import short_socket_path as short_socket_path
from mnemesh.client.folders import workspace_folder as workspace_folder

if TYPE_CHECKING:
    import anyio.abc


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
        import anyio
        from anyio.streams.tls import TLSAttribute, TLSStream

        if self.path is not None:
            with short_socket_path(self.path) as path:
                return await anyio.connect_unix(path)
        tcp = await anyio.connect_tcp(self.host, self.port)
        try:
            stream = await TLSStream.wrap(
                tcp, server_side=False, ssl_context=_tls(), standard_compatible=False
            )
            self._check(stream.extra_attributes[TLSAttribute.peer_certificate_binary]())
        except BaseException:
            await anyio.aclose_forcefully(tcp)
            raise
        return stream

    def connect_blocking(self, timeout_s: float) -> socket.socket:
        """`connect` for a thread without an event loop."""
        if self.path is not None:
            opened = socket.socket(socket.AF_UNIX)
        else:
            opened = socket.create_connection((self.host, self.port), timeout_s)
        try:
            if self.path is not None:
                opened.settimeout(timeout_s)
                with short_socket_path(self.path) as path:
                    opened.connect(path)
            else:
                opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                opened = secured = _tls().wrap_socket(opened)
                self._check(secured.getpeercert(binary_form=True))
        except BaseException:
            opened.close()
            raise
        return opened

    def _check(self, certificate: bytes | None) -> None:
        accepted = (self.fingerprint or "").lower().replace(":", "").split(",")
        if hashlib.sha256(certificate or b"").hexdigest() not in map(str.strip, accepted):
            raise Refused("certificate", "the node's certificate does not match the fingerprint")


def _tls() -> ssl.SSLContext:
    """It accepts any certificate, since the caller compares the fingerprint."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


Addresses: TypeAlias = str | Path | NodeAddress | Sequence[str | Path | NodeAddress]
"""One address, or those of several processes of the same node."""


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
