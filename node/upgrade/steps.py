"""The one-time steps of an upgrade, in the order in which they run.

Migrations change the schema. These steps change what SQL alone cannot: settings, keys, files, and
rows that need the node's code. Each step finds out by itself whether it has work left, and can be
repeated after a crash, so every start runs all of them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from enum import Enum, auto
from typing import Final, NamedTuple

from node.process.workspace import Workspace
from node.upgrade import agent_ids, first_release, old_data, old_defaults, statement_scan
from node.upgrade.context import UpgradeContext


class Stage(Enum):
    """When a step that needs the database runs."""

    OPENED = auto()
    """In an active node and in a standby, before the keyring of backups is opened."""
    ACTIVE = auto()
    """In the active node, after lost deletions were repeated and before it serves."""
    BACKGROUND = auto()
    """While the active node serves."""


class FileStep(NamedTuple):
    """A step that runs before the settings are loaded, and returns a line for each change."""

    run: Callable[[Workspace], list[str]]


class NodeStep(NamedTuple):
    """A step that needs the database."""

    stage: Stage
    run: Callable[[UpgradeContext], Awaitable[object]]


# The comments name the last release whose workspaces need the step.
STEPS: Final = (
    FileStep(first_release.rewrite_settings),  # 0.9, which still read the forms of 0.1
    NodeStep(Stage.OPENED, old_defaults.keep),  # 0.9
    NodeStep(Stage.OPENED, old_data.mark_unrecorded_backups),  # 0.3
    NodeStep(Stage.ACTIVE, old_data.log_earlier_revisions),  # 0.4
    NodeStep(Stage.ACTIVE, agent_ids.replace),  # 0.1
    NodeStep(Stage.ACTIVE, old_data.backfill_terms),  # 0.2
    NodeStep(Stage.BACKGROUND, old_data.drop_unshared_clusters),  # 0.2
    NodeStep(Stage.BACKGROUND, statement_scan.scan),  # any with other rules for statements
)


def run_file_steps(workspace: Workspace) -> list[str]:
    """Run each FileStep; returns their changes. Blocking. Raises ConfigError."""
    steps = [step for step in STEPS if isinstance(step, FileStep)]
    return [change for step in steps for change in step.run(workspace)]


async def run_stage(stage: Stage, context: UpgradeContext) -> None:
    """Run the steps of one stage."""
    for step in STEPS:
        if isinstance(step, NodeStep) and step.stage is stage:
            await step.run(context)
