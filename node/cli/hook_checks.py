"""The check of `mnemesh doctor` for the hooks and the MCP server of coding assistants."""

from __future__ import annotations

import os
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

from mnemesh import hook
from mnemesh.assistants import autostart
from mnemesh.assistants.repository import off_marker
from node.admin.doctor.local_checks import CheckResult
from node.cli.assistant_settings import (
    EVENTS,
    HARNESSES,
    MARK,
    HookSettings,
    ServerSettings,
    default_settings,
    install_options,
)
from node.cli.codex_approval import approval_problem
from node.cli.command_group import Failure, with_path
from node.process.workspace import Workspace


def check_hooks(workspace: Workspace) -> Iterator[CheckResult]:
    """A result for each installation for this workspace: the user's, and the current folder's."""
    for harness, (_, folder, name) in HARNESSES.items():
        files = [default_settings(harness), Path.cwd() / folder / name]
        files += [Path.cwd() / folder / "settings.local.json"] * (harness == "claude-code")
        # Under `sudo -u`, the current folder is often one that the node's user cannot enter.
        reachable = filter(os.path.exists, dict.fromkeys(files))
        for file in reachable:
            try:
                result = _check(harness, HookSettings(file), workspace)
            except Failure as error:
                result = CheckResult("hooks", "warning", error.message, "correct that file")
            if result is not None:
                yield result


def _check(harness: str, settings: HookSettings, workspace: Workspace) -> CheckResult | None:
    programs = settings.programs()
    file = settings.file
    program = next(iter(programs.values()), [])
    given = dict(each.partition("=")[::2] for each in program)
    if not program or Path(given.get("--path", "")).resolve() != workspace.root.resolve():
        return None
    elsewhere = [] if file == default_settings(harness) else [f"--settings={file}"]
    install = ["mnemesh", "hooks", "install", harness, *install_options(program), *elsewhere]
    again = f"run `{shlex.join(install)}`"
    script = Path(next((each for each in program if each.endswith(MARK)), MARK))
    servers = ServerSettings.beside(harness, file)
    server = str(servers.entry.get("command", ""))
    for needed in (program[0], *filter(None, [server])):
        if shutil.which(needed) is None:
            return CheckResult("hooks", "fault", f"{harness} runs {needed}, which is gone", again)
    if not script.is_file():
        return CheckResult("hooks", "fault", f"{harness} runs {script}, which is gone", again)
    if missing := [event for event in EVENTS[harness] if event not in programs]:
        return CheckResult("hooks", "fault", f"{file} has no hook for {', '.join(missing)}", again)
    if not script.samefile(hook.__file__):
        text = f"{harness} runs {script}, from another installation of mnemesh"
        return CheckResult("hooks", "warning", text, again)
    if settings.are_disabled:
        text = f"{file} turns all hooks off"
        return CheckResult("hooks", "warning", text, "remove disableAllHooks from that file")
    if not servers.entry and "--no-mcp" not in given:
        return CheckResult("hooks", "warning", f"{harness} has the hooks, but no MCP server", again)
    if harness == "codex" and (problem := approval_problem(settings)):
        return CheckResult("hooks", "warning", *problem)
    if workspace.running_pid() is None and autostart.options_of(str(workspace.root)) is None:
        text = f"the hooks of {harness} do not start the stopped node, so turns wait"
        start = with_path("mnemesh up --detach", workspace)
        return CheckResult("hooks", "warning", text, f"run `{start}`")
    text = f"{harness} has the hooks{' and the MCP server' if servers.entry else ''}"
    if marker := off_marker(str(Path.cwd())):
        text += f"; {marker} turns them off in this folder"
    return CheckResult("hooks", "ok", text)
