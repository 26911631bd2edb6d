"""An adapter beside OpenInference, which `--tracing` starts before or after it."""

from __future__ import annotations

import pytest
from drivers import Part

from mnemesh import without_user

FERRY = "The ferry leaves at nine"


def check_run_stays_the_users(driver, team, said):
    helper = Part(team.colleague, "Planned")
    driver.run(Part(team.researcher, user_id="ann", helper=helper), said)
    assert said in str(team.texts(team.colleague, "ann"))
    assert said not in str(team.texts(team.colleague))


@pytest.mark.parametrize("stream", [False, True])
def test_a_run_has_its_memory_and_is_traced(driver, tracer, team, stream):
    team.researcher.remember(FERRY)
    part = Part(team.researcher, user_id="ann")
    tracer.take_kinds()
    assert driver.run(part, "When does the ferry leave?", stream=stream) == "Noted"
    assert FERRY in part.prompts[0]
    assert {"AGENT", "CHAIN"} & {*tracer.take_kinds()}


def test_a_tracer_can_stop_and_start_again(driver, tracer, team, caplog):
    check_run_stays_the_users(driver, team, "I keep bees")
    for said in ("I take insulin", "I take lithium"):
        tracer.stop()
        tracer.take_kinds()
        check_run_stays_the_users(driver, team, said)
        assert not any(tracer.take_kinds())
        tracer.start()
        check_run_stays_the_users(driver, team, f"{said} daily".swapcase())
        assert any(tracer.take_kinds())
    with without_user():
        driver.run(Part(team.researcher), FERRY)
    assert FERRY in str(team.texts(team.colleague))
    assert [each for each in caplog.records if each.name == "mnemesh.adapters"] == []
