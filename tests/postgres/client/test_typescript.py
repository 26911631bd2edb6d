"""The TypeScript package is packed, installed outside the checkout, and used against a node."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path

import pytest

from mnemesh.versions import VERSION
from tests.support.services import LOCAL, Edge, edge, served
from tests.support.typescript import PACKAGE, ROOT, TARBALL, compiled_project, run

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

PAGE = ROOT / "docs/guides/developers/typescript.md"


@pytest.fixture
def npm(optional_program) -> str:
    return optional_program("npm")


async def test_the_installed_package_runs_the_manual_and_its_tests(
    served: Edge, tmp_path: Path, npm: str
) -> None:
    text = PAGE.read_text("utf-8") + (ROOT / "docs/reference/typescript.md").read_text("utf-8")
    examples = re.findall(r"^```ts\n(.*?)^```$", text, re.M | re.S)
    assert any("eraseUser" in example for example in examples)
    sources = {f"example{number}.mts": example for number, example in enumerate(examples)}
    project = await compiled_project(tmp_path, npm, sources)
    assert [each.name for each in (project / "node_modules").glob("[!.]*")] == ["mnemesh"]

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
    tests = [f"{name}.test.mjs" for name in ("node", "openclaw", "retries", "users", "watch")]
    await run(project, "node", "--test", *tests, **node)
    assert (project / "node_modules" / "mnemesh" / "LICENSE").exists()


def test_the_package_has_this_version_and_names_no_registry() -> None:
    assert json.loads((PACKAGE / "package.json").read_text())["version"] == VERSION
    assert "://" not in (PACKAGE / "package-lock.json").read_text()
    assert set(re.findall(r"mnemesh-[\d.]+tgz", PAGE.read_text("utf-8"))) == {TARBALL}
