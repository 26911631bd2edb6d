"""What the model has declared outdated is outdated for the reader too, until that is undone."""

from __future__ import annotations

import pytest

from storage.model import ReadPolicy
from tests.support.contexts import TIERS, move_to
from tests.support.knowledge_calls import apply
from tests.support.memory_calls import post
from tests.support.model_claims import (
    context_of,
    current_claims,
    fact,
    note,
    profile_of,
    profiling_chat,
    proposals,
    settle,
    store,
    tell,
    tick,
    turn_on,
)
from tests.support.services import edge
from tests.support.sessions import append, call

__all__ = ["edge", "profiling_chat"]

pytestmark = pytest.mark.slow

OLD, NEW = "I live in Leipzig.", "Wir sind nach Hamburg gezogen."
LEIPZIG = fact(OLD, "city", "The user lives in Leipzig.")
HAMBURG = fact(NEW, "city", "Der Nutzer ist nach Hamburg gezogen.", replaces="Leipzig")
MARKED = f"[outdated since 2026-06-20: city] {OLD}"


def link(quote, kind, target):
    return {"quote": quote, "source": "The user", "type": kind, "target": target}


async def move(edge, chat):
    """Returns the ids of the old note and of the new one."""
    old = await note(
        edge, chat, "2026-01-12", OLD, LEIPZIG, links=[link(OLD, "lives_in", "Leipzig")]
    )
    new = await note(
        edge, chat, "2026-06-20", NEW, HAMBURG, links=[link(NEW, "lives_in", "Hamburg")]
    )
    return old, new


async def hits(edge, query, **fields):
    return (await post(edge, "memory/recall", query=query, user_id="ann", **fields))["results"]


async def links(edge):
    found = await post(edge, "knowledge/expand", entity="The user", user_id="ann")
    return sorted(each["targetEntityName"] for each in found["dependencies"])


@pytest.mark.parametrize("tier", TIERS)
async def test_the_source_of_a_replaced_claim_is_outdated(edge, chat, tier):
    await move(edge, chat)
    await move_to(edge, tier)
    assert "Leipzig" not in await profile_of(edge)
    first, second, *_ = await hits(edge, "Where do I live?", explain=True)
    assert (first["content"], second["content"]) == (HAMBURG["value"], OLD)
    assert first["score"] == pytest.approx(sum(x["part"] for x in first["explain"].values()), 1e-3)
    assert second["outdated"] == [{"fact": "city", "since": "2026-06-20"}]
    assert [each["content"] for each in await hits(edge, "Where do I live?", limit=1)] == [
        HAMBURG["value"]
    ]
    assert f"2026-01-12:\n- {MARKED}" in await context_of(edge, "Where do I live?")
    assert await links(edge) == ["Hamburg"]


async def test_the_past_is_still_found(edge, chat):
    await move(edge, chat)
    assert (await hits(edge, "Where did I live before?"))[0]["content"] == OLD
    then = await hits(edge, "Where do I live?", as_of="2026-03-01")
    assert {each["content"] for each in then} == {OLD, LEIPZIG["value"]}
    assert not any("outdated" in each for each in then)
    assert "Leipzig" in await profile_of(edge, as_of="2026-03-01")
    assert "outdated" not in await context_of(edge, "Where do I live?", as_of="2026-03-01")


async def remove_successor(edge, chat, verb, target):
    _, new = await move(edge, chat)
    if target == "claim":
        new = (await hits(edge, "Where do I live?"))[0]["id"]
    await post(edge, f"memory/{verb}", id=new, user_id="ann")
    return new


@pytest.mark.parametrize("target", ["text", "claim"])
async def test_deleting_the_successor_undoes_it_all(edge, chat, target):
    new = await remove_successor(edge, chat, "delete", target)
    assert await current_claims(edge) == [LEIPZIG["value"]]
    assert "outdated" not in await context_of(edge, "Where do I live?")
    assert "Leipzig" in await links(edge)
    await post(edge, "memory/recover", id=new, user_id="ann")
    assert await current_claims(edge) == [HAMBURG["value"]]
    assert await links(edge) == ["Hamburg"]


