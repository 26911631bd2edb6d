"""The web page of the node: the files of `node/web`, below /ui/.

They are static and contain no data. The page calls the API with its user's credential, like any
other client.
"""

from __future__ import annotations

import hashlib
from functools import cache
from importlib import resources
from importlib.resources.abc import Traversable
from typing import Final

import msgspec
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

PREFIX: Final = "/ui/"
START: Final = "index.html"
POLICY: Final = "; ".join(
    (
        "default-src 'none'",
        *(f"{kind}-src 'self'" for kind in ("script", "style", "connect", "worker")),
        "img-src 'self' data:",
        "frame-ancestors 'none'",
        "base-uri 'none'",
        "form-action 'none'",
    )
)
"""Content Security Policy: no inline code, no other origins, no framing."""
MEDIA: Final = {
    "html": "text/html; charset=utf-8",
    "js": "text/javascript; charset=utf-8",
    "css": "text/css; charset=utf-8",
    "svg": "image/svg+xml",
}
"""Media types by suffix; other files, such as licences, are not served."""


class PageFile(msgspec.Struct, frozen=True):
    """A file of the page."""

    body: bytes
    media: str
    etag: str


@cache
def page_files() -> dict[str, PageFile]:
    """All files of the page by their path below /ui/."""
    found: dict[str, PageFile] = {}
    folders: list[tuple[str, Traversable]] = [("", resources.files("node") / "web")]
    for prefix, folder in folders:
        for entry in folder.iterdir():
            suffix = entry.name.rpartition(".")[2]
            if entry.is_dir():
                folders.append((f"{prefix}{entry.name}/", entry))
            elif suffix in MEDIA:
                body = entry.read_bytes()
                digest = hashlib.sha256(body).hexdigest()
                found[prefix + entry.name] = PageFile(body, MEDIA[suffix], f'"{digest[:32]}"')
    return found


async def serve_page(request: Request) -> Response:
    """Serve a file of the page; 304 if the ETag matches, 404 for an unknown name."""
    if request.url.path + "/" == PREFIX:
        return RedirectResponse(PREFIX, 307)
    file = page_files().get(request.path_params["name"] or START)
    if file is None:
        return Response("not found", 404, media_type="text/plain")
    headers = {
        "Cache-Control": "no-cache",
        "Content-Security-Policy": POLICY,
        "ETag": file.etag,
        "Referrer-Policy": "no-referrer",
    }
    if file.etag in request.headers.get("if-none-match", ""):
        return Response(status_code=304, headers=headers)
    return Response(file.body, media_type=file.media, headers=headers)
