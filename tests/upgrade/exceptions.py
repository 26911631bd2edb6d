"""What a release had and later ones deliberately do not.

To list a break, add a regular expression for the line that the failing test prints, under the last
release that had the old behaviour. Say why in a comment, and put the upgrade step in the changelog.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from tests.upgrade.replay import FIRST, NINTH, since

BROKEN_AFTER_FIRST = (
    # A token must name its scope.
    r"^scope is required in http POST /api/auth/token ",
    # These were required before, too, though OpenAPI did not say so.
    r" is required in http POST \S+ body\.(invitation|scope)$",
    # An export has ids instead of names, which can be reused after an erasure.
    r"^/api/memory/export\[\]\.(agent_id|project) was '\w+' and is '[-0-9a-f]{36}'$",
    # The id of an event no longer reveals how much other agents write.
    r"/history\.events\[\]\.id was \d+ and is \d+$",
    # The old names of arguments are keywords beside the new ones.
    r"^python node\.client\.\w+\((place|patience_s)\) (at|defaults to) ",
    # Agents appear in their project again when their nodes have exchanged their new ids.
    r"^/api/projects\.projects\[\]\.agents had ",
    # Results no longer carry the number of their request.
    r"^python node\.client\.(Answer|Delivery|Forgotten|Remembered)(\(id\)|\.id|\(\w+\) at \d)$",
)
BROKEN_AFTER_NINTH = (
    # The node scrubs turns unless a call opts out.
    r"^python \S+\.append_turns\(scrub\) defaults to False$",
    r"^mcp tool save_conversation\.scrub$",
    # A model names the user only where the operator allows it.
    r"^mcp tool \w+\.user_id$",
)

EXCEPTIONS = {FIRST: BROKEN_AFTER_FIRST, NINTH: BROKEN_AFTER_NINTH}
"""The patterns of a release also apply to all earlier ones."""


def assert_deliberate(commit: str, differences: Iterable[str]) -> None:
    """Fail with the differences from a release that are not among its exceptions."""
    patterns = [each for release in since(commit) for each in EXCEPTIONS.get(release, ())]
    broken = [each for each in differences if not any(re.search(p, each) for p in patterns)]
    assert not broken, "\n".join([f"these differ from release {commit}:", *broken])
