"""What a coding assistant gets from the earlier work in its repository."""

from __future__ import annotations

from datetime import timedelta

import pytest

from node.contexts.callers import MAX_START_CHARS
from storage.model import ReadPolicy
from tests.support.contexts import TIERS, move_to
from tests.support.memory_calls import post
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

HERE = {"repository": "shop"}
ROUNDING = (
    "Invoices are off by a cent now and then",
    "The cause is that VAT was rounded for each line of an invoice. The tax office wants it "
    "rounded once for the whole invoice, half to even, which round_invoice now does. My test "
    "has three lines of 0.335, which used to be off by a cent.",
)
ASKED = "A customer says the VAT on her invoice is off by a cent"
PARTS = ("cart", "search", "login", "mailer", "stock", "wishlist", "coupon", "review", "footer")


def chore(part):
    return (
        f"Do we have tests for the {part}?",
        f"There were none for the {part}, so I have written some. They check the usual case, an "
        "empty input and a very long one. All of them pass, and so does the linter. I did not "
        "change any code outside the folder of the tests, and I have not committed anything yet.",
    )


async def work(edge: Edge, session: str, *texts, days_ago: float = 9, **fields) -> list[str]:
    """Store turns of the user and the assistant in turn; a pair names the role of its text."""
    start = edge.world.now[0] - timedelta(days=days_ago)
    messages = []
    for number, text in enumerate(texts):
        role, text = text if isinstance(text, tuple) else (("user", "assistant")[number % 2], text)
        said = start + timedelta(seconds=number)
        messages.append({"role": role, "content": text, "created_at": said.isoformat()})
    fields = {"metadata": HERE, "visibility": "private", "only_new": True} | fields
    return (await post(edge, "sessions/append", session=session, messages=messages, **fields))[
        "ids"
    ]


@pytest.fixture
async def shop(edge: Edge) -> Edge:
    """A repository with some routine work."""
    await work(edge, "chores", *(text for part in PARTS for text in chore(part)), days_ago=20)
    return edge


async def context(edge: Edge, prompt: str = "", **fields):
    """As the hook asks."""
    asked = HERE | {"session": "now", "own_turns": False, "query": prompt}
    if prompt:
        asked["sections"] = ["constraints", "profile", "memories"]
    return await post(edge, "context", **asked | fields)


async def lines(edge: Edge, prompt: str = "", **fields) -> list[str]:
    parts = (await context(edge, prompt, **fields))["parts"]
    return [f"{each['label']}: {each['content']}" for each in parts]


async def section(edge: Edge, name: str, **fields) -> list[str]:
    parts = (await context(edge, **fields))["parts"]
    return [each["content"] for each in parts if each["section"] == name]


# With a prompt


@pytest.mark.parametrize("tier", TIERS)
async def test_a_prompt_gets_a_request_with_its_outcome(shop, tier):
    await work(shop, "vat", *ROUNDING)
    await move_to(shop, tier)
    assert await lines(shop, ASKED) == [f"user: {ROUNDING[0]}", f"assistant: {ROUNDING[1]}"]


@pytest.mark.parametrize(
    "prompt",
    ["yes, do 1", "Do we have tests for this?", "weiter", "好的", "да", "Paint the logo green"],
)
async def test_a_prompt_without_a_known_subject_gets_nothing(shop, prompt):
    await work(shop, "earlier", prompt.replace("logo green", "van"), ROUNDING[1], days_ago=5)
    assert await lines(shop, prompt) == []


@pytest.mark.parametrize("answers", [(), ("Done.",)])
async def test_a_request_without_an_outcome_is_not_given(shop, answers):
    await work(shop, "vat", "Round the VAT once for each invoice, not by a cent a line", *answers)
    assert await lines(shop, ASKED) == []


@pytest.mark.parametrize(
    "said",
    [
        ("Which port does the staging database use?", "It is 6543."),
        ("The staging database uses port 6543", "Noted."),
    ],
)
async def test_a_short_exchange_is_given_for_the_question_that_it_answers(shop, said):
    await work(shop, "port", *said)
    assert "6543" in " ".join(await lines(shop, "Which port does the staging database use?"))


