"""A pytest plugin that appends each query with vector arithmetic to the file QUERY_LOG."""

from __future__ import annotations

import os
from pathlib import Path

from storage.postgres import pool
from storage.postgres.queries import SQL_DIR, Query, load


def vector_queries() -> dict[Query, str]:
    """Those queries, each with its full name."""
    return {
        query: f"{file.stem}.{query.name}"
        for file in SQL_DIR.glob("*.sql")
        for query in load(file.stem)
        if "dot_product(" in query.text or "halfvec" in query.text
    }


def pytest_configure() -> None:
    names = vector_queries()
    bind = pool.bind

    def logged(query, values):
        if query in names:
            with Path(os.environ["QUERY_LOG"]).open("a", encoding="utf-8") as log:
                print(names[query], os.environ.get("PYTEST_CURRENT_TEST"), file=log)
        return bind(query, values)

    pool.bind = logged
