"""The pytest plugin, in runs of pytest as a builder starts them."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from mnemesh.lease import PROGRAM

pytestmark = pytest.mark.e2e

GUIDE = Path(__file__).parents[3] / "docs/guides/developers/testing.md"

LEAVES_TRACES = """
import os
import pytest

@pytest.mark.parametrize("attempt", [1, 2])
def test_nothing_is_left(mnemesh_client, mnemesh_workspace, attempt, monkeypatch):
    monkeypatch.undo()
    assert os.environ["MNEMESH_WORKSPACE"] == str(mnemesh_workspace)
    api = mnemesh_client.api
    settings = mnemesh_workspace / "agent.yaml"
    assert [each.name for each in api.list_agents().agents] == ["default"]
    assert api.list_projects().projects == []
    assert api.list_holds().holds == []
    assert api.list_erasures().erasures == []
    assert "content_suppression" not in settings.read_text()
    mnemesh_client.remember("The shop opens at nine")
    assert len(mnemesh_client.list().memories) == 1

    settings.write_text(settings.read_text() + "erasure: {content_suppression: 90d}")
    api.reload()
    shop = mnemesh_client.project("shop")
    with mnemesh.conversation(user_id="ann"):
        shop.agent("support").for_user("ann").remember("Ann lives at 9 Kiln Row")
    assert shop.erase_user("ann").complete
    api.hold_user(user_id="ann", ground="law", all_agents=True)
"""
ENDS_THE_NODE = """
import subprocess, sys

def test_stop(mnemesh_workspace):
    subprocess.run([sys.executable, "-m", "mnemesh", "down"], check=True)

def test_next(mnemesh_client):
    assert mnemesh_client.remember("The shop opens at nine")
"""
USES_NO_FIXTURE = """
import sys

def test_imports():
    loaded = {name for name in sys.modules if name.partition(".")[0] in ("mnemesh", "node")}
    assert loaded == {"mnemesh", "mnemesh.versions", "mnemesh.pytest_plugin"}
"""


def run_pytest(folder: Path, source: str, **variables: str) -> str:
    """The output of a run, which must leave no temporary workspace."""
    (folder / "test_program.py").write_text(source, encoding="utf-8")
    (folder / "storage.py").write_text("raise ImportError('of the program')", encoding="utf-8")
    with tempfile.TemporaryDirectory() as temporary:  # `folder` is too deep for a socket
        Path(temporary).chmod(0o755)
        done = subprocess.run(
            [sys.executable, "-m", "pytest", "-q", "--tb=short"],
            cwd=folder,
            env=os.environ | {"TMPDIR": temporary} | variables,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        assert list(Path(temporary).glob("mnemesh-*")) == []
    return done.stdout + done.stderr


def test_each_test_gets_an_empty_node_whatever_the_environment_names(tmp_path: Path) -> None:
    examples = re.findall(r"(?s)```python\n(.*?)```", GUIDE.read_text("utf-8"))
    real = tmp_path / "real"
    output = run_pytest(
        tmp_path,
        "\n".join([*examples, LEAVES_TRACES]),
        MNEMESH_WORKSPACE=str(real),
        MNEMESH_DSN=f"postgresql:///real?host={real}",
        MNEMESH_TOKEN="of production",
    )
    assert "4 passed" in output, output
    assert not real.exists()


def test_a_node_that_a_test_has_stopped_is_replaced(tmp_path: Path) -> None:
    output = run_pytest(tmp_path, ENDS_THE_NODE)
    assert "2 passed" in output, output


def test_a_run_without_the_fixtures_imports_no_client(tmp_path: Path) -> None:
    output = run_pytest(tmp_path, USES_NO_FIXTURE)
    assert "1 passed" in output, output


def test_a_workspace_with_data_is_never_emptied(tmp_path: Path) -> None:
    (tmp_path / "agent.yaml").write_text("version: 1", encoding="utf-8")
    command = [*PROGRAM, "up", "--path", str(tmp_path), "--background", "tests"]
    done = subprocess.run(command, input="", capture_output=True, text=True, timeout=60)
    assert "is not empty" in done.stderr
    assert [each.name for each in tmp_path.iterdir()] == ["agent.yaml"]
