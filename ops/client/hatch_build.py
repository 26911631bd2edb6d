"""Builds `mnemesh-client` from the folder `mnemesh`, which also has the version.

In the repository that folder is two levels up, where no setting of hatchling can reach it. A source
archive has it beside this file.
"""

from __future__ import annotations

import runpy
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.plugin.interface import MetadataHookInterface


class VersionHook(MetadataHookInterface):
    """Gives the client the version of the code that it contains."""

    def update(self, metadata: dict[str, Any]) -> None:
        versions = find_sources(Path(self.root)) / "mnemesh" / "versions.py"
        metadata["version"] = runpy.run_path(str(versions))["VERSION"]


class BuildHook(BuildHookInterface[Any]):
    """Adds the package and the licence to a wheel or a source archive."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable":
            raise SystemExit("mnemesh-client cannot be editable: install it without that option")
        sources = find_sources(Path(self.root))
        package = sources / "mnemesh"
        for file in (*package.rglob("*.py"), package / "py.typed"):
            build_data["force_include"][str(file)] = file.relative_to(sources).as_posix()
        licence_list = "extra_metadata" if self.target_name == "wheel" else "force_include"
        build_data[licence_list][str(sources / "LICENSE")] = "LICENSE"


def find_sources(project: Path) -> Path:
    """The folder that contains `mnemesh` and the licence."""
    for folder in (project, project.resolve().parent.parent):
        if (folder / "mnemesh" / "versions.py").is_file():
            return folder
    raise SystemExit(
        f"the code of mnemesh-client is not in {project}: build it in a whole clone of the "
        "repository, or from its source archive"
    )
