"""An operator changes TTLs on a real node, with `mnemesh reload` and with SIGHUP."""

from __future__ import annotations

import os
import signal

import pytest

from ops.mesh.mesh_run import wait_until
from tests.e2e.programs import programs, say

pytestmark = pytest.mark.e2e


def test_a_mistake_is_shown_and_taken_back_and_a_shorter_ttl_is_enforced() -> None:
    with programs("1") as (node,):
        node.start()
        base = (node.workspace / "agent.yaml").read_text("utf-8")
        memory_id = node.api.post("/api/memory/remember", {"content": "a note"})["id"]
        node.api.post("/api/memory/delete", {"id": memory_id})

        def deleted_memories() -> tuple[str, int]:
            rows = node.api.get("/api/retention")["retention"]
            (row,) = [each for each in rows if each["category"] == "deleted memories"]
            return row["kept"], row["due"]

        secret = "readers: {replica: 'postgresql://ann:hunter2@localhost/db'}"
        node.write_raw(f"{base}\nretention: {{history_ttl: 6s}}\n{secret}\n")
        printed = say(node, "reload")
        assert "changed: retention.history_ttl from 180 days to 6 seconds" in printed
        assert "restart: readers.replica from not set to a hidden value" in printed
        assert "due: 2 rows of memory history" in printed

        node.write_raw(f"{base}\nretention: {{soft_deleted_ttl: 0s}}\n")
        os.kill(int((node.workspace / ".daemon/pid").read_text()), signal.SIGHUP)
        wait_until(lambda: deleted_memories() == ("0s", 0), 180, "the purge")
        assert len(node.api.get(f"/api/memory/{memory_id}/history")["events"]) == 2

        log = "".join(each.read_text("utf-8") for each in node.workspace.glob(".daemon/logs/*"))
        assert '"old_value":"30 days","new_value":"0 seconds"' in log
        assert '"rows_of":"deleted memories","rows":1' in log
        assert "hunter2" not in log

        node.write_raw("")
        assert "agent.yaml is empty" in node.command("reload").stderr
        assert deleted_memories() == ("0s", 0)
