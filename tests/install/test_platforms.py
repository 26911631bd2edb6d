"""On other platforms, each dependency has a wheel or builds with the README's prerequisites.

These tests need the package index, and run only when they are named.
"""

from __future__ import annotations

import re
import runpy
from pathlib import Path

import pytest

from node.embed.catalog import BUNDLED_ID
from node.embed.embedder import load_bundled
from tests.support.installing import NEW_ENVIRONMENT, ROOT, UV, blocks, project_of, shell

COMPILED = ("hnswlib", "wordllama")
"""They need only a C++ compiler."""


def resolve(requirements: list[str], options: str, folder: Path) -> list[str]:
    (folder / "wanted.txt").write_text("\n".join(requirements))
    command = f"{UV} pip compile --no-deps --no-header --no-annotate {options} wanted.txt"
    return shell(command, folder).split()


@pytest.mark.parametrize("python", ["3.13", "3.15"])
@pytest.mark.parametrize(
    "platform", ["x86_64-manylinux_2_28", "aarch64-manylinux_2_28", "aarch64-apple-darwin"]
)
def test_all_other_pinned_packages_have_wheels(platform: str, python: str, tmp_path: Path) -> None:
    pins = re.findall(r"^\S+==\S+", (ROOT / "constraints.txt").read_text("utf-8"), re.M)
    wanted = [each for each in pins if not each.startswith(COMPILED)]
    target = f"--python-platform {platform} --python-version {python}"
    assert resolve(wanted, f"--only-binary :all: {target}", tmp_path) == wanted


def test_the_command_for_intel_macs_chooses_versions_with_wheels(tmp_path: Path) -> None:
    command = blocks(ROOT / "docs/reference/platforms.md", "Intel Macs")[0]
    options = command.removeprefix("pip install").removesuffix(".\n")
    declared = project_of("mnemesh")["dependencies"]
    wanted = [each for each in declared if not each.startswith(COMPILED)]
    target = "--python-platform x86_64-apple-darwin"
    chosen = resolve(wanted, f"{options} {target}", tmp_path)
    assert resolve(chosen, f"--only-binary :all: {target}", tmp_path) == chosen


def test_the_pinned_tools_build_the_same_model_from_source(tmp_path: Path) -> None:
    dev = runpy.run_path(str(ROOT / "ops" / "dev"))
    tools = dev["pinned_tools"](dev["BUILD_TOOLS"])
    (tmp_path / "tools.txt").write_text("".join(tools.values()))
    (tmp_path / "model.txt").write_text(dev["read_pins"]("constraints.txt")["wordllama"])
    install = "pip install --no-deps --no-build-isolation --no-binary wordllama -r"
    shell(f"{NEW_ENVIRONMENT}{install} tools.txt\n{install} model.txt", tmp_path)
    (package,) = tmp_path.glob("venv/lib/*/site-packages/wordllama")
    assert load_bundled(folder=package).model_id == BUNDLED_ID  # it has a digest of the files
