"""The spool: a private folder in which the writes of hooks and adapters wait for their node.

Each is a JSON file whose name begins with its time in nanoseconds. The node stores those in its
workspace itself, and a hook or an adapter sends the others. The hook shares this module with the
node, so it imports little.
"""

import os

from mnemesh.disk import replace_file

FOLDER = os.path.join("memory", "spool")  # noqa: PTH118 - pathlib takes milliseconds to import
"""Its place in a workspace."""
MAX_AGE_DAYS = 30
"""How long a write that cannot be stored is tried again."""
REJECTED = (
    *("invalid", "user_required", "content_too_large", "body_too_large", "key_reused"),
    *("content_suppressed", "scope_erased", "tombstoned", "user_restricted"),
)
"""The error codes with which the node will never accept a write. After any other, it waits."""


def write_file(folder: str, name: str, data: bytes) -> None:
    """Add the file `name.json` durably. Raises OSError."""
    os.makedirs(folder, 0o700, exist_ok=True)  # noqa: PTH103
    path = f"{folder}/{name}"
    # The node knows the name of the draft, and so can store or erase one that a crash has left.
    replace_file(f"{path}.json", data, durable=True, draft=f"{path}.part")
