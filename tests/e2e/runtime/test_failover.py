"""A node on a PostgreSQL cluster of its operator: the primary changes under load."""

from __future__ import annotations

import itertools
import re
import shutil
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import pytest

from ops.mesh.api import ApiError, Unreachable
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import START_S, Node, NodeFailed, free_port
from tests.e2e.full_disk import database_problem
from tests.e2e.programs import hits, programs, say
from tests.support.cluster import PostgresServer, make_server, readable_folder

pytestmark = pytest.mark.e2e

HEALED_S = 10.0


class Writer:
    """Remembers texts one after the other, whatever the node answers."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.stored: list[str] = []
        self.refusals: set[tuple[int, str]] = set()
        self.done = threading.Event()

    def write(self) -> None:
        for number in itertools.count():
            if self.done.is_set():
                return
            try:
                row = self.node.api.remember("default", None, f"Kettle number {number} whistles.")
                self.stored.append(row["id"])
            except ApiError as error:
                self.refusals.add((error.status, error.body["code"]))
                time.sleep(0.02)

    def wait_for_more(self) -> None:
        """Wait until the node stores again; at most `HEALED_S`."""
        before = len(self.stored)
        wait_until(lambda: len(self.stored) > before + 5, HEALED_S, "writes after the failover")


@contextmanager
def writing(node: Node) -> Iterator[Writer]:
    writer = Writer(node)
    thread = threading.Thread(target=writer.write)
    thread.start()
    try:
        yield writer
    finally:
        writer.done.set()
        thread.join()


def use_servers(node: Node, *servers: PostgresServer) -> None:
    hosts = ",".join(each.address for each in servers)
    dsn = f"postgresql://mnemesh@{hosts}/mnemesh"
    file = node.workspace / "agent.yaml"
    node.write_raw(f"{file.read_text(encoding='utf-8')}\ndatabase: {{dsn: '{dsn}'}}\n")


def problems(node: Node) -> set[str]:
    return {each["code"] for each in node.api.get("/api/status")["problems"]}


def erase(node: Node, path: str, request: dict[str, object]) -> None:
    state = f"/api/erasures/{node.api.post(path, request)['erasure_id']}"
    wait_until(lambda: node.api.get(state)["certificate"], START_S, "the certificate")


def is_ready(node: Node) -> bool:
    with suppress(ApiError):
        return bool(node.api.get("/ready")["ready"])
    return False


def test_writes_go_on_at_the_new_primary_and_none_is_lost() -> None:
    """The primary is killed; later the next one stays reachable and turns read-only."""
    with readable_folder() as folder, programs("1") as (node,):
        first = make_server(folder / "first")
        second = first.copy("second")
        use_servers(node, first, second)
        node.start()
        assert "replication_async" not in problems(node)
        with writing(node) as writer:
            writer.wait_for_more()
            first.kill()
            wait_until(lambda: not is_ready(node), HEALED_S, "the end of readiness")
            assert first.address in database_problem(node)
            second.promote()
            writer.wait_for_more()
            assert is_ready(node)
            assert writer.refusals <= {(503, "unavailable"), (503, "commit_unknown")}

            first = second.copy("first-again", first.port)
            writer.wait_for_more()
            second.sql(
                "ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()"
            )
            wait_until(lambda: not is_ready(node), HEALED_S, "the end of readiness")
            first.promote()
            writer.wait_for_more()
            assert is_ready(node)
        assert second.sql("SELECT count(*) > 0 FROM memories") == ["t"]
        kept = first.sql("SELECT encode(id, 'hex')::uuid FROM memories")
        assert set(writer.stored) <= set(kept)
        assert "database_went_back" not in problems(node)


def test_a_backup_dumps_the_primary_although_a_replica_is_listed_first() -> None:
    with readable_folder() as folder, programs("1") as (node,):
        primary = make_server(folder / "primary")
        use_servers(node, primary.copy("replica"), primary)
        node.start()
        node.api.remember("default", None, "The kettle whistles.")
        assert re.search(r"^memories +1$", say(node, "backup", str(folder / "backup")), re.M)


def test_deletions_that_a_failover_lost_are_applied_again_before_anything_is_served() -> None:
    with readable_folder() as folder, programs("1") as (node,):
        first = make_server(folder / "first")
        second = PostgresServer(folder / "second", free_port())
        use_servers(node, first, second)
        node.start()
        assert "replication_async" in problems(node)
        api = node.api
        api.post("/api/agents", {"name": "bob"})
        api.remember("bob", None, "The kettle of bob is blue.")
        fates = ("kept", "forgotten", "deleted", "recovered", "restricted", "selected", "both")
        ids = {one: api.remember("default", None, f"The kettle is {one}.")["id"] for one in fates}
        token = api.post("/api/auth/token", {"role": "readonly", "scope": {"agent": "default"}})
        first.copy("second", second.port, synchronous=False).stop()  # it falls behind from here

        api.remember("default", None, "The kettle is lost.")
        deleted = [ids["deleted"], ids["recovered"], ids["both"]]
        api.post("/api/memory/delete", {"ids": deleted})
        api.forget("default", [ids["forgotten"], ids["both"]])
        api.post("/api/memory/recover", {"id": ids["recovered"]})
        api.post("/api/restrictions", {"memories": [ids["restricted"]]})
        api.post("/api/users/restrict", {"user_id": "ben"})
        api._call("DELETE", f"/api/auth/tokens/{token['id']}")
        erase(node, "/api/erasures", {"scope": {"kind": "agent", "id": "bob"}})
        erase(node, "/api/erasures/selection", {"memories": [ids["selected"]]})
        first.kill()
        wait_until(lambda: "is listening" in database_problem(node), START_S, "the lost lock")
        with pytest.raises(ApiError, match="503 the node has lost its database"):
            api.recall("default", "kettle")
        second.start()
        second.promote()

        def first_answer() -> set[str]:
            with suppress(ApiError, Unreachable):
                return set(hits(node, "default", "kettle"))
            return set()

        answers: list[set[str]] = []
        wait_until(lambda: answers.append(first_answer()) or answers[-1], START_S, "an answer")
        assert answers[-1] == {"The kettle is kept.", "The kettle is recovered."}
        rows = "SELECT content, deleted_at IS NULL, restricted_at IS NULL FROM memories ORDER BY 1"
        assert second.sql(rows) == [
            "The kettle is deleted.|f|t",
            "The kettle is kept.|t|t",
            "The kettle is recovered.|t|t",
            "The kettle is restricted.|f|f",
        ]
        assert second.sql("SELECT revoked_at IS NOT NULL FROM issued_tokens") == ["t"]
        with pytest.raises(ApiError, match="restricted"):
            api.post("/api/memory/remember", {"content": "Ben objects.", "user_id": "ben"})
        assert "database_went_back" in problems(node)
        assert node.command("restore-check").returncode == 0
        for file in (node.workspace / "ledger").iterdir():
            assert b"kettle" not in file.read_bytes()


def test_one_process_at_a_time_serves_from_a_database() -> None:
    with readable_folder() as folder, programs("1", "2") as (node, twin):
        server = make_server(folder / "pg")
        use_servers(node, server)
        use_servers(twin, server)
        node.start()
        secret = node.api.remember("default", None, "The kettle is secret.")["id"]
        shutil.copytree(node.workspace / "keys", twin.workspace / "keys", dirs_exist_ok=True)
        assert node.process is not None
        with pytest.raises(NodeFailed, match=f"in use by another process .*{node.process.pid}"):
            twin.start()
        assert "in use by another process" in twin.command("restore", "--finish").stderr
        say(twin, "backup", str(folder / "backup"))

        node.process.send_signal(signal.SIGSTOP)
        server.sql("SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'")
        twin.start()
        twin.api.forget("default", [secret])
        node.process.send_signal(signal.SIGCONT)
        assert node.process.wait(START_S) != 0
        assert "in use by another process" in node.log_tail()
