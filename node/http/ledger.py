"""Routes and responses for the ledger, the append-only Merkle log of erasures."""

from __future__ import annotations

import json
from typing import Any, Final

from node.http.endpoint import NDJSON, Exchange, Reply, Route
from node.http.erasures import DSSE
from node.operations.erasures import ErasureId
from node.operations.inputs import Nothing
from node.operations.ledger import (
    CHECK_LEDGER,
    ERASURE_LOG,
    LEDGER_ENTRIES,
    LEDGER_GROWTH,
    LEDGER_HEAD,
    SETTLE_FORK,
    Consistency,
    LedgerPart,
    LedgerReport,
    LedgerSizes,
)
from storage.model import iso_time


def head_reply(exchange: Exchange[Nothing], data: bytes) -> Reply:
    """The signed tree head."""
    return Reply(raw=data, media_type=DSSE)


def part_reply(exchange: Exchange[LedgerPart] | Exchange[ErasureId], lines: list[bytes]) -> Reply:
    """A part of the ledger as lines of canonical JSON, the form in which entries are hashed."""
    return Reply(raw=b"".join(line + b"\n" for line in lines), media_type=NDJSON)


def consistency_view(exchange: Exchange[LedgerSizes], proof: Consistency) -> dict[str, Any]:
    """A consistency proof as in RFC 9162."""
    return {"from": proof.old, "to": proof.new, "path": [one.hex() for one in proof.path]}


def report_view(exchange: Exchange[Nothing], found: LedgerReport) -> dict[str, Any]:
    """Size and root of the ledger, its witnesses (cosigning nodes), and any fault or fork."""
    return {
        "log_id": found.log_id,
        "size": found.size,
        "root": found.root.hex(),
        "fault": found.fault,  # why the integrity check failed, or None
        "witnesses": [
            {"node_id": node_id.hex(), "size": size} for node_id, size in found.witnesses.items()
        ],
        "forks": [
            {
                "log_id": one.log_id.hex(),
                "size": one.size,
                "seen_at": iso_time(one.seen_at),
                "settled_at": iso_time(one.settled_at),
                "head": json.loads(one.head),
                "rival": json.loads(one.rival),  # a signed head inconsistent with `head`
            }
            for one in found.forks
        ],
    }


LEDGER_ROUTES: Final[tuple[Route[Any, Any], ...]] = (
    Route("GET", "/api/ledger/head", LEDGER_HEAD, head_reply, answers=(DSSE,)),
    Route("GET", "/api/ledger/entries", LEDGER_ENTRIES, part_reply, answers=(NDJSON,)),
    Route("GET", "/api/ledger/consistency", LEDGER_GROWTH, consistency_view),
    Route("POST", "/api/ledger/check", CHECK_LEDGER, report_view),
    # To settle a fork is to accept a ledger that contradicts one of its signed heads.
    Route("POST", "/api/ledger/settle", SETTLE_FORK, lambda _, settled: {"settled": settled}),
    Route("GET", "/api/erasures/{id}/log", ERASURE_LOG, part_reply, answers=(NDJSON,)),
)
