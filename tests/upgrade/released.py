"""Runs a node of an installed release, for `record.py`."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
from pathlib import Path
from subprocess import DEVNULL
from typing import Any

import asyncpg
import httpx
import yaml

from ops.mesh.nodes import free_port
from storage.postgres.embedded import find_running, run_embedded
from storage.settings import EmbeddedSettings
from tests.upgrade.replay import HOME, Caller, run_import, until


class Released(Caller):
    """A node of the release."""

    def __init__(self, venv: Path, workspace: Path) -> None:
        self.program, self.workspace = venv / "bin" / "mnemesh", workspace
        self.process: subprocess.Popen[bytes] | None = None
        self.port = free_port()
        self.cli("init", "--port", str(self.port))

    def cli(self, *arguments: str, stdin: str = "") -> str:
        command = [self.program, *arguments, "--path", self.workspace]
        cwd = self.workspace.parent
        done = subprocess.run(command, cwd=cwd, input=stdin, capture_output=True, text=True)
        assert done.returncode in (0, 2), (arguments, done.stderr)  # 2: an erasure is pending
        return done.stdout

    def configure(self, **sections: Any) -> None:
        file = self.workspace / "agent.yaml"
        file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | sections))

    def reload(self, **sections: dict[str, Any]) -> None:
        """Set some keys of these sections in the running node, and keep their other keys."""
        written = yaml.safe_load((self.workspace / "agent.yaml").read_text())
        self.configure(**{name: written.get(name, {}) | keys for name, keys in sections.items()})
        self.post("/api/reload")

    def start(self) -> None:
        command = [self.program, "up", "--path", self.workspace]
        self.process = subprocess.Popen(command, stdout=DEVNULL, stderr=DEVNULL, cwd="/")
        until(self._is_ready)

    def _is_ready(self) -> bool:
        assert self.process is not None
        assert self.process.poll() is None
        credential = self.workspace / ".daemon" / "credential"
        token = credential.read_text().strip() if credential.exists() else None
        super().__init__(f"http://127.0.0.1:{self.port}", token)
        try:
            return self.http.get("/ready").is_success and self.http.get("/api/node").is_success
        except httpx.TransportError:
            return False

    def stop(self) -> None:
        if self.process is not None:
            self.process.terminate()
            self.process.wait()

    def sql(self, statement: str, *arguments: object) -> list[asyncpg.Record]:
        async def run() -> list[asyncpg.Record]:
            connection = await asyncpg.connect(**find_running(self.workspace / "memory" / "pg"))
            try:
                return await connection.fetch(statement, *arguments)
            finally:
                await connection.close()

        return asyncio.run(run())

    def dump(self) -> None:
        """Write the database of the stopped node to `database.sql`, which asyncpg can execute."""
        data, log = self.workspace / "memory" / "pg", self.workspace / ".daemon" / "logs" / "dump"
        with run_embedded(data, log, EmbeddedSettings()) as server:
            at = server.connect_kwargs
            command = [server.programs / "pg_dump", "--inserts", "--no-owner", "--no-privileges"]
            command += ["--no-comments", "-h", at["host"], "-U", at["user"], at["database"]]
            lines = subprocess.check_output(command, text=True).split("\n")
        kept = (line for line in lines if not line.startswith(("\\restrict", "\\unrestrict")))
        (self.workspace / "database.sql").write_text("\n".join(kept))

    def remember(self, agent: str, content: str, **fields: Any) -> str:
        return self.post("/api/memory/remember", agent_id=agent, content=content, **fields)["id"]

    def has(self, agent: str, memory: str, user: str | None = None) -> bool:
        reader = {"agent_id": agent} | ({} if user is None else {"user_id": user})
        return self.http.get(f"/api/memory/{memory}", params=reader).is_success

    def write_at_home(self, path: str, text: str) -> None:
        file = self.workspace.with_name(HOME) / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding="utf-8")

    def import_from_home(self, *arguments: str) -> None:
        command = [self.program, "import", *arguments, "--path", self.workspace]
        run_import(command, self.workspace.parent, os.environ)

    def erase(self, kind: str, *whose: str) -> str:
        done = json.loads(self.cli("erase", kind, *whose, "--yes", "--json", "--wait", "closed"))
        assert done["state"] == "closed"
        return done["erasure_id"]
