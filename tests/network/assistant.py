"""A coding assistant on a host: it runs the hooks and the MCP server that were installed for it."""

from __future__ import annotations

import json
import subprocess
from itertools import count
from typing import Any

from ops.network.hosts import WAIT_S, Host


class Assistant:
    """One session of Claude Code in a folder of its own; `close` it."""

    def __init__(self, host: Host) -> None:
        self.host, self._ids = host, count(1)
        self._folder = host.home / "shop"
        (self._folder / ".git").mkdir(parents=True, exist_ok=True)
        server = json.loads((host.home / ".claude.json").read_text())["mcpServers"]["mnemesh"]
        self._server = self._start([server["command"], *server["args"]], server.get("env", {}))
        hello = {"name": "assistant", "version": "1"}  # Claude Code would not get the fields
        self._request("initialize", protocolVersion="2025-11-25", capabilities={}, clientInfo=hello)
        self._send(method="notifications/initialized")

    def call(self, tool: str, arguments: dict[str, Any]) -> tuple[str, dict[str, Any]]:
        """The text and the fields of a tool's answer."""
        result = self._request("tools/call", name=tool, arguments=arguments)
        return result["content"][0]["text"], result["structuredContent"]

    def hook(self, event: str, **fields: Any) -> str:
        """What the hook of an event adds to the prompt."""
        settings = json.loads((self.host.home / ".claude" / "settings.json").read_text())
        (group,) = settings["hooks"][event]
        session = {"session_id": f"session-{next(self._ids)}", "cwd": str(self._folder)}
        given = json.dumps({"hook_event_name": event} | session | fields)
        with self._start(["sh", "-c", group["hooks"][0]["command"]], {}) as process:
            printed, _ = process.communicate(given, WAIT_S)
        found = json.loads(printed or "{}").get("hookSpecificOutput", {})
        return found.get("additionalContext", "")

    def close(self) -> None:
        self._server.communicate(timeout=WAIT_S)

    def _start(self, command: list[str], environment: dict[str, str]) -> subprocess.Popen[str]:
        with self.host.namespace.entered():
            return subprocess.Popen(
                command,
                cwd=self._folder,
                env=self.host.environment() | environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )

    def _send(self, **message: Any) -> None:
        print(json.dumps({"jsonrpc": "2.0"} | message), file=self._server.stdin, flush=True)

    def _request(self, method: str, **params: Any) -> Any:
        self._send(id=next(self._ids), method=method, params=params)
        return json.loads(self._server.stdout.readline())["result"]