@pytest.mark.parametrize("target", ["text", "claim"])
async def test_forgetting_the_successor_brings_nothing_back(edge, chat, target):
    await remove_successor(edge, chat, "forget", target)
    await settle(edge)
    assert await current_claims(edge) == []
    assert "Leipzig" not in await links(edge)
    assert "Leipzig" not in await profile_of(edge)


async def test_forgetting_the_middle_of_three_values_brings_nothing_back(edge, chat):
    _, middle = await move(edge, chat)
    await note(edge, chat, "2026-07-20", "Now I live in Ulm.", fact("I live in Ulm", "city", "Ulm"))
    await post(edge, "memory/forget", id=middle, user_id="ann")
    assert await current_claims(edge) == ["Ulm"]
    assert "Leipzig" not in await profile_of(edge)


async def test_archiving_the_current_value_brings_nothing_back(edge, chat):
    await move(edge, chat)
    claim_id = (await hits(edge, "Where do I live?"))[0]["id"]
    await apply(edge, ("archive_claim_value", {"attribute": claim_id}), user_id="ann")
    await settle(edge)
    assert await current_claims(edge) == []


async def test_the_rest_of_a_source_stays_true(edge, chat):
    text = "I live in Leipzig with Jonas and our cat Miso. I am allergic to wasps."
    cat = fact("our cat Miso", "pet", "The user has a cat, Miso.", values="many")
    home = fact("I live in Leipzig with Jonas", "city", "The user lives in Leipzig with Jonas.")
    made = [link(text, "lives_in", "Leipzig"), link(text, "married_to", "Jonas")]
    await note(edge, chat, "2026-01-12", text, home, cat, links=made)
    await note(edge, chat, "2026-06-20", NEW, HAMBURG)
    profile = await profile_of(edge)
    assert ("Leipzig" in profile, "outdated" in profile) == (False, False)
    assert "I am allergic to wasps." in profile
    assert "Miso" in (await hits(edge, "What is my cat called?"))[0]["content"]
    assert HAMBURG["value"] not in [x["content"] for x in (await hits(edge, "my cat Miso"))[:2]]
    assert await links(edge) == ["Jonas"]


async def test_a_fact_that_was_stated_twice_is_outdated_in_both_texts(edge, chat):
    again = "As you know, I live in Leipzig."
    await note(edge, chat, "2026-01-12", OLD, LEIPZIG, links=[link(OLD, "lives_in", "Leipzig")])
    second = await note(edge, chat, "2026-03-01", again, LEIPZIG)
    assert "outdated" not in await context_of(edge, "Where do I live?")
    assert (await current_claims(edge), await links(edge)) == ([LEIPZIG["value"]], ["Leipzig"])
    moved = await note(edge, chat, "2026-06-20", NEW, HAMBURG)
    assert (await context_of(edge, "Where do I live?")).count("[outdated since 2026-06-20") == 2
    await post(edge, "memory/forget", id=second, user_id="ann")
    await post(edge, "memory/delete", id=moved, user_id="ann")
    assert (await current_claims(edge), await links(edge)) == ([LEIPZIG["value"]], ["Leipzig"])


async def test_the_reply_that_repeats_a_source_is_outdated_too(edge, chat):
    await tell(edge, chat, [OLD, "Leipzig is a fine place to live."], LEIPZIG)
    await tell(edge, chat, NEW, HAMBURG | {"replaces": "K1"})
    lines = [x for x in (await context_of(edge, "Where do I live?")).split("\n") if "Leipzig" in x]
    assert [each.startswith("- [outdated since 2026-08-01: city]") for each in lines] == [True] * 2


async def test_a_later_reply_is_outdated_unless_it_follows_the_change(edge, chat):
    replies = ["Noted.", "Then try the market of Leipzig.", "So it is Halle, not Leipzig."]
    said = [OLD, replies[0], "Where can I shop?", replies[1], "I live in Halle.", replies[2]]
    await tell(edge, chat, said, LEIPZIG, fact(said[4], "city", "The user lives in Halle."))
    context = await context_of(edge, "Leipzig")
    assert f"city] assistant: {replies[1]}" in context
    assert f"- assistant: {replies[2]}" in context


