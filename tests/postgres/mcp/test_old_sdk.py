"""Beside mcp 1, `/mcp` says what to do. tests/install has the real package."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.mcp.catalog import HEADERS as FROM_COMMAND
from node.mcp.sdk_version import REQUIREMENT, sdk_fault
from tests.support.installing import project_of
from tests.support.mcp_calls import HEADERS
from tests.support.services import Edge, edge

__all__ = ["edge"]

REMEDY = f"pip install '{REQUIREMENT}'"


def install_sdk(version: str, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    metadata = folder / "site" / f"mcp-{version}.dist-info" / "METADATA"
    metadata.parent.mkdir(parents=True)
    metadata.write_text(f"Name: mcp\nVersion: {version}\n")
    monkeypatch.syspath_prepend(folder / "site")


@pytest.fixture
def mcp_1(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install_sdk("1.30.0", tmp_path, monkeypatch)


def test_the_remedy_names_what_the_extra_needs() -> None:
    assert project_of("mnemesh")["optional-dependencies"]["mcp"][0] == REQUIREMENT


@pytest.mark.parametrize(
    ("version", "is_enough"), [("1.30.0", False), ("2.2.9", False), ("2.3", True), ("2.10.0", True)]
)
def test_versions_are_compared_as_numbers(tmp_path, monkeypatch, version, is_enough) -> None:
    install_sdk(version, tmp_path, monkeypatch)
    assert (sdk_fault() is None) == is_enough


@pytest.mark.usefixtures("mcp_1")
@pytest.mark.parametrize(
    ("sent", "status", "answered_id"),
    [({"id": 0}, 200, 0), ({"id": "a"}, 200, "a"), ({}, 400, None), ({"id": []}, 400, None)],
)
async def test_the_route_answers_with_an_error_that_hosts_show(
    edge: Edge, sent, status, answered_id
) -> None:
    body = {"jsonrpc": "2.0", "method": "initialize", **sent}
    answer = await edge.post("/mcp", body, headers=HEADERS)
    assert (answer.status_code, answer.json()["id"]) == (status, answered_id)
    assert REMEDY in answer.json()["error"]["message"]


@pytest.mark.usefixtures("mcp_1")
async def test_the_command_can_call_tools(edge: Edge) -> None:
    params = {"name": "remember", "arguments": {"content": "Alice likes tea"}}
    body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
    answer = await edge.post("/mcp", body, headers=dict(FROM_COMMAND))
    assert answer.json()["result"]["structuredContent"]["id"]
