"""HTTP clients for servers with an OpenAI interface: embedding servers and language models.

Redirects are not followed, and proxies or credentials from the environment are not used. `section`
is the part of the configuration that errors name.
"""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from contextlib import aclosing
from pathlib import Path

import httpx
import trio

from storage.errors import MAX_CAUSES, StartRefused


def endpoint(section: str, base_url: str, route: str) -> httpx.URL:
    """The URL of a route; `base_url` may end with it and have a query. Raises StartRefused."""
    url = _http_url(base_url, f"{section}.base_url")
    if url.userinfo:
        raise StartRefused(f"{section}.base_url must not carry credentials; use api_key_env")
    path, mark, query = url.raw_path.partition(b"?")
    end = f"/{route}".encode()
    return url.copy_with(raw_path=path.rstrip(b"/").removesuffix(end) + end + mark + query)


async def new_client(
    section: str,
    url: httpx.URL,
    api_key_env: str | None,
    environ: Mapping[str, str],
    timeout_ms: int,
    ca_file: Path | None,
    proxy: str | None,
    transport: httpx.AsyncBaseTransport | None = None,
) -> httpx.AsyncClient:
    """A client, not yet connected. Raises StartRefused for an unusable key, file or proxy."""
    headers = {}
    if api_key_env is not None:
        key = environ.get(api_key_env, "").strip()
        if not key or not key.isascii() or not key.isprintable():
            raise StartRefused(f"{section}.api_key_env: {api_key_env} holds no usable key")
        headers["authorization"] = f"Bearer {key}"
        if "api-version" in url.params:  # Azure OpenAI reads its keys from another header
            headers["api-key"] = key
    if url.scheme == "http" and proxy is None and ca_file is None:
        trusted = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # loading the authorities takes 0.2 s
    else:
        trusted = await trio.to_thread.run_sync(_trusted, section, ca_file)
    return httpx.AsyncClient(
        headers=headers,
        timeout=timeout_ms / 1000,
        follow_redirects=False,
        trust_env=False,
        verify=trusted,
        proxy=None if proxy is None else _proxy(section, proxy, trusted),
        transport=transport,
    )


async def read_body(response: httpx.Response, limit: int) -> bytes:
    """The body, or its beginning once that is longer than `limit`."""
    body = bytearray()
    async with aclosing(response.aiter_bytes()) as chunks:  # type: ignore[type-var]  # a generator
        async for chunk in chunks:
            body += chunk
            if len(body) > limit:
                break
    return bytes(body)


def certificate_problem(error: BaseException) -> str | None:
    """Why the server's certificate was refused, if that caused the error."""
    cause: BaseException | None = error
    for _ in range(MAX_CAUSES):
        if isinstance(cause, ssl.SSLCertVerificationError):
            return cause.verify_message
        cause = cause and (cause.__cause__ or cause.__context__)
    return None


def _proxy(section: str, text: str, trusted: ssl.SSLContext) -> httpx.Proxy:
    url = _http_url(text, f"{section}.proxy")
    return httpx.Proxy(url, ssl_context=trusted if url.scheme == "https" else None)


def _http_url(text: str, key: str) -> httpx.URL:
    """Errors do not repeat the URL, which may contain a password."""
    try:
        url = httpx.URL(text)
    except httpx.InvalidURL:
        raise StartRefused(f"{key} is not a valid URL") from None
    if url.scheme not in ("http", "https") or not url.host:
        raise StartRefused(f"{key} must start with http:// or https://")
    return url


def _trusted(section: str, ca_file: Path | None) -> ssl.SSLContext:
    """Trusts the public certificate authorities, those of this machine, and those in `ca_file`."""
    context = httpx.create_ssl_context(trust_env=False)
    context.load_default_certs()
    if ca_file is not None:
        try:
            context.load_verify_locations(ca_file)
        except ssl.SSLError as error:
            raise StartRefused(f"{section}.ca_file: {ca_file} has no PEM certificate") from error
        except OSError as error:
            raise StartRefused(f"{section}.ca_file: {ca_file}: {error.strerror}") from error
    return context