async def test_a_text_that_arrives_late_is_outdated_at_once(edge, chat):
    await note(edge, chat, "2026-06-20", NEW, HAMBURG)
    await note(edge, chat, "2026-01-12", OLD, LEIPZIG, links=[link(OLD, "lives_in", "Leipzig")])
    assert MARKED in await context_of(edge, "Where do I live?")
    assert await links(edge) == []


async def test_one_text_can_end_several_claims(edge, chat):
    old = "I work at Helio as an analyst. Petra is my manager. Jonas works at Helio too."
    new = "I left for Nordlicht."
    await note(
        edge,
        chat,
        "2026-01-20",
        old,
        fact("I work at Helio", "employer", "The user works at Helio."),
        fact("as an analyst", "job", "The user is an analyst."),
        fact("Petra is my manager", "role", "Petra is the user's manager.", entity="Petra"),
        fact("Jonas works at Helio", "employer", "Jonas works at Helio.", entity="Jonas"),
    )
    left = fact(new, "employer", "The user left for Nordlicht.", replaces="analyst Petra")
    successor = await note(edge, chat, "2026-05-29", new, left)
    assert await current_claims(edge) == ["Jonas works at Helio.", left["value"]]
    await post(edge, "memory/delete", id=successor, user_id="ann")
    assert len(await current_claims(edge)) == 4


async def test_two_claims_that_end_the_same_one_do_not_end_each_other(edge, chat):
    old = fact("I am allergic to penicillin", "allergy", "The user is allergic to penicillin.")
    await note(edge, chat, "2026-01-27", old["quote"], old)
    text = "It is sulfa that I am allergic to. Penicillin is fine."
    new = [
        fact("It is sulfa", "allergy", "The user is allergic to sulfa.", replaces="penicillin"),
        fact("Penicillin is fine", "tolerance", "Penicillin is fine.", replaces="penicillin"),
    ]
    await note(edge, chat, "2026-03-26", text, *new)
    assert await current_claims(edge) == sorted(each["value"] for each in new)


async def test_the_successor_is_the_claim_with_the_same_key(edge, chat):
    old = fact("My boss is Marcus", "manager", "The user's boss is Marcus.")
    await note(edge, chat, "2026-05-14", old["quote"], old)
    text = "Marcus left for Seattle, I report to Annika now"
    left = fact("Marcus left for Seattle", "job", "Marcus left for Seattle.", entity="Marcus")
    new = fact("I report to Annika", "manager", "The user reports to Annika.")
    await note(edge, chat, "2026-07-01", text, *(x | {"replaces": "boss"} for x in (left, new)))
    successor = "SELECT n.content FROM claims o JOIN claims n ON n.id = o.superseded_by"
    assert await edge.world.value(successor) == new["value"]


async def test_a_claim_can_end_an_earlier_one_of_the_same_answer(edge, chat):
    said = ["I am allergic to hazelnuts.", "Noted.", "Sorry, it is walnuts, not hazelnuts."]
    first = fact(said[0], "allergy", "The user is allergic to hazelnuts.", values="many")
    second = fact(said[2], "allergy", "The user is allergic to walnuts.", values="many")
    await tell(edge, chat, said, first, second | {"replaces": "C1"})
    assert await current_claims(edge) == [second["value"]]
    assert said[0] not in await profile_of(edge)


async def test_a_fact_that_borrowed_a_name_outlives_the_claim_that_lent_it(edge, chat):
    graz = fact("Katrin is in Graz", "city", "Katrin is in Graz.", entity="Katrin")
    baby = fact("Kati had a baby", "child", "Katrin had a baby.", entity="Katrin")
    ulm = fact("Katrin moved to Ulm", "city", "Katrin moved to Ulm.", entity="Katrin")
    for day, each in (("2026-01-12", graz), ("2026-02-25", baby), ("2026-06-01", ulm)):
        await note(edge, chat, day, each["quote"], each)
    assert await current_claims(edge) == [baby["value"], ulm["value"]]


