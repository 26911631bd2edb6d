"""The tokens that the hooks inject into one session, beside those of an earlier release.

Each release runs its own node and its own installed hook, on the same history.
"""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from mnemesh.assistants.repository import repository
from node.sessions.tokens import count_tokens
from ops.bench import coding_sessions as work
from ops.bench.releases import export
from ops.bench.result import Result
from ops.mesh.nodes import ROOT, Node

SESSIONS: Final = 20
"""Earlier sessions in each repository."""
PATIENT: Final = (
    "import sys; sys.path.append({!r}); from mnemesh import hook; "
    "hook.WAIT_S, hook.SEARCH_MS = 60, 60_000; hook.main(sys.argv[1:])"
)
"""Runs a hook without its deadlines: on a busy machine, a late context would count as no tokens."""


def measure(result: Result, commit: str) -> None:
    """Add the figures of this checkout and of an earlier commit to `result`."""
    with tempfile.TemporaryDirectory(prefix="mnb-") as scratch:
        root = Path(scratch)
        root.chmod(0o755)
        checkout = export(commit, root / "earlier")
        own, earlier = contexts(root / "A", ROOT), contexts(root / "B", checkout)
    tokens = [sum(map(count_tokens, each)) for each in (own, earlier)]
    result.figures |= {"injected_tokens": tokens[0], "injected_tokens_earlier": tokens[1]}
    what = f"tokens in 20 prompts / those of {commit}"
    result.check("tokens", what, tokens[0] / tokens[1], "<=", 1)
    met, met_before = _needs_met(own), _needs_met(earlier)
    result.figures |= {"needs": sum(bool(x) for _, x in work.SESSION), "needs_met": len(met)}
    result.figures["needs_met_earlier"] = len(met_before)
    what = f"needed memories that only {commit} gave"
    result.check("needs_lost", what, len(met_before - met), "==", 0)
    foreign = ["".join(each).count(work.FOREIGN) for each in (own, earlier)]
    result.figures["foreign_earlier"] = foreign[1]
    result.check("foreign", "mentions of the other repository's client", foreign[0], "==", 0)


def _needs_met(injected: list[str]) -> set[int]:
    """The prompts at which the model had received what they need, then or earlier."""
    return {
        at
        for at, (_, needed) in enumerate(work.SESSION)
        if needed and needed in "".join(injected[: at + 2])
    }


def contexts(workspace: Path, checkout: Path) -> list[str]:
    """What a checkout injects at the start of the session and at each prompt."""
    config = {"network": {"port": 0}}
    node = Node(workspace.name, workspace, workspace.with_suffix(".log"), 0, config, root=checkout)
    node.write_config()
    shop, bank = workspace.with_name("shop"), workspace.with_name("bank")
    try:
        node.start()
        for folder, told in ((shop, work.SHOP), (bank, work.BANK)):
            folder.mkdir(exist_ok=True)
            _store_history(node, folder, told)
        for note in work.NOTES:
            node.api.post("/api/memory/remember", {"content": note, "pinned": True})
        fire = installed_hook(node, shop, is_patient=True)
        injected = [fire("SessionStart", source="startup")]
        for prompt, _ in work.SESSION:
            injected.append(fire("UserPromptSubmit", prompt=prompt))
            fire("Stop", last_assistant_message="Done.")
        node.stop()
    finally:
        node.kill()
    return injected


def _store_history(node: Node, folder: Path, told: tuple[work.Exchange, ...]) -> None:
    metadata = {"repository": repository(str(folder))}
    for number, exchanges in enumerate(work.history(told, SESSIONS, len(told))):
        start = datetime.now(UTC) - timedelta(days=SESSIONS - number, hours=len(told))
        texts = [text for exchange in exchanges for text in exchange]
        messages = [
            {"role": ("user", "assistant")[at % 2], "content": text}
            | {"created_at": (start + timedelta(minutes=at)).isoformat()}
            for at, text in enumerate(texts)
        ]
        session = {"session": f"{folder.name}-{number}"}
        body = {"messages": messages, "metadata": metadata, "visibility": "private"}
        node.api.post("/api/sessions/append", session | body)
        node.api.post("/api/sessions/end", session)


def installed_hook(node: Node, folder: Path, *, is_patient: bool = False) -> Callable[..., str]:
    """A function that runs the hook of the node's checkout by a shell, and returns its context."""
    settings = node.workspace.with_suffix(".json")
    install = ["hooks", "install", "claude-code", f"--settings={settings}"]
    subprocess.run(
        [sys.executable, "-P", "-m", "mnemesh", *install],
        env=node.environment(),
        check=True,
        capture_output=True,
    )
    (group,) = json.loads(settings.read_text(encoding="utf-8"))["hooks"]["UserPromptSubmit"]
    line = group["hooks"][0]["command"]
    if is_patient:
        options = [each for each in shlex.split(line) if each.startswith("--")]
        line = shlex.join([sys.executable, "-ISc", PATIENT.format(str(node.root)), *options])

    def fire(name: str, session: str = "hook", **fields: str) -> str:
        event = {"hook_event_name": name, "session_id": session, "cwd": str(folder), **fields}
        command = ["sh", "-c", line]
        done = subprocess.run(
            command, input=json.dumps(event).encode(), capture_output=True, check=True
        )
        output = json.loads(done.stdout or "{}")
        if "systemMessage" in output:
            raise TimeoutError(output["systemMessage"])
        return str(output.get("hookSpecificOutput", {}).get("additionalContext", ""))

    return fire
