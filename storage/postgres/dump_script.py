"""Reduces the SQL that pg_dump writes to mnemesh's objects, in a form that every server accepts.

A database may also have publications, extensions or tables of its operator, which another server or
an ordinary role could not create. An object is mnemesh's if a migration names it. The script is
filtered when it is restored, so this holds for the backups of earlier releases, too.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from typing import Final, NamedTuple

from storage.postgres.migrate import MIGRATIONS

_HEADER: Final = re.compile(r"^--\n-- Name: (.*); Type: ([A-Z ]+); Schema: (.*?); .*\n--\n", re.M)
_NOT_PORTABLE: Final = re.compile(
    r"^(\\(un)?restrict \w+|SET (transaction_timeout|client_encoding|default_table\w+) = .*;)$",
    re.M,
)
"""Commands of psql, a setting that servers before version 17 refuse, and those of one server."""
_DEFINED: Final = re.compile(
    r"\b(?:TABLE|VIEW|INDEX|SEQUENCE|SEQUENCE NAME|FUNCTION|TRIGGER|TYPE|DOMAIN|COLLATION"
    r"|STATISTICS|CONSTRAINT|RENAME TO)\s+(?:IF (?:NOT )?EXISTS\s+)?(?:public\.)?([a-z_][a-z_0-9]*)"
)
_PARTS_OF_TABLES: Final = ("CONSTRAINT", "FK CONSTRAINT", "CHECK CONSTRAINT", "DEFAULT")
"""Entries that are named `TABLE NAME`, where the server may have chosen the name."""
_VECTOR_SCHEMA: Final = re.compile(r"^CREATE EXTENSION .* vector WITH SCHEMA (.+);$", re.M)
_COLLATION: Final = MIGRATIONS / "0044_pre_unicode_case.sql"
"""Creates the collation with a provider that the server has."""


class Script(NamedTuple):
    """What to run before and after the rows are loaded."""

    before: str
    after: str
    tables: set[str]  # whose rows to load, in the schema `public`
    left_out: list[str]  # other objects, such as `publication changes`


class _Entry(NamedTuple):
    name: str
    kind: str
    schema: str
    text: str


def is_own(name: str) -> bool:
    """Whether an object of the schema `public` has a name that some release has used."""
    return name in _own_names()


def own_script(before: str, after: str, vector_schema: str, *, is_newer: bool) -> Script:
    """The script for a server that has pgvector in `vector_schema`, which is quoted if need be.

    The names of a database that `is_newer` than this code are unknown, so all of `public` is kept.
    """
    found = _VECTOR_SCHEMA.search(before)
    former = re.escape(found[1] if found else "public")
    vector = re.compile(rf"(?<![\w.]){former}\.(?=(halfvec|vector)\b)")
    parts = []
    tables = set()
    left_out = []
    for text in (before, after):
        text = _NOT_PORTABLE.sub("", text)
        kept = [_HEADER.split(text, 1)[0]]
        for entry in _entries(text):
            if entry.schema != "public" or not (is_newer or _is_own_entry(entry)):
                if (entry.kind, entry.name) != ("EXTENSION", "vector"):
                    left_out.append(f"{entry.kind.lower()} {entry.name}")
            elif (entry.kind, entry.name) == ("COLLATION", "unicode_case"):
                create = _COLLATION.read_text("utf-8")
                kept.append(f"SET search_path = public;\n{create}SET search_path = '';\n")
            else:
                kept.append(vector.sub(lambda _: f"{vector_schema}.", entry.text))
                if entry.kind == "TABLE":
                    tables.add(entry.name)
        parts.append("".join(kept))
    return Script(parts[0], parts[1], tables, left_out)


def _entries(script: str) -> Iterator[_Entry]:
    fields = _HEADER.split(script)[1:]
    for start in range(0, len(fields), len(_Entry._fields)):
        yield _Entry(*fields[start : start + len(_Entry._fields)])


def _is_own_entry(entry: _Entry) -> bool:
    names = entry.name.partition("(")[0].split()
    if entry.kind in _PARTS_OF_TABLES:
        return is_own(names[0])
    if entry.kind.startswith("SEQUENCE") and is_own(entry.name.removesuffix("_id_seq")):
        return True  # the server named it after a table that a later release has dropped
    return all(map(is_own, names))


@cache
def _own_names() -> frozenset[str]:
    texts = (file.read_text("utf-8") for file in MIGRATIONS.glob("*.sql"))
    return frozenset(name for text in texts for name in _DEFINED.findall(text))