async def test_replacing_a_text_spares_the_facts_that_only_borrowed_a_name(edge, chat):
    sister = fact("My sister Ines lives in Kiel", "sister", "The user's sister is Ines.")
    allergy = fact("My sister is allergic to nuts", "allergy", "Ines is allergic to nuts.")
    lender = await note(edge, chat, "2026-01-12", sister["quote"], sister)
    await note(edge, chat, "2026-02-12", allergy["quote"], allergy | {"entity": "Ines"})
    await store(edge, "My sister Ines lives in Bonn", user_id="ann", replaces=[lender])
    assert await current_claims(edge) == [allergy["value"]]
    assert "outdated" not in await context_of(edge, "What is my sister allergic to?")


FIFTY = fact("I take 50 mg of sertraline", "medication", "The user takes 50 mg of sertraline.")
HUNDRED = fact("I now take 100 mg", "medication", "The user takes 100 mg of sertraline.")
AGAIN = HUNDRED | {"value": "The user takes 100 mg."}


async def raise_the_dose(edge, chat):
    """Returns the id of the first note, which has lent the name of the drug to the second."""
    lender = await note(edge, chat, "2026-01-12", FIFTY["quote"], FIFTY)
    await note(edge, chat, "2026-03-12", HUNDRED["quote"], HUNDRED)
    return lender


async def test_a_text_is_read_again_when_its_lender_is_deleted(edge, chat):
    lender = await raise_the_dose(edge, chat)
    await post(edge, "memory/delete", id=lender, user_id="ann")
    chat.script.append({"claims": [AGAIN]})
    await tick(edge)
    assert await current_claims(edge) == [AGAIN["value"]]
    await post(edge, "memory/recover", id=lender, user_id="ann")
    assert HUNDRED["value"] not in await current_claims(edge)
    assert AGAIN["value"] in await current_claims(edge)


async def test_an_outdated_text_stays_so_when_its_lender_is_forgotten(edge, chat):
    lender = await raise_the_dose(edge, chat)
    stop = fact(
        "I stopped sertraline", "medication", "The user stopped sertraline.", replaces="100"
    )
    await note(edge, chat, "2026-06-12", stop["quote"], stop)
    await post(edge, "memory/forget", id=lender, user_id="ann")
    chat.script.append({"claims": [AGAIN]})
    await tick(edge)
    assert await current_claims(edge) == [stop["value"]]
    assert f"medication] {HUNDRED['quote']}" in await context_of(edge, "Do I take 100 mg?")


async def test_an_added_detail_outdates_nothing(edge, chat):
    await note(edge, chat, "2026-01-12", OLD, LEIPZIG)
    text = "I live in the south of Leipzig."
    await note(
        edge, chat, "2026-03-01", text, fact(text, "city", text.replace("I live", "The user lives"))
    )
    assert "outdated" not in await context_of(edge, "Where do I live?")


async def test_an_announced_end_leaves_the_fact_and_its_link_until_then(edge, chat):
    await note(edge, chat, "2026-01-12", OLD, LEIPZIG, links=[link(OLD, "lives_in", "Leipzig")])
    text = "I live in Leipzig until 31 October."
    limited = fact(text, "city", "The user lives in Leipzig until 31 October.", until="2026-10-31")
    await note(edge, chat, "2026-07-01", text, limited)
    assert await links(edge) == ["Leipzig"]
    assert "since" not in await context_of(edge, "Where do I live?")
    edge.world.pass_time(days=100)
    assert f"[over since 2026-11-01: city] {OLD}" in await context_of(edge, "Where do I live?")


DRUG = fact("The doctor gave me ibuprofen", "medication", "The doctor gave the user ibuprofen.")


async def test_a_stopped_medication_ends(edge, chat):
    await note(edge, chat, "2026-04-18", DRUG["quote"], DRUG)
    text = "I stopped the pills in May."
    stop = fact(text, "medication", "The user stopped the pills in 2026-05.", date="2026-05")
    await note(edge, chat, "2026-07-20", text, stop | {"replaces": "ibuprofen"})
    assert await current_claims(edge) == [stop["value"]]
    assert "[outdated since 2026-05: medication]" in await context_of(edge, "ibuprofen")


