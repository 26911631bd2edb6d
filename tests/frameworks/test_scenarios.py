"""What every adapter has to do in ordinary use. `--framework` chooses one of the `drivers`."""

from __future__ import annotations

import logging
import random

import pytest
from drivers import REASONING, Part

from mnemesh import NodeUnavailable, Refused, without_user

FERRY = "The ferry leaves at nine"
QUESTION = "When does the ferry leave?"


def prompt_for(driver, client, said, answer="Noted", **fields):
    part = Part(client, answer, **fields)
    assert driver.run(part, said) == answer
    return part.prompts[0]


def stored(client, user_id=None):
    """The texts that a recall can find, as one. Items are a framework's own state."""
    memories = client.list(limit=200, user_id=user_id).memories
    return "\n".join(each.content for each in memories if each.type != "item")


def warnings(caplog):
    found = [each for each in caplog.records if each.name == "mnemesh.adapters"]
    caplog.clear()
    return [each.getMessage() for each in found if each.levelno == logging.WARNING]


def check_run_without_node(driver, client, caplog):
    assert FERRY not in prompt_for(driver, client, QUESTION, "I do not know")
    not_recalled, not_stored = (each for each in warnings(caplog) if "writes wait" not in each)
    assert "no context was recalled" in not_recalled
    assert "waits in the spool" in not_stored


def test_an_outage_stops_only_a_run_that_needs_its_state(driver, own_node, caplog):
    client = own_node.client(connect_timeout_s=1 if driver.HOLDS_STATE else 600)
    client.remember(FERRY)
    assert FERRY in prompt_for(driver, client, QUESTION)
    with own_node.stopped():
        if driver.HOLDS_STATE:
            with pytest.raises(NodeUnavailable):
                driver.run(Part(client, context=""), QUESTION)
        else:
            # The client alone would wait for longer than this test may take.
            for each in (client, own_node.client(connect_timeout_s=600)):
                check_run_without_node(driver, each, caplog)
            strict = Part(client, options={"strict": True})
            with pytest.raises(NodeUnavailable):
                driver.run(strict, QUESTION)
            assert strict.prompts == []
    assert FERRY in prompt_for(driver, client, QUESTION, "At nine, from pier four")
    assert "pier four" in stored(client)
    assert ("I do not know" in stored(client)) is not driver.HOLDS_STATE
    assert [each for each in warnings(caplog) if "writes wait" not in each] == []


def test_a_refusal_is_raised_and_the_run_is_not_repeated(driver, own_node):
    own_node.client().project("shop").agent("reader")
    token = own_node.client().api.issue_token(role="readonly", scope={"agent": "reader"})
    part = Part(own_node.client(token=token.token))
    with pytest.raises(Refused, match="permission"):
        driver.run(part, QUESTION)
    assert len(part.prompts) <= 1


def test_exchanges_outlast_a_revoked_token_unless_their_user_is_erased(driver, own_node):
    admin = own_node.client()
    desk = admin.project("shop").agent("desk")
    revoked, new = (admin.api.issue_token(role="agent", scope={"agent": "desk"}) for _ in range(2))
    admin.api.revoke_token(revoked.id)
    strict = {} if driver.HOLDS_STATE else {"strict": True}
    part = Part(own_node.client(token=revoked.token), options=strict)
    with pytest.raises(Refused, match="revoked"):
        driver.run(part, QUESTION)
    assert part.prompts == []
    if not driver.HOLDS_STATE:
        for user_id in ("ann", "ben"):
            client = own_node.client(token=revoked.token)
            prompt_for(driver, client, f"I am {user_id}, and I like tea", user_id=user_id)
        assert desk.erase_user("ann").complete
        mended = own_node.client(token=new.token)
        assert "I am ben" in prompt_for(driver, mended, "What do I like?", user_id="ben")
        assert (stored(desk, "ann"), stored(desk, "ben").count("I am ben")) == ("", 1)


def report(dice):
    """About 900 words."""
    goods = ["butter", "yeast", "sugar", "eggs", "milk", "salt", "cocoa", "honey", "boxes"]
    trends = ["rose slightly", "fell a little", "did not move", "varied by region"]
    steps = ["ask for a second offer", "keep the order", "renegotiate", "watch the stock"]
    return "\n".join(
        f"The price of {dice.choice(goods)} {dice.choice(trends)}, we used "
        f"{dice.randint(10, 900)} kilos, and purchasing should {dice.choice(steps)}."
        for _ in range(50)
    )


def test_twenty_runs_of_a_task_keep_a_colleagues_finding_within_a_budget(driver, team):
    finding = "The flour supplier Aldermill raises its prices by nine percent in March"
    team.researcher.remember(finding)
    team.await_copy(finding)
    task = "Write the bakery's purchasing report of week {}. Cover suppliers, prices and risks."
    dice = random.Random(1)
    prompts = [prompt_for(driver, team.planner, task.format(n), report(dice)) for n in range(1, 21)]
    assert [n for n, prompt in enumerate(prompts, 1) if finding not in prompt] == []
    assert max(map(len, prompts)) - len(prompts[0]) <= 4 * 2_000
    assert "kilos" in prompts[-1]  # the earlier reports have their share too
    assert stored(team.planner).count("Aldermill") == 1


