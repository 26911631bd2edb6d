"""mnemesh-client, from a clone of HEAD into new environments without a compiler.

These tests need the package index, and run only when they are named.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from mnemesh.versions import VERSION
from ops.mesh.nodes import create_nodes, free_port
from tests.support.installing import (
    NEW_ENVIRONMENT,
    UV,
    blocks,
    clone_into,
    new_environment_of,
    run,
    shell,
)

NOTE = "Deploys run on Friday"
ANSWERS = {
    **dict.fromkeys(["blocking", "watch", "asyncio", "openai", "trio"], NOTE),
    "vector": "The vector is my own",
    "api": True,
    "sessions": True,
    "erasure": "closed",
}
INSTALLERS = {"pip": "pip", "uv": f"{UV} pip"}
MAX_PACKAGES = 12
"""The client, its four dependencies, and theirs."""
ACTIVATE = ". venv/bin/activate\n"


@pytest.fixture(scope="module")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return clone_into(tmp_path_factory.mktemp("clone"))


@pytest.fixture(scope="module")
def sources(clone: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """Each form in which an installer can be given the client."""
    folder = tmp_path_factory.mktemp("built")
    shell(f"{UV} build --sdist --wheel --out-dir . {clone}/ops/client", folder)
    return {
        "wheel": f"{folder}/mnemesh_client-{VERSION}-py3-none-any.whl",
        "sdist": f"{folder}/mnemesh_client-{VERSION}.tar.gz",
        "path": f"{clone}/ops/client",
        "git": f"git+{clone.as_uri()}#subdirectory=ops/client",
    }


@pytest.fixture(scope="module")
def access(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The TLS address, fingerprint and token of a running node."""
    (node,) = create_nodes(tmp_path_factory.mktemp("node"), "a", ceiling=10_000)
    address = f"127.0.0.1:{free_port()}"
    node.write_config({"agent_port": {"listen": address}})
    try:
        node.start()
        yield f"tls:{address} {node.api.get('/api/node')['fingerprint']} {node.token}"
    finally:
        node.stop()


def install(command: str, folder: Path) -> None:
    shell(f"{NEW_ENVIRONMENT}export CC=false CXX=false\n{command}", folder)


def answers_in(folder: Path, arguments: str) -> dict[str, object]:
    shutil.copy(Path(__file__).with_name("remote_application.py"), folder)
    return json.loads(shell(f"{ACTIVATE}python remote_application.py {arguments}", folder))


@pytest.mark.parametrize("source", ["wheel", "sdist", "path", "git"])
@pytest.mark.parametrize("installer", INSTALLERS)
def test_the_client_works_over_tls(
    sources: dict[str, str], access: str, tmp_path: Path, installer: str, source: str
) -> None:
    install(f"{INSTALLERS[installer]} install '{sources[source]}'", tmp_path)
    listed = json.loads(shell(f"{ACTIVATE}pip list --format=json", tmp_path))
    installed = {each["name"].replace("_", "-"): each["version"] for each in listed}
    assert installed["mnemesh-client"] == VERSION
    assert "mnemesh" not in installed
    assert len(installed.keys() - {"pip", "setuptools"}) <= MAX_PACKAGES
    assert answers_in(tmp_path, access) == ANSWERS


def test_the_client_and_its_extras_work_at_their_lower_bounds(
    clone: Path, access: str, tmp_path: Path
) -> None:
    project = clone / "ops/client"
    extras = "--extra langchain --extra langgraph"  # the other frameworks need newer packages
    lowest = f"--resolution lowest-direct {extras} -r {project}/pyproject.toml"
    shell(f"{new_environment_of('3.11')}{UV} pip install {lowest} {project}", tmp_path)
    assert "numpy==1.26.0" in shell(f"{ACTIVATE}pip freeze", tmp_path).split()
    with_extras = ANSWERS | {"langchain": NOTE, "langgraph": NOTE}
    assert answers_in(tmp_path, f"{access} --extras") == with_extras


def test_the_documented_installation_explains_what_needs_the_server(
    clone: Path, tmp_path: Path
) -> None:
    command = blocks(clone / "docs/guides/developers/install.md", "Only the client")[0]
    install(command.replace("/path/to/clone", str(clone)), tmp_path)
    opening = "import mnemesh; mnemesh.open('memory')"
    for folder in (tmp_path, clone):
        for arguments in (f'-c "{opening}"', "-m mnemesh init --path memory"):
            done = run(f"{tmp_path}/venv/bin/python {arguments}", folder)
            assert done.returncode == 1
            assert "needs the full package" in done.stderr.splitlines()[-1]
            assert not (folder / "memory").exists()