@pytest.mark.parametrize("text", ["I take statin now.", "Statin is what I take."])
async def test_an_overruled_verdict_waits_for_a_reviewer(edge, chat, text):
    await note(edge, chat, "2026-04-18", DRUG["quote"], DRUG)
    other = fact(text, "medication", "The user takes statin.", replaces="ibuprofen")
    await note(edge, chat, "2026-07-20", text, other)
    assert await current_claims(edge) == [DRUG["value"], other["value"]]
    (waiting,) = await proposals(edge, user_id="ann")
    assert DRUG["value"] in waiting["rationale"]
    state = (await edge.get("/api/pipeline")).json()["language_model"]
    assert state["toReview"] == [
        {"agent": "default", "isOfUser": True, "userId": "ann", "count": 1}
    ]
    await post(edge, f"ontology/proposals/{waiting['id']}/apply", user_id="ann")
    assert await current_claims(edge) == [other["value"]]


async def test_a_small_context_has_what_is_true_instead_and_what_the_prompt_names(edge, chat):
    relatives = [f"{x}{y} is a cousin" for x in ("Al", "Be", "Ce", "Do") for y in "bcdfghklmn"]
    trivia = [fact(x, "relation", f"{x} of the user.", entity=x.split()[0]) for x in relatives]
    await note(edge, chat, "2026-01-01", ". ".join(relatives), *trivia)
    boss = fact("My boss is Feldman", "manager", "The user's boss is Feldman.")
    trip = fact("I am in Oslo on 3 May", "trip", "The user is in Oslo.", until="2026-05-03")
    new = fact("Nguyen owns the clinic", "manager", "Nguyen owns the clinic.")
    for day, each in (("2026-01-09", boss), ("2026-04-01", trip), ("2026-05-13", new)):
        await note(edge, chat, day, each["quote"], each)
    context = await context_of(edge, "Who is my boss?", max_tokens=120)
    assert "Nguyen" in context
    assert "- My boss is Feldman" not in context
    assert "Oslo" in await context_of(edge, "Which trips did I take?", max_tokens=120)


async def test_a_summary_that_has_seen_the_change_is_not_outdated(edge, chat):
    said = [OLD, "Noted.", "Sorry, not Leipzig: I live in Halle."]
    await append(edge, "s", *said, user_id="ann")
    halle = fact("I live in Halle", "city", "The user lives in Halle.")
    sentence = {"quote": said[2], "sentence": "The user lives in Halle, not Leipzig."}
    chat.script += [{"claims": [LEIPZIG, halle], "sentences": [sentence]}] * 2
    await call(edge, "end", session="s", user_id="ann")
    await tick(edge)
    assert f"\n- {sentence['sentence']}" in await context_of(edge, "", sections=["summary"])


async def test_no_limit_drops_a_fact(edge, chat):
    things = [f"item{letter}{other}" for letter in "abcdefgh" for other in "abcdefghij"]
    claims = [
        fact(each, "interest", each, aspect="things" if at < 55 else each, values="many")
        for at, each in enumerate(things)
    ]
    await note(edge, chat, "2026-01-12", " ".join(things), *claims)
    assert await current_claims(edge) == things


async def test_a_private_value_outdates_no_global_text(edge, chat):
    await turn_on(edge, chat, private=True, apply=True)
    project = await edge.world.project("team")
    for name in ("lead", "coder"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    for text, visibility in (
        ("Lumo costs 40 euros.", "global"),
        ("Lumo costs 55 euros.", "private"),
    ):
        await store(edge, text, agent_id="lead", visibility=visibility)
        chat.script.append({"claims": [fact(text, "price", f"Price: {text}", entity="Lumo")]})
        await tick(edge)
    for name, is_owner in (("lead", True), ("coder", False)):
        found = await post(edge, "context", query="What does Lumo cost?", agent_id=name)
        assert ("outdated" in found["text"], "55" in found["text"]) == (False, is_owner)
