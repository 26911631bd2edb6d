"""Each process stores which tokens it has accepted, so that a restart loses no warning."""

from __future__ import annotations

import secrets
import shutil

from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import START_S, UP, Node, free_port
from tests.e2e.programs import programs, say
from tests.support.cluster import make_server, readable_folder

AGE_TOKENS = """UPDATE issued_tokens
    SET created_at = created_at - interval '6 days', expires_at = expires_at - interval '6 days'"""


def test_uses_on_the_node_and_on_a_reader_outlast_both() -> None:
    with readable_folder() as folder, programs("1", "2") as (active, reader):
        server = make_server(folder / "pg")
        given = ("env", f"MNEMESH_DSN={server.dsn}", f"MNEMESH_CLUSTER_KEY={secrets.token_hex(32)}")
        shutil.rmtree(reader.workspace)
        for node, options in ((active, ()), (reader, ("--reader",))):
            node.write_config({"database": {"lease": "10m"}})
            node.program = (*given, *UP, *options, "--port", str(free_port()))
        active.start()
        reader.spawn()
        wait_until((reader.workspace / ".daemon" / "pid").exists, START_S, "the reader")

        def use_new_token(node: Node) -> str:
            issued = active.api.post("/api/auth/token", {"role": "agent", "scope": "all"})
            say(node, "recall", "kettle", "--agent", "default", "--token", issued["token"])
            return issued["id"]

        ids = [use_new_token(active), use_new_token(reader)]
        stored = "SELECT count(last_used_at) FROM issued_tokens"
        wait_until(lambda: server.sql(stored) == ["2"], START_S, "the periodic records")
        for node in (reader, active):
            ids.append(use_new_token(node))
            node.stop()
        server.sql(AGE_TOKENS)
        active.start()
        printed = active.command("status").stdout
        assert [each for each in ids if f"warning: the agent token {each}" not in printed] == []
