"""The documented installations, word for word, from a clone of HEAD into new environments.

These tests need the package index, and run only when they are named.
"""

from __future__ import annotations

import re
import shutil
import signal
import subprocess
from pathlib import Path

import httpx
import pytest

from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import await_exit, free_port
from tests.support.chat_server import ChatServer, chat
from tests.support.installing import (
    NEW_ENVIRONMENT,
    UV,
    blocks,
    clone_into,
    new_environment_of,
    newcomer,
    shell,
)

__all__ = ["chat"]

CHAT_GUIDE = "docs/guides/developers/chat.md"


def assert_examples_run(clone: Path, venv: Path, folder: Path) -> None:
    for page, heading in (("README.md", "A team of agents"), (CHAT_GUIDE, "Give a chat a memory")):
        program = blocks(clone / page, heading)[0]
        (folder / "example.py").write_text(program, "utf-8")
        printed = shell(f". {venv}/bin/activate\npython example.py", folder)
        promised = re.findall(r"# → (.*)", program)
        assert promised
        assert [each for each in promised if each not in printed] == [], printed


@pytest.fixture(scope="module")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return clone_into(tmp_path_factory.mktemp("clone"))


@pytest.fixture(scope="module")
def venv(clone: Path) -> Path:
    """The environment that the README's lines create."""
    shell(blocks(clone / "README.md", "Install")[0], clone)
    assert not list((clone / "storage").rglob("*.so"))
    return clone / "venv"


def test_the_readme_installs_every_dependency(venv: Path) -> None:
    assert "No broken requirements" in shell("bin/pip check", venv)


@pytest.mark.parametrize("place", ["inside", "outside"])
def test_the_readme_team_and_chat_run(clone: Path, venv: Path, tmp_path: Path, place: str) -> None:
    assert_examples_run(clone, venv, clone if place == "inside" else tmp_path)


@pytest.mark.parametrize("place", ["inside", "outside"])
def test_the_readme_web_chat_runs(
    clone: Path, venv: Path, tmp_path: Path, chat: ChatServer, place: str
) -> None:
    guide = (clone / CHAT_GUIDE).read_text("utf-8")
    in_clone, of_copy = re.findall(r"`(python -m \S*web_chat) URL MODEL`", guide)
    shutil.copytree(clone / "ops/examples/web_chat", tmp_path / "web_chat")
    command, folder = (in_clone, clone) if place == "inside" else (of_copy, tmp_path)
    port = free_port()
    script = f". {venv}/bin/activate\nexec {command} {chat.url} scripted --port {port}"
    chat.script += ["Noted.", "A sorbet."]
    with (
        subprocess.Popen(
            ["bash", "-ec", script], cwd=folder, env=newcomer(), stderr=subprocess.PIPE, text=True
        ) as server,
        httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=60, trust_env=False) as browser,
    ):

        def loads_page() -> bool:
            assert server.poll() is None, server.stderr.read()
            try:
                return browser.get("/").is_success
            except httpx.ConnectError:
                return False

        try:
            wait_until(loads_page, 180, "the page")
            browser.post("/chats/monday", content="I can't eat gluten.").raise_for_status()
            reply = browser.post("/chats/friday", content="Suggest a dessert").json()
            erased = browser.delete("/profile").json()
        finally:
            server.send_signal(signal.SIGINT)
            _, log = server.communicate(timeout=60)
    assert reply["content"] == "A sorbet."
    assert "I can't eat gluten." in chat.requests[-1]["messages"][-1]["content"]
    assert erased["confirmed"] is True
    assert "Traceback" not in log
    assert await_exit(folder) == []


def test_the_package_installs_from_a_git_url(clone: Path, tmp_path: Path) -> None:
    shell(f"{NEW_ENVIRONMENT}pip install git+{clone.as_uri()}", tmp_path)
    assert_examples_run(clone, tmp_path / "venv", tmp_path)


def test_wheels_install_without_a_compiler(clone: Path, tmp_path: Path) -> None:
    build, install, *_ = blocks(
        clone / "docs/guides/operators/offline-install.md", "Install without a compiler"
    )
    shell(f"python3 -m venv builder\n. builder/bin/activate\n{build}", clone)
    shutil.move(clone / "wheels", tmp_path)
    shell(f"export CC=false CXX=false\n{install}", tmp_path)
    assert_examples_run(clone, tmp_path / "venv", tmp_path)
    shell(f". venv/bin/activate\npip install {clone}/ops/client", tmp_path)  # both at once
    assert_examples_run(clone, tmp_path / "venv", tmp_path)


@pytest.fixture(scope="module")
def beside_crewai(clone: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of an application whose environment got CrewAI first, and then mnemesh."""
    folder = tmp_path_factory.mktemp("application")
    environment = new_environment_of("3.13")  # CrewAI's newest
    shell(f"{environment}{UV} pip install crewai 'mcp<2'\npip freeze > before.txt", folder)
    command = blocks(clone / "docs/guides/developers/install.md", "In an existing environment")[0]
    shell(f". venv/bin/activate\n{command.replace('/path/to/clone', str(clone))}", folder)
    return folder


def test_an_existing_environment_keeps_its_packages(clone: Path, beside_crewai: Path) -> None:
    after = shell("venv/bin/pip check >&2\nvenv/bin/pip freeze", beside_crewai)
    assert set((beside_crewai / "before.txt").read_text().splitlines()) <= set(after.splitlines())
    assert_examples_run(clone, beside_crewai / "venv", beside_crewai)


HOST = """
import anyio, sys
from mcp import ClientSession, StdioServerParameters
from mcp.client.stdio import stdio_client
from mcp.client.streamable_http import streamablehttp_client
from mcp.shared.exceptions import McpError

async def main(url, token):
    headers = {"Authorization": f"Bearer {token}"}
    async with streamablehttp_client(f"{url}/mcp", headers) as (read, write, _):
        async with ClientSession(read, write) as session:
            try:
                await session.initialize()
            except McpError as error:
                print("http:", error)
    server = StdioServerParameters(command="venv/bin/mnemesh", args=["mcp", "--path", "node"])
    async with stdio_client(server) as streams, ClientSession(*streams) as session:
        await session.initialize()
        answer = await session.call_tool("recall", {"query": "when do we deploy?"})
        print("stdio:", answer.content[0].text)

anyio.run(main, *sys.argv[1:])
"""


def test_with_mcp_1_the_tools_work_over_stdio_and_http_says_what_to_do(beside_crewai: Path) -> None:
    def mnemesh(arguments: str) -> str:
        return shell(f"venv/bin/mnemesh {arguments} --path node", beside_crewai)

    (beside_crewai / "host.py").write_text(HOST, "utf-8")
    assert "mcp" in shell("venv/bin/mnemesh --help", beside_crewai)
    mnemesh("init")
    mnemesh("up --detach --port 0")
    try:
        mnemesh("remember 'Deploys run on Friday'")
        assert "healthy" in mnemesh("status")
        access = "$(cat node/.daemon/http) $(cat node/.daemon/credential)"
        printed = shell(f"venv/bin/python host.py {access}", beside_crewai)
    finally:
        mnemesh("down")
    assert "http: the MCP server needs mcp" in printed
    assert "stdio: 1. Deploys run on Friday" in printed
