"""A team on two nodes, from Python alone."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from pathlib import Path

import pytest

import mnemesh
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import await_exit, free_port
from tests.support.onnx_models import write_encoder

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

ARRIVAL_S = 60
GUIDE = Path(__file__).parents[3] / "docs/guides/developers/two-machines.md"


@pytest.fixture
def folder(tmp_path):
    yield tmp_path
    assert await_exit(tmp_path, 30) == []


def known(agent, word):
    return {hit.content for hit in agent.recall(word).hits if word in hit.content}


@pytest.mark.parametrize("keeps_all", [True, False], ids=["copies", "no copies"])
def test_a_run_on_two_nodes_is_one_conversation(folder, keeps_all):
    task = "Which operator runs the earliest ferry to Skye on Sundays?"
    result = "Northline does, at 06:40 according to its own document."
    with mnemesh.open(folder / "here") as here, mnemesh.open(folder / "there") as there:
        if not keeps_all:
            for name, node in (("here", here), ("there", there)):
                file = folder / name / "agent.yaml"
                text = file.read_text("utf-8") + "gossip: {keep_all: 0, min_copies: 0}\n"
                file.write_text(text, "utf-8")
                assert node.api.reload().status == "applied"
        launch = here.project("launch")
        joined = there.join(launch.invite(listen=f"127.0.0.1:{free_port()}"), name="laptop")
        lead, newcomer = launch.agent("lead"), launch.agent("newcomer")
        checker = joined.agent("checker")
        steps = [(checker, f"Step {n}: comparing each Sunday ferry to Skye.") for n in range(60)]
        turns = [(lead, task), *steps, (lead, "Anything yet?"), (checker, result)]
        for agent, text in turns:
            agent.append_turns("ferry", [{"role": "assistant", "content": text}], only_new=True)

        ending = f"- agent lead: Anything yet?\n- agent checker on laptop: {result}"
        wait_until(lambda: ending in newcomer.context(task, 300).text, ARRIVAL_S, "the result")
        stored = newcomer.list(filters={"sequence": "ferry"}, limit=100).memories
        expected = [text for agent, text in turns if keeps_all or agent is lead]
        assert [each.content for each in stored] == expected


def test_a_team_shares_corrects_retires_and_erases_and_its_program_runs_again(folder):
    listen = f"127.0.0.1:{free_port()}"
    with mnemesh.open(folder / "here") as here, mnemesh.open(folder / "there") as there:
        launch = here.project("launch")
        researcher = launch.agent("researcher")
        worker = launch.agent("worker")
        finding = researcher.remember("Lumo delivers in two weeks")
        with pytest.raises(mnemesh.Refused, match="pass `listen`"):
            launch.invite()
        ticket = launch.invite(listen=listen)
        planner = there.join(ticket, name="laptop").agent("planner")
        assert known(planner, "Lumo") == {"Lumo delivers in two weeks"}

        with planner.watch(filters={"tags": "supply"}, idle_s=ARRIVAL_S) as inbox:
            worker.remember("Lumo may be bluffing", visibility="private", tags="supply")
            closed = worker.remember("Lumo has closed its plant", replaces=finding, tags="supply")
            assert next(inbox).memory.content == "Lumo has closed its plant"
        assert worker.retire().forgotten == 1
        assert known(planner, "Lumo") == {"Lumo has closed its plant"}

        planner.remember("Lumo has opened again", replaces=closed)
        wait_until(
            lambda: known(researcher, "Lumo") == {"Lumo has opened again"},
            ARRIVAL_S,
            "the correction of the retired agent's finding",
        )
        researcher.remember("Kessa has cells in stock")
        wait_until(lambda: known(planner, "Kessa"), ARRIVAL_S, "the copy")
        assert here.erase_agent("researcher").state == "closed"
        assert known(planner, "Kessa") == set()

        assert there.join(launch.invite(listen=listen)).id == launch.id
        for each in here.api.list_tickets().tickets:
            here.api.revoke_ticket(each.id)

    async def again():  # while the inviter is off
        async with mnemesh.open_async(folder / "there") as there:
            planner = await (await there.join(ticket, name="laptop")).agent("planner")
            return {each.content for each in (await planner.recall("Lumo")).hits}

    assert asyncio.run(again()) == {"Lumo has opened again"}


def test_a_node_with_another_model_is_refused_before_the_ticket_is_used(folder):
    model = write_encoder(folder / "model", {"cell": [1, 0, 0], "[UNK]": [0, 1, 0]})
    with (
        mnemesh.open(folder / "here") as here,
        mnemesh.open(folder / "there", model=model) as there,
    ):
        ticket = here.project("launch").invite(listen=f"127.0.0.1:{free_port()}")
        with pytest.raises(mnemesh.Refused, match="would exchange no memories"):
            there.join(ticket)
        assert [each.state for each in here.api.list_tickets().tickets] == ["open"]


def test_the_two_programs_of_the_guide_cooperate(folder):
    researcher, planner = re.findall(r"^```py\n(.*?)^```$", GUIDE.read_text("utf-8"), re.M | re.S)
    (folder / "researcher.py").write_text(
        researcher.replace("0.0.0.0:3851", f"127.0.0.1:{free_port()}")
    )
    (folder / "planner.py").write_text(planner)
    promised = re.findall(r"# → (.*)", planner)
    assert promised

    def check_planner(ticket):
        command = [sys.executable, "planner.py", ticket]
        shown = subprocess.check_output(command, cwd=folder, text=True, timeout=300)
        assert [each for each in promised if each not in shown] == [], shown

    command = [sys.executable, "researcher.py"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as lab:
        try:
            ticket = lab.stdout.readline().strip()
            check_planner(ticket)
        finally:
            lab.terminate()
    assert await_exit(folder, 30) == []
    check_planner(ticket)
