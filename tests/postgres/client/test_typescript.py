"""The TypeScript package is packed, installed outside the checkout, and used against a node."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from mnemesh.versions import VERSION
from tests.support.services import LOCAL, Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

ROOT = Path(__file__).parents[3]
PACKAGE = ROOT / "ops" / "typescript"
PAGE = ROOT / "docs" / "typescript.md"
TARBALL = f"mnemesh-{VERSION}.tgz"


async def run(folder: Path, *command: str | Path, **variables: str) -> str:
    inherited = {name: value for name, value in os.environ.items() if name[:8] != "MNEMESH_"}
    done = await trio.run_process(
        command,
        cwd=folder,
        env=inherited | {"npm_config_prefer_offline": "true"} | variables,
        capture_stdout=True,
        stderr=subprocess.STDOUT,
        check=False,
    )
    assert done.returncode == 0, done.stdout.decode()
    return done.stdout.decode()


@pytest.fixture
def npm(optional_program) -> str:
    return optional_program("npm")


async def test_the_installed_package_runs_the_manual_and_its_tests(
    served: Edge, tmp_path: Path, npm: str
) -> None:
    source, project = tmp_path / "clone" / "ops" / "typescript", tmp_path / "project"
    built = shutil.ignore_patterns("node_modules", "dist", "generated", "*.tgz", "LICENSE")
    shutil.copytree(PACKAGE, source, ignore=built)
    (source.parent / "clients").symlink_to(ROOT / "ops" / "clients")
    shutil.copy(ROOT / "LICENSE", tmp_path / "clone")
    await run(source, npm, "pack", PYTHON=sys.executable)

    shutil.copytree(Path(__file__).with_name("typescript"), project)
    (project / "package.json").write_text("{}")
    await run(project, npm, "install", "--offline", "--no-audit", source / TARBALL)
    assert [each.name for each in (project / "node_modules").glob("[!.]*")] == ["mnemesh"]
    text = PAGE.read_text("utf-8")
    examples = re.findall(r"^```ts\n(.*?)^```$", text, re.M | re.S)
    assert any("eraseUser" in example for example in examples)
    for number, example in enumerate(examples):
        (project / f"example{number}.mts").write_text(example)
    tools = source / "node_modules"
    options = {"strict": True, "module": "nodenext", "lib": ["es2022"], "skipLibCheck": True}
    options["typeRoots"] = [str(tools / "@types")]
    (project / "tsconfig.json").write_text(json.dumps({"compilerOptions": options}))
    await run(project, tools / ".bin" / "tsc")

    workspace = served.services.workspace
    workspace.credential.write_text(LOCAL)
    workspace.url_file.write_text(served.url)
    (workspace.daemon / "pid").write_text(str(os.getpid()))
    node = {"MNEMESH_WORKSPACE": str(workspace.root)}
    for number, example in enumerate(examples):
        shown = await run(project, "node", f"example{number}.mjs", **node)
        assert [each for each in re.findall(r"// → (.*)", example) if each not in shown] == [], (
            shown
        )
    await run(project, "node", "--test", "node.test.mjs", "retries.test.mjs", **node)
    assert (project / "node_modules" / "mnemesh" / "LICENSE").exists()


def test_the_package_has_this_version_and_names_no_registry() -> None:
    assert json.loads((PACKAGE / "package.json").read_text())["version"] == VERSION
    assert "://" not in (PACKAGE / "package-lock.json").read_text()
    assert set(re.findall(r"mnemesh-[\d.]+tgz", PAGE.read_text("utf-8"))) == {TARBALL}