async def test_the_narration_that_an_earlier_release_stored_is_left_out(shop):
    steps = ["Let me look at how the VAT of an invoice is off by a cent.", "Now the tests."]
    narration = [("assistant", each) for each in steps]
    await work(shop, "vat", ROUNDING[0], *narration, ("assistant", ROUNDING[1]))
    assert await lines(shop, ASKED) == [f"user: {ROUNDING[0]}", f"assistant: {ROUNDING[1]}"]


@pytest.mark.parametrize("tier", TIERS)
async def test_a_task_comes_with_the_outcome_of_its_last_attempt(shop, tier):
    failed = "I now store the amounts of an invoice as decimals, so no cent of VAT gets lost. " * 7
    attempts = (f"{failed}That should fix it.", "Same error as before", "I cleared the cache.")
    later = ("It still fails", ROUNDING[1], *chore("banner"))
    await work(shop, "vat", ROUNDING[0], *attempts, *later)
    await move_to(shop, tier)
    expected = [f"user: {ROUNDING[0]}", "user: It still fails", f"assistant: {ROUNDING[1]}"]
    assert await lines(shop, ASKED) == expected


async def test_a_failure_of_something_else_ends_a_task(shop):
    other = "Thanks, that works. Different thing: the dark mode is not working on Safari"
    await work(shop, "vat", *ROUNDING, other, chore("dark mode")[1])
    assert await lines(shop, ASKED) == [f"user: {ROUNDING[0]}", f"assistant: {ROUNDING[1]}"]


async def test_the_line_of_a_session_tells_that_its_work_was_reverted(shop):
    await work(shop, "vat", *ROUNDING, "no, revert that", "Reverted.", days_ago=1)
    assert (await section(shop, "summary"))[0].endswith("… user: no, revert that …")


async def test_an_attempt_that_stayed_the_last_comes_with_its_failure(shop):
    await work(shop, "vat", *ROUNDING, "That didn't help")
    assert "user: That didn't help" in await lines(shop, ASKED)


async def test_words_deep_in_a_pasted_log_do_not_make_an_exchange_close(shop):
    log = "worker 3 started; heartbeat ok; queue drained\n" * 8 + f"{ASKED}\n" * 3
    await work(shop, "log", f"Why is the docker image so large?\n{log}", chore("image")[1])
    assert await lines(shop, ASKED) == []


async def test_a_choice_stays_with_the_request_that_led_to_it(shop):
    await work(
        shop, "vat", ROUNDING[0], "Shall I round once, or keep the lines?", "once", ROUNDING[1]
    )
    expected = [f"user: {ROUNDING[0]}", "user: once", f"assistant: {ROUNDING[1]}"]
    assert await lines(shop, ASKED) == expected


async def test_the_answer_to_a_forgotten_request_is_given_to_no_other(shop):
    ids = await work(shop, "vat", *chore("basket"), *ROUNDING)
    await post(shop, "memory/forget", ids=[ids[2]])
    assert await lines(shop, ASKED) == []


@pytest.mark.parametrize(
    ("next_request", "is_given"), [("no, revert that", True), ("Now the footer is not dark", False)]
)
async def test_an_outcome_comes_with_the_objection_that_followed_it(shop, next_request, is_given):
    await work(shop, "vat", *ROUNDING, next_request, "Done.")
    found = await lines(shop, ASKED)
    assert f"assistant: {ROUNDING[1]}" in found
    assert (f"user: {next_request}" in found) is is_given


@pytest.mark.parametrize("asked", ["为什么登录页面加载很慢？", "请加快登录页面的加载速度"])
async def test_a_chinese_answer_needs_fewer_characters(shop, asked):
    answer = (
        "登录页面加载很慢的原因是它同步下载了一个很大的字体文件。我已经把字体改为异步加载，"
        "并且只保留常用的字符。现在页面在一秒之内就能显示出来，测试也都通过了。"
    )
    await work(shop, "login", asked, answer)
    assert await lines(shop, asked) == [f"user: {asked}", f"assistant: {answer}"]


