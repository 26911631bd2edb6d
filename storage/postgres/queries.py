"""SQL queries in files, parsed when a module is imported.

A file of `storage/rows/sql/` contains queries of this form:

    -- name: insert_memory
    -- A description.
    INSERT INTO memories (memory_id, text) VALUES (:memory_id, :text)

`:name` is a parameter and becomes `$1, $2, ...`; casts (`::`), strings, quoted names and dollar
quotes are left as they are, comments are removed. `load("memories").insert_memory` raises
AttributeError when the query does not exist. Values are never put into the text.

`{name}` stands for the SQL in `fragments/name.sql`, which several queries share. The parameters of
a fragment become parameters of the query.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

SQL_DIR = Path(__file__).parents[1] / "rows" / "sql"
FRAGMENT_DIR = SQL_DIR / "fragments"

_HEADER = re.compile(r"^--\s*name:\s*(?P<name>\S.*?)\s*$", re.MULTILINE)
_NAME = re.compile(r"[a-z][a-z0-9_]*\Z")
_TOKEN = re.compile(
    r"""
      (?P<line_comment> --[^\n]*)
    | (?P<block_comment> /\*.*?\*/)
    | (?P<text> [eE]'(?:[^'\\]|''|\\.)*' | '(?:[^']|'')*')
    | (?P<quoted_name> "(?:[^"]|"")*")
    | (?P<dollar> \$(?P<tag>[A-Za-z_][A-Za-z0-9_]*|)\$ .*? \$(?P=tag)\$)
    | (?P<cast> ::)
    | (?P<assign> :=)
    | :(?P<param> [A-Za-z_][A-Za-z0-9_]*)
    | \{(?P<fragment> [a-z][a-z0-9_]*)\}
    | (?P<plain> (?: (?![eE]') [A-Za-z_][A-Za-z0-9_$]* | [\s(),.=<>0-9]+ )++)
    | (?P<end> ;)
    | (?P<other> .)
    """,
    re.VERBOSE | re.DOTALL,
)


class QueryFileError(Exception):
    """A query file is malformed."""


@dataclass(frozen=True, slots=True)
class Query:
    """One statement; `params` are the names of `$1, $2, ...`."""

    name: str
    text: str
    params: tuple[str, ...]


class Queries:
    """The queries of one file as attributes."""

    def __init__(self, source: str, queries: Mapping[str, Query]) -> None:
        self._source = source
        self._queries = dict(queries)
        self.__dict__.update(queries)

    def __getattr__(self, name: str) -> Query:
        raise AttributeError(f"{self._source} has no query named {name}")

    def __iter__(self) -> Iterator[Query]:
        return iter(self._queries.values())


def _tokens(query_name: str, sql: str) -> Iterator[re.Match[str]]:
    """The tokens of a statement, with those of each fragment in the place of its name."""
    for token in _TOKEN.finditer(sql):
        if token.lastgroup != "fragment":
            yield token
            continue
        path = FRAGMENT_DIR / f"{token['fragment']}.sql"
        if not path.is_file():
            raise QueryFileError(f"query {query_name}: there is no file fragments/{path.name}")
        yield from _tokens(query_name, path.read_text(encoding="utf-8"))


def compile_query(name: str, sql: str) -> Query:
    """A statement with numbered parameters, without comments.

    Raises QueryFileError for an empty text, an unknown fragment or more than one statement.
    """
    params: dict[str, int] = {}
    pieces: list[str] = []
    ended = False
    for token in _tokens(name, sql):
        kind = token.lastgroup
        if kind in ("line_comment", "block_comment"):
            pieces.append(" ")
            continue
        piece = token.group()
        if kind == "end":
            ended = True
            continue
        if ended and not piece.isspace():
            raise QueryFileError(f"query {name}: more than one statement")
        if kind == "param":
            piece = f"${params.setdefault(token.group('param'), len(params) + 1)}"
        elif kind == "other" and piece in "'\"":
            raise QueryFileError(f"query {name}: a quote is not closed")
        pieces.append(piece)
    text = "\n".join(line.rstrip() for line in "".join(pieces).splitlines() if line.strip())
    if not text:
        raise QueryFileError(f"query {name}: no statement")
    return Query(name, text.strip(), tuple(params))


def parse(source: str, text: str) -> Queries:
    """The queries in `text`; `source` is the file name in error messages."""
    headers = list(_HEADER.finditer(text))
    preamble = text[: headers[0].start()] if headers else text
    for line in preamble.splitlines():
        if line.strip() and not line.lstrip().startswith("--"):
            raise QueryFileError(f"{source}: SQL before the first -- name: line")
    queries: dict[str, Query] = {}
    for position, header in enumerate(headers):
        name = header["name"]
        end = headers[position + 1].start() if position + 1 < len(headers) else len(text)
        body = text[header.end() : end].lstrip("\n")
        if not _NAME.match(name):
            raise QueryFileError(f"{source}: {name!r} is not a name for a query")
        if name in queries:
            raise QueryFileError(f"{source}: two queries named {name}")
        if not re.match(r"--\s*\S", body):
            raise QueryFileError(f"{source}: query {name} has no description line")
        queries[name] = compile_query(name, body)
    return Queries(source, queries)


@cache
def load(stem: str) -> Queries:
    """The queries of `storage/rows/sql/<stem>.sql`."""
    path = SQL_DIR / f"{stem}.sql"
    return parse(f"{stem}.sql", path.read_text(encoding="utf-8"))
