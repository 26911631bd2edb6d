"""What a release had and later ones deliberately do not.

To list a break, add a regular expression for the line that the failing test prints, under the last
release that had the old behaviour. Say why in a comment, and put the upgrade step in the changelog.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from tests.upgrade.replay import FIRST, NINTH, since

RESULTS = (
    "Deleted|Forgotten|FoundMany|HistoryEntry|Hit|ItemRecord|MemoryRecord|Outcome"
    "|StoredConversation"
)
BROKEN_AFTER_FIRST = (
    # An export has ids instead of names, which can be reused after an erasure.
    r"^/api/memory/export\[\]\.(agent_id|project) was '\w+' and is '[-0-9a-f]{36}'$",
    # The id of an event no longer reveals how much other agents write.
    r"/history\.events\[\]\.id was \d+ and is \d+$",
    # Agents appear in their project again when their nodes have exchanged their new ids.
    r"^/api/projects\.projects\[\]\.agents had ",
)
BROKEN_AFTER_NINTH = (
    # The node scrubs turns unless a call opts out.
    r"^python \S+\.append_turns\(scrub\) defaults to False$",
    r"^mcp tool save_conversation\.scrub$",
    # A model names the user only where the operator allows it.
    r"^mcp tool \w+\.user_id$",
    # These were the names of 0.1 for `address`, `connect_timeout_s`, `--by` and `--label`.
    r"^python mnemesh\.\w+\((place|patience_s)\)$",
    r"^cli mnemesh (recall|list|context) --about$",
    r"^cli mnemesh token create --user$",
    # Only the client makes results, which now have all fields of their operation.
    rf"^python mnemesh\.({RESULTS})\(\w+\)",
    rf"^\w+ is required in python mnemesh\.({RESULTS})$",
    # A member of another version counts as offline.
    r"\ballow_outdated\b",
    r"^http POST /api/node/rotate-key body$",  # that was its only field
    # What a dated claim corrects is on its row of the graph, since it applies only from that date.
    r"^/api/memory/export\[\]\.corrects is missing$",
    # The hold of a user names its agent or project.
    r"^/api/holds\.holds\[\]\.name was None and is ",
    # It was always 0.
    r"^metric mnemesh_gossip_hlc_parked$",
)

EXCEPTIONS = {FIRST: BROKEN_AFTER_FIRST, NINTH: BROKEN_AFTER_NINTH}
"""The patterns of a release also apply to all earlier ones."""


def assert_deliberate(commit: str, differences: Iterable[str]) -> None:
    """Fail with the differences from a release that are not among its exceptions."""
    patterns = [each for release in since(commit) for each in EXCEPTIONS.get(release, ())]
    broken = [each for each in differences if not any(re.search(p, each) for p in patterns)]
    assert not broken, "\n".join([f"these differ from release {commit}:", *broken])