async def test_an_exchange_is_given_once(shop):
    await work(shop, "vat", *ROUNDING)
    keys = [each["key"] for each in (await context(shop, ASKED))["parts"]]
    assert len(keys) == 2
    assert await lines(shop, ASKED, exclude=keys) == []


async def test_neither_the_own_session_nor_another_repository_is_quoted(shop):
    await work(shop, "now", *ROUNDING, days_ago=0.01)
    await work(shop, "other", *ROUNDING, metadata={"repository": "bank"})
    assert await lines(shop, ASKED) == []


async def test_a_rule_is_not_repeated_to_the_session_that_states_it(shop):
    await work(shop, "now", "Always use pnpm here.", days_ago=0.01)
    assert await lines(shop, "Always use pnpm here.") == []


async def test_a_later_prompt_gets_less_than_a_new_task(shop):
    for number, kind in enumerate(("credit", "monthly", "printed", "foreign")):
        answer = f"This is about {kind} ones. {ROUNDING[1]}"
        await work(shop, kind, f"{ROUNDING[0]}, if {kind}", answer, days_ago=number + 1)
    prompt = f"{ASKED}. Is it rounded for each line, or half to even?"
    first = await lines(shop, prompt)
    await work(shop, "now", *chore("banner"), days_ago=0.01)
    assert (len(first), len(await lines(shop, prompt))) == (6, 4)