def test_a_users_correction_and_rule_outlast_many_repetitions(driver, team):
    def chat(said, answer="Noted"):
        return prompt_for(driver, team.researcher, said, answer, user_id="ann")

    chat("My delivery address is 3 Reed Lane in Ely")
    chat("Please never deliver on Mondays, I am away then")
    for thing in ["kettle", "lamp", "rug", "scarf", "clock", "vase", "stool", "basket"] * 2:
        chat(f"Order a {thing} and send it to me", f"I will send the {thing} to 3 Reed Lane, Ely.")
    chat("I have moved, I now live at 8 Quay Street in Hull")
    prompt = chat("Order a mug and send it to me")
    assert "Quay Street" in prompt
    assert "Mondays" in prompt
    with without_user():
        assert "Quay Street" not in prompt_for(driver, team.researcher, "Where do I live?")


def test_a_helper_on_another_node_stores_for_the_user(driver, team, visitors):
    def run(user_id, text):
        helper = Part(team.planner, "Planned")
        part = Part(team.researcher, user_id=user_id, helper=helper)
        driver.run(part, text)
        assert "Planned" in part.prompts[-1]
        visitors.prompts += [*part.prompts, *helper.prompts]

    visitors.serve(run)


def test_a_streamed_answer_is_stored_once_and_whole(driver, team):
    team.researcher.remember(FERRY)
    answer = "It leaves from the northern pier"
    part = Part(team.researcher, answer)
    assert driver.run(part, QUESTION, stream=True) == answer
    assert FERRY in part.prompts[0]
    found = stored(team.researcher)
    assert [found.count(each) for each in (QUESTION, answer, answer[:7], FERRY)] == [1, 1, 1, 1]


def test_a_tools_output_and_reasoning_are_not_stored(driver, team):
    team.researcher.remember(FERRY)
    part = Part(team.researcher, "It is on time", tool_output="Internal timetable 7731")
    assert driver.run(part, QUESTION) == "It is on time"
    assert "7731" in part.prompts[1]
    assert [prompt.count(FERRY) for prompt in part.prompts] == [1, 1]
    found = stored(team.researcher)
    assert [found.count(each) for each in (QUESTION, "on time", "7731", REASONING)] == [1, 1, 0, 0]


def test_a_users_chat_ends_with_its_ttl_and_a_note_stays(driver, own_node):
    client = own_node.client()
    with without_user():  # the tests share this agent
        client.remember("The shop opens at seven")
    prompt_for(driver, client, "I take insulin", "I will mind your insulin", user_id="cleo")
    assert "insulin" in prompt_for(driver, client, "What do I take?", user_id="cleo")
    own_node.pass_ttl()
    assert "insulin" not in str(client.api.export_memories(user_id="cleo"))
    prompt = prompt_for(driver, client, "What do I take? When does the shop open?", user_id="cleo")
    assert "insulin" not in prompt
    assert "seven" in prompt


@pytest.mark.parametrize("way", ["plain", "stream", "delegation"])
def test_a_run_stores_nothing_once_its_user_is_erased(driver, team, visitors, way):
    ann, hers = next(iter(visitors.markers.items()))

    def erase_once():
        if len(part.prompts) == 1:
            assert team.project.erase_user(ann).complete

    part = Part(team.researcher, f"Bye, {hers}", ann, "Done", on_prompt=erase_once)
    if way == "delegation":
        part.tool_output, part.helper = None, Part(team.colleague, f"She takes {hers}")
    assert driver.run(part, f"My medicine is {hers}", stream=way == "stream") == part.answer
    assert visitors.tables_with(hers) == []
    prompt_for(driver, team.researcher, "My medicine is aspirin", user_id=ann)
    assert "aspirin" in stored(team.researcher, ann)


def test_an_erased_user_is_in_no_prompt_and_no_table_and_can_return(driver, team, visitors):
    (ann, hers), (ben, his) = visitors.markers.items()
    shared = {"visibility": "global"}
    for user_id, marker in visitors.markers.items():
        said = f"My medicine is {marker}"
        prompt_for(driver, team.researcher, said, user_id=user_id, options=shared)
        team.await_copy(marker, user_id, or_item=False)  # a context leaves items out
        assert marker in prompt_for(driver, team.planner, "What is my medicine?", user_id=user_id)
    assert team.project.erase_user(ann).complete
    assert visitors.tables_with(hers) == []
    assert hers not in prompt_for(driver, team.planner, "My medicine is aspirin", user_id=ann)
    assert "aspirin" in prompt_for(driver, team.planner, "What is my medicine?", user_id=ann)
    assert his in prompt_for(driver, team.planner, "What is my medicine?", user_id=ben)
