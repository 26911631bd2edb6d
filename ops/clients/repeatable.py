"""Writes the table of the operations that clients may send again."""

from __future__ import annotations

from node.api.table import OPERATIONS


def repeatable_source() -> str:
    """The source of `mnemesh/generated/repeatable.py`."""
    paths = {name: each.route.path for name, each in OPERATIONS.items() if each.route}
    posts = {name: OPERATIONS[name] for name in sorted(paths) if not OPERATIONS[name].is_get}
    reads = {name: paths[name] for name, each in posts.items() if each.reads_only}
    writes = {name: paths[name] for name, each in posts.items() if each.idempotent}
    needed = {name: each.idempotent_with for name, each in posts.items() if each.idempotent_with}
    barred = {
        name: each.idempotent_without for name, each in posts.items() if each.idempotent_without
    }
    return f'''\
"""The operations other than a GET that may be sent again; see `mnemesh.client.repeatable`."""

from typing import Final

READS: Final = {reads!r}
"""The paths of the operations that change nothing."""
WRITES: Final = {writes!r}
"""The paths of the idempotent writes."""
ONLY_WITH: Final = {needed!r}
"""Writes that are idempotent only if one of these fields is given."""
ONLY_WITHOUT: Final = {barred!r}
"""Writes that are idempotent only if this field is absent."""
'''