@pytest.mark.parametrize("tier", TIERS)
async def test_a_colleagues_shared_session_is_given_in_the_same_way(edge, tier):
    project = await edge.world.project("team")
    for name in ("ann", "bob"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    shared = {"agent_id": "bob", "visibility": "global"}
    await work(edge, "vat", *chore("cart"), *ROUNDING, *chore("login"), **shared)
    await work(
        edge, "secret", "Is the VAT of Norvik's invoice off by a cent?", "Yes.", agent_id="bob"
    )
    await move_to(edge, tier)
    expected = [f"user (from agent bob): {ROUNDING[0]}", f"agent bob: {ROUNDING[1]}"]
    assert await lines(edge, ASKED, agent_id="ann") == expected
    assert await lines(edge, "Paint the logo green", agent_id="ann") == []


async def test_a_note_comes_when_it_clearly_matches(shop):
    note = "The staging database is called heron-7."
    await post(shop, "memory/remember", content=note, metadata=HERE)
    assert await lines(shop, "Run the migration on the staging database") == [f"None: {note}"]
    assert await lines(shop, "Make the footer a little darker") == []


@pytest.mark.parametrize("tier", TIERS)
async def test_a_caller_that_asks_gets_weaker_matches_too(shop, tier):
    await work(shop, "vat", *ROUNDING)
    await work(shop, "open", "Put the VAT number on the letterhead")
    await move_to(shop, tier)
    assert await lines(shop, "VAT") == []
    text = (await post(shop, "context", query="VAT", **HERE))["text"]
    assert (ROUNDING[1] in text, "letterhead" in text) == (True, True)


# At the start


@pytest.mark.parametrize(
    ("said", "quoted"),
    [
        ("Always use pnpm here.", "Always use pnpm here."),
        ("Never edit generated files. Can you fix the chart?", "Never edit generated files. …"),
        ("When you commit, never add a trailer.", "When you commit, never add a trailer."),
        ("We decided to keep the queue in SQLite.", "We decided to keep the queue in SQLite."),
        ("I prefer small commits.", "I prefer small commits."),
        ("Schreibe Kommentare ab jetzt immer auf Englisch.", "auf Englisch."),
    ],
)
async def test_an_explicit_rule_comes_at_each_start(shop, said, quoted):
    await work(shop, "rule", said, "Understood.", days_ago=300)
    (rule,) = await section(shop, "profile")
    assert rule.endswith(quoted)


@pytest.mark.parametrize(
    "said",
    [
        "ok i am logged in",
        "only push the docs folder",
        "Don't touch the migrations.",
        "I like option 2",
        "always fill in the name?",
        "but we only commit if a file has changed, right?",
        "so far we only use it in the hooks",
        "Write a script that edits a file, do not commit but check the branch",
        "For this task only, never touch the CSS.",
        "Don't push anything today.",
        "Is this right:\n+  // Always use the cached value\nIt looks odd to me.",
        "Implement this plan:\n\n"
        + "Move the helper into its own module.\n" * 40
        + "Never skip a step.",
    ],
)
async def test_what_holds_only_for_its_task_is_no_rule(shop, said):
    await work(shop, "task", said, "Understood.")
    assert await section(shop, "profile") == []


async def test_neither_a_pick_from_options_nor_the_end_of_a_long_paste_is_a_rule(shop):
    await work(
        shop, "pick", "Where should it go?", "In the menu, or in the footer?", "I prefer menus"
    )
    pieces = [
        ("user", "Move the helper into its own module.\n" * 50),
        ("user", "Never skip a step."),
    ]
    await work(shop, "paste", *pieces)
    assert await section(shop, "profile") == []


@pytest.mark.parametrize("tier", TIERS)
async def test_a_start_has_rules_notes_and_the_last_three_sessions(shop, tier):
    await work(shop, "rule", "Always use pnpm here.", "Understood.", days_ago=1)
    await post(shop, "memory/remember", content="Staging is heron-7.", metadata=HERE)
    await post(shop, "memory/remember", content="Deploy on Mondays.", pinned=True)
    vat = await work(shop, "vat", *ROUNDING, "commit", "Committed.", days_ago=4)
    await work(shop, "two", *chore("basket"), "And the banner?", chore("banner")[1], days_ago=3)
    await work(shop, "nothing", "ok i am logged in", "Great.", days_ago=2)
    await move_to(shop, tier)
    assert await section(shop, "profile") == ["Deploy on Mondays.", "Always use pnpm here."]
    assert await section(shop, "recent") == ["Staging is heron-7."]
    latest, earlier, earliest = await section(shop, "summary")
    assert f"] user: {chore('basket')[0]} … user: And the banner? … assistant: There" in latest
    assert earlier.startswith(f"[{vat[1][:8]}] user: {ROUNDING[0]} … assistant: The cause is that")
    assert chore(PARTS[0])[0] in earliest
    assert all(len(each) < 300 and "\n" not in each for each in (latest, earlier, earliest))


async def test_the_receipt_of_a_command_is_no_outcome(shop):
    receipt = "I have committed the change to the invoices and pushed the branch. " * 9
    await work(shop, "vat", *ROUNDING, days_ago=4)
    said = [{"role": "assistant", "name": "script", "content": "/commit"}]
    said.append({"role": "assistant", "content": receipt})
    await post(shop, "sessions/append", session="vat", messages=said, metadata=HERE, only_new=True)
    assert "The cause is that" in (await section(shop, "summary"))[0]
    assert await lines(shop, ASKED) == [f"user: {ROUNDING[0]}", f"assistant: {ROUNDING[1]}"]


async def test_what_does_not_fit_into_a_start_comes_with_the_first_prompt(shop):
    rules = [f"Changes to the {part} need a review. " * 8 for part in PARTS]
    for rule in rules:
        await post(shop, "memory/remember", content=rule, pinned=True)
    start = await context(shop)
    keys = [each["key"] for each in start["parts"]]
    first = await context(shop, "hello", exclude=keys)
    assert len(start["text"]) <= MAX_START_CHARS
    assert [(start["text"] + first["text"]).count(each.strip()) for each in rules] == [1] * len(
        rules
    )


async def test_the_first_piece_of_a_long_answer_ends_a_session(edge):
    said = edge.world.now[0].isoformat()
    texts = [f"{word} " * 300 for word in ("Result", "Details")]
    messages = [{"role": "user", "content": "Review the branch"}]
    messages += [{"role": "assistant", "content": each, "created_at": said} for each in texts]
    messages[0]["created_at"] = said
    await post(edge, "sessions/append", session="long", messages=messages, metadata=HERE)
    (summary,) = await section(edge, "summary")
    assert ("Result" in summary, "Details" in summary) == (True, False)
