"""The files of ops/ha fit together, and a cluster run plans, measures and cleans up correctly."""

from __future__ import annotations

import re
import signal
import sys
from pathlib import Path
from string import Template

import pytest
import yaml

from node.config.load import load_config
from ops.cluster.cluster_run import longest_gap
from ops.cluster.deployment import FILES, example_values, render
from ops.cluster.faults import FAULTS, Outage, plan
from ops.cluster.processes import Process, janitor

pytestmark = pytest.mark.slow


def test_the_example_has_exactly_the_variables_of_the_files() -> None:
    files = (each for each in FILES.iterdir() if each.name != "machine.env")
    used = {name for each in files for name in Template(each.read_text()).get_identifiers()}
    assert used - {"MAINPID"} == set(example_values())  # systemd sets that one


def test_replication_is_strict_and_readers_outlast_a_failover() -> None:
    patroni = yaml.safe_load(render("patroni.yml", example_values()))["bootstrap"]["dcs"]
    readers = yaml.safe_load(render("agent.yaml", example_values()))["readers"]
    assert (patroni["synchronous_mode"], patroni["synchronous_mode_strict"]) == (True, True)
    assert int(readers["lease"].removesuffix("s")) > patroni["ttl"] + patroni["loop_wait"]


def test_the_nodes_accept_the_addresses_that_the_guide_gives_to_clients(tmp_path: Path) -> None:
    guide = (FILES.parents[1] / "docs/guides/operators/high-availability.md").read_text("utf-8")
    (urls,) = re.findall(r"export MNEMESH_URL=(\S+)", guide)
    (tmp_path / "agent.yaml").write_text(render("agent.yaml", example_values()))
    (tmp_path / "agent.yaml").chmod(0o600)
    assert load_config(tmp_path, {}).config.network.origins == tuple(urls.split(","))


def test_twenty_faults_include_every_kind_in_the_order_of_their_seed() -> None:
    chosen = plan(1, [*FAULTS], 20)
    assert (len(chosen), set(chosen)) == (20, set(FAULTS))
    assert plan(1, [*FAULTS], 20) == chosen != plan(2, [*FAULTS], 20)
    assert len(set(plan(1, [*FAULTS], 3))) == 3


def test_the_longest_gap_includes_the_ends_of_the_outage() -> None:
    outage = Outage("kill-active", 10.0, ended=20.0)
    assert longest_gap([1.0, 10.5, 17.0, 18.0, 40.0], outage) == (10.5, 17.0)
    assert longest_gap([9.0, 11.0], outage) == (11.0, 20.0)


def test_the_janitor_ends_a_paused_process_and_spares_another_run(tmp_path: Path) -> None:
    waiting = [sys.executable, "-S", "-c", "import signal; signal.pause()"]
    (tmp_path / "other").mkdir()
    own, other = (Process("p", root, waiting, {}) for root in (tmp_path, tmp_path / "other"))
    with janitor(other.root):
        other.start()
        with janitor(own.root):
            own.start()
            own.send(signal.SIGSTOP)
        assert own.running is not None
        assert own.running.wait(60) == -signal.SIGKILL
        other.check()
        other.end()
