"""The files of the web page, and how a node serves them."""

from __future__ import annotations

import hashlib
import json
import re
from pathlib import Path
from typing import Final

import pytest

from node.http.browser_page import PREFIX, page_files
from tests.support.services import Edge, edge

__all__ = ["edge"]

VENDOR: Final = Path(__file__).parents[3] / "node" / "web" / "vendor"
FRAMES: Final = re.compile(rb"https?://(?!www\.w3\.org/|github\.com/)[\w.]+")


def test_vendored_files_are_those_of_the_manifest() -> None:
    packages = json.loads((VENDOR / "vendor.json").read_text("utf-8"))
    files = {file["to"]: file["sha256"] for package in packages for file in package["files"]}
    found = {file.name: hashlib.sha256(file.read_bytes()).hexdigest() for file in VENDOR.glob("*")}
    licences = {f"{package['name']}.LICENSE" for package in packages}
    assert {name: found[name] for name in files} == files
    assert found.keys() - files.keys() == licences | {"vendor.json"}


def test_the_page_names_no_other_origin() -> None:
    own = {name: file for name, file in page_files().items() if not name.startswith("vendor/")}
    assert {name for name, file in own.items() if FRAMES.search(file.body)} == set()


async def test_the_page_may_run_its_own_files_alone(edge: Edge) -> None:
    answer = await edge.get(PREFIX, local=False)
    assert answer.status_code == 200
    policy = answer.headers["content-security-policy"].split("; ")
    assert {"default-src 'none'", "script-src 'self'", "frame-ancestors 'none'"} <= {*policy}
    again = await edge.get(PREFIX, headers={"If-None-Match": answer.headers["etag"]})
    assert (again.status_code, again.content) == (304, b"")


@pytest.mark.parametrize("name", ["missing.js", "vendor/sigma.LICENSE", "../http/routes.py"])
async def test_other_files_are_not_served(edge: Edge, name: str) -> None:
    assert (await edge.get(f"{PREFIX}{name}")).status_code == 404


async def test_browsers_find_the_page_by_the_address_of_the_node(edge: Edge) -> None:
    answer = await edge.get("/", headers={"Accept": "text/html,*/*"})
    assert (answer.status_code, answer.headers["location"]) == (302, PREFIX)
    assert (await edge.get("/")).json()["page"] == PREFIX


async def test_links_of_other_sites_lead_to_the_page_and_to_nothing_else(edge: Edge) -> None:
    link = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate"}
    found = [await edge.get(path, headers=link) for path in (PREFIX, "/api/status", "/")]
    assert [answer.status_code for answer in found] == [200, 403, 403]
