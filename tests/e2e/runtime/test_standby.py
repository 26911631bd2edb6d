"""Two processes of one node, as an operator runs them: one is killed, and then the other paused."""

from __future__ import annotations

import secrets
import shutil
import signal
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import httpx
import pytest

from ops.mesh.api import Api, ApiError, Unreachable
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import START_S, UP, Node, free_port
from tests.e2e.programs import programs
from tests.support.cluster import make_server, readable_folder

pytestmark = pytest.mark.e2e


def url(node: Node) -> str:
    return f"http://127.0.0.1:{node.program[-1]}"


def get(node: Node, path: str) -> tuple[int, Any]:
    assert node.process is not None
    assert node.process.poll() is None, node.log_tail()
    with suppress(httpx.TransportError):
        answer = httpx.get(f"{url(node)}{path}", timeout=START_S, verify=False)
        return answer.status_code, answer.json()
    return 0, None


def await_role(node: Node, role: str) -> None:
    wait_until(lambda: get(node, f"/ready?role={role}")[0] == 200, START_S, f"the role {role}")


def retried(call: Callable[[], Any]) -> Any:
    """The result of a call to a node whose short lease a busy machine may let run out."""
    results: list[Any] = []

    def attempt() -> bool:
        try:
            results.append(call())
        except ApiError as error:
            if error.status != 503:
                raise
        return bool(results)

    wait_until(attempt, START_S, "an answer")
    return results[0]


def test_a_standby_takes_over_from_a_killed_node_and_steps_down_after_a_pause() -> None:
    with readable_folder() as folder, programs("1", "2") as (first, second):
        server = make_server(folder / "pg")
        given = ("env", f"MNEMESH_DSN={server.dsn}", f"MNEMESH_CLUSTER_KEY={secrets.token_hex(32)}")

        def spawn(node: Node, lease: str) -> None:
            node.write_config({"database": {"lease": lease}, "auth": {"mode": "hybrid"}})
            node.program = (*given, *UP, "--standby", "--port", str(free_port()))
            node.spawn()

        shutil.rmtree(second.workspace)
        spawn(first, "10m")
        first.wait_ready()
        spawn(second, "2s")
        await_role(second, "standby")
        assert get(first, "/ready") == (200, {"ready": True, "role": "active"})
        assert get(first, "/ready?role=standby,reader")[0] == get(second, "/ready")[0] == 503
        assert get(first, "/ready?role=leader")[0] == 400
        token = first.api.post("/api/auth/token", {"role": "admin", "scope": "all"})["token"]
        api = Api(url(second), token)
        for name in ("bob", "eve"):
            first.api.post("/api/agents", {"name": name})
        secret = first.api.remember("bob", None, "The kettle is secret.")["id"]
        first.api.remember("eve", None, "The kettle of eve is red.")
        with pytest.raises(ApiError) as refused:
            api.recall("bob", "kettle")
        assert (refused.value.status, refused.value.body["code"]) == (503, "not_active")
        status = api.get("/api/status")
        assert (status["role"], status["node_id"]) == ("standby", first.node_id)
        assert 'mnemesh_node_role{role="standby"} 1.0' in api.text("/metrics")

        first.kill()
        server.sql("UPDATE node_lease SET seconds = 0.1")  # instead of waiting for ten minutes
        await_role(second, "active")
        retried(lambda: api.remember("bob", None, "The kettle is blue."))
        assert len(retried(lambda: api.recall("bob", "kettle"))) == 2
        assert second.process is not None
        second.process.send_signal(signal.SIGSTOP)

        spawn(first, "10m")
        first.wait_ready()
        first.api.forget("bob", [secret])
        keys = server.sql("SELECT count(*) FROM node_files")
        erasure = first.api.post("/api/erasures", {"scope": {"kind": "agent", "id": "eve"}})
        state = f"/api/erasures/{erasure['erasure_id']}"
        wait_until(lambda: first.api.get(state)["certificate"], START_S, "the certificate")
        # Her key is gone, and the erasure has got one of its own.
        assert server.sql("SELECT count(*) FROM node_files") == keys
        assert first.command("ledger", "check").returncode == 0

        second.process.send_signal(signal.SIGCONT)
        with pytest.raises((ApiError, Unreachable)):
            api.recall("bob", "kettle")
        await_role(second, "standby")
        first.stop()
        await_role(second, "active")
        found = retried(lambda: api.recall("bob", "kettle"))
        assert [each["content"] for each in found] == ["The kettle is blue."]
        api.close()
        for node in (first, second):
            assert {each.name for each in (node.workspace / "keys").iterdir()} == {
                "in-database",
                "node.crt",
            }
