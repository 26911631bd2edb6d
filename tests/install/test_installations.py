"""The documented installations, word for word, from a clone of HEAD into new environments.

These tests need the package index, and run only when they are named.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import ROOT, await_exit, free_port
from tests.support.chat_server import ChatServer, chat

__all__ = ["chat"]

NEW_ENVIRONMENT = "python3 -m venv venv\n. venv/bin/activate\n"


def blocks(page: Path, heading: str) -> list[str]:
    """The code blocks from a heading on."""
    text = page.read_text("utf-8").split(f"# {heading}\n")[1]
    return re.findall(r"^```\w+\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def newcomer() -> dict[str, str]:
    """An environment that leads neither to this checkout nor to anything compiled earlier."""
    own = ("PYTHON", "MNEMESH_", "VIRTUAL_ENV", "OPENAI_")
    kept = {name: value for name, value in os.environ.items() if not name.startswith(own)}
    return kept | {"PATH": f"{sys.base_prefix}/bin:/usr/bin:/bin", "PIP_NO_CACHE_DIR": "1"}


def shell(script: str, folder: Path) -> str:
    done = subprocess.run(
        ["bash", "-ec", script],
        cwd=folder,
        env=newcomer(),
        capture_output=True,
        text=True,
        timeout=1800,
    )
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-4000:]
    return done.stdout


def assert_chat_remembers(clone: Path, venv: Path, folder: Path) -> None:
    program = blocks(clone / "README.md", "A chat that remembers")[0]
    (folder / "chat.py").write_text(program, "utf-8")
    printed = shell(f". {venv}/bin/activate\npython chat.py", folder)
    promised = re.findall(r"# → (.*)", program)
    assert promised
    assert set(promised) <= set(printed.splitlines())


@pytest.fixture(scope="module")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("clone")
    subprocess.run(["git", "clone", "--quiet", ROOT, folder], check=True)
    return folder


@pytest.fixture(scope="module")
def venv(clone: Path) -> Path:
    """The environment that the README's lines create."""
    shell(blocks(clone / "README.md", "Install")[0], clone)
    assert not list((clone / "storage").rglob("*.so"))
    return clone / "venv"


@pytest.mark.parametrize("place", ["inside", "outside"])
def test_the_readme_chat_runs(clone: Path, venv: Path, tmp_path: Path, place: str) -> None:
    assert_chat_remembers(clone, venv, clone if place == "inside" else tmp_path)


@pytest.mark.parametrize("place", ["inside", "outside"])
def test_the_readme_web_chat_runs(
    clone: Path, venv: Path, tmp_path: Path, chat: ChatServer, place: str
) -> None:
    readme = (clone / "README.md").read_text("utf-8")
    in_clone, of_copy = re.findall(r"`(python -m \S*web_chat) URL MODEL`", readme)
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
    assert "I can't eat gluten." in chat.requests[-1]["messages"][0]["content"]
    assert erased["state"] == "closed"
    assert "Traceback" not in log
    assert await_exit(folder) == []


def test_the_package_installs_from_a_git_url(clone: Path, tmp_path: Path) -> None:
    shell(f"{NEW_ENVIRONMENT}pip install git+{clone.as_uri()}", tmp_path)
    assert_chat_remembers(clone, tmp_path / "venv", tmp_path)


def test_wheels_install_without_a_compiler(clone: Path, tmp_path: Path) -> None:
    build, install, *_ = blocks(clone / "docs/running.md", "Installing without a compiler")
    shell(f"python3 -m venv builder\n. builder/bin/activate\n{build}", clone)
    shutil.move(clone / "wheels", tmp_path)
    shell(f"export CC=false CXX=false\n{install}", tmp_path)
    assert_chat_remembers(clone, tmp_path / "venv", tmp_path)
