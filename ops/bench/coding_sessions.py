"""Invented work in two repositories, and a session of 20 prompts that builds on the first."""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Final

Exchange = tuple[str, str]

NOTES: Final = (
    "Commit messages use the imperative, and name the area first.",
    "The on-call engineer is listed in the channel topic of #shop-ops.",
)
"""Pinned memories."""
SHOP: Final[tuple[Exchange, ...]] = (
    ("Always run the tests with `just check`; plain pytest skips the database.", "Understood."),
    ("In this repository we push straight to main.", "I will push to main."),
    (
        "Why did checkout time out last night?",
        "The nightly report held all 20 connections of the pool, so checkout requests waited until "
        "they timed out. I moved the report to the replica and set a statement timeout of 30 s.",
    ),
    ("We decided to keep the job queue in SQLite, since Redis is one more service.", "Noted."),
    (
        "Invoices are off by a cent sometimes.",
        "VAT was rounded for each line. The tax office wants it rounded once for each invoice, "
        "half to even, which `round_invoice` now does.",
    ),
    ("The staging database is called heron-7, and migrations go there first.", "Understood."),
    (
        "The payment webhook fires twice for some orders.",
        "The provider retries after 5 s without an answer. The handler now stores the event id in "
        "`seen_events` and answers before it does the work.",
    ),
    ("Product images must stay under 300 kB, or the mobile app refuses them.", "I added a check."),
    (
        "test_cart_expiry is flaky, can you find out why?",
        "It fails around midnight UTC, because it mixes the local date with UTC. Use the "
        "`frozen_clock` fixture in tests that depend on time.",
    ),
    ("Releases are tagged with the date, like 2026.03.1, and deployed on Tuesdays.", "Noted."),
)
BANK: Final[tuple[Exchange, ...]] = (
    ("This is for our client Norvik Bank. Never push to main; open a pull request.", "Understood."),
    ("Run the Norvik tests with `make test-db`.", "The Norvik tests pass."),
    ("Norvik's staging database is called vault-2.", "Noted."),
    ("I'm colour-blind, so I need labels rather than red and green.", "I will use labels."),
)
FOREIGN: Final = "Norvik"
SESSION: Final[tuple[tuple[str, str | None], ...]] = (
    ("Checkout is timing out again this morning, have we seen this before?", "nightly report"),
    ("check whether the report still runs on the replica", "replica"),
    ("ok", None),
    ("run the tests", "just check"),
    ("the cart expiry test failed, is it flaky?", "frozen_clock"),
    ("fix that and run the tests again", "just check"),
    ("thanks", None),
    ("Next I want a migration that adds a discount column to invoices", None),
    ("which database do I try the migration on first?", "heron-7"),
    ("how should VAT be rounded on a discounted invoice?", "half to even"),
    ("yes, do that", None),
    ("add a test for the rounding", None),
    ("A customer was charged twice, could the payment webhook be the cause?", "seen_events"),
    ("should we move the job queue to Redis for this?", "SQLite"),
    ("ok, leave it", None),
    ("make the failed payments stand out in the dashboard chart", "colour-blind"),
    ("looks good", None),
    ("commit and push it", "straight to main"),
    ("when does this get released?", "Tuesdays"),
    ("great, thank you", None),
)
"""Each prompt, with words of the memory that it needs."""

_PARTS: Final = (
    *("cart", "checkout", "invoice", "search", "catalogue", "login", "shipping", "refund"),
    *("coupon", "inventory", "newsletter", "dashboard", "payment", "review", "wishlist"),
)
_WORK: Final[tuple[Exchange, ...]] = (
    (
        "Add pagination to the {0} list",
        "The {0} list now takes a cursor and returns {2} items. I updated the {1} page, which "
        "called it without a limit, and added two tests for the first and the last page.",
    ),
    (
        "Why is the {0} page slow?",
        "It ran one query for each {1} row, {2} in all. I replaced them with a join and added an "
        "index in a new migration. The page now needs a single query.",
    ),
    (
        "Rename the {0} helpers to match the {1} module",
        "I renamed {2} functions in `{0}/helpers.py` and changed their callers. The old names are "
        "gone, since nothing outside this package imports them. The tests pass.",
    ),
    (
        "Traceback (most recent call last):\n  File \"{0}/views.py\", line {2}\nKeyError: '{1}'",
        "The {0} view assumed that every request has a {1} field. It now answers with status 400 "
        "and names the missing field.",
    ),
    (
        "Write tests for the {0} service",
        "I added {2} tests for the {0} service, including an empty {1} and a failing database. "
        "One of them found a missing rollback, which I fixed.",
    ),
    (
        "Log how long the {0} job takes",
        "The {0} job now logs its duration and the number of {1} records. On my run it took {2} s.",
    ),
    ("yes, commit that", "Committed as `{0}: tidy the {1} code`."),
    ("thanks", "You're welcome."),
)


def history(told: tuple[Exchange, ...], sessions: int, seed: int) -> Iterator[list[Exchange]]:
    """Sessions of ten routine exchanges each, among which the `told` ones are spread."""
    rng = random.Random(seed)
    for number in range(sessions):
        work = []
        for prompt, answer in rng.choices(_WORK, k=10):
            words = (*rng.sample(_PARTS, 2), rng.randrange(3, 90))
            work.append((prompt.format(*words), answer.format(*words)))
        for each in told[number::sessions]:
            work.insert(rng.randrange(len(work)), each)
        yield work
