"""Histories with failing tiers, changed evidence and rewritten ledgers; they track centroids."""

from __future__ import annotations

import json
import random
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import mkdtemp
from typing import Any
from unittest.mock import patch

import numpy as np

from erasure import driver, log_entries, requests, tree_heads
from erasure.erasure_context import State, reached
from erasure.offline import hashes
from erasure.offline.report import Report
from erasure.offline.signed_json import Envelope
from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.rows.deletion import ledger
from tests.support import evidence
from tests.support.erasure_histories import Interrupted, eraser, pick
from tests.support.memory import Opened, World
from tests.support.postgres import USED
from tests.support.private_histories import PrivateHistory

CENTROIDS = """SELECT centroid::text, dirty, size,
    ARRAY(SELECT memory_id::bytea FROM embeddings e WHERE e.cluster_id = c.cluster_id)
FROM clusters c WHERE centroid IS NOT NULL"""


async def stored_bytes(node: Opened) -> bytes:
    """All rows of a node as text, and all files of its workspace."""
    selects = [f"SELECT t::text FROM {name} t" for name in (await node.value(USED)).split(",")]
    rows = "".join(row[0] for row in await node.rows(" UNION ALL ".join(selects)))
    paths = node.services.workspace.root.rglob("*")
    return rows.encode() + b"".join(path.read_bytes() for path in paths if path.is_file())


def forms_of(centroid: str) -> list[bytes]:
    """A vector as `stored_bytes` would show it."""
    raw = np.array(json.loads(centroid), np.float32).tobytes()
    return [centroid.encode(), raw, raw.hex().encode()]


def flip(data: bytes, rng: random.Random) -> bytes:
    """The data with one bit changed."""
    changed = bytearray(data)
    changed[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
    return bytes(changed)


@dataclass
class HostileHistory(PrivateHistory):
    """`tamper` and `shorten` follow an `audit`."""

    centroids: dict[str, set[MemoryId]] = field(default_factory=dict)  # with their inputs

    async def fail(self, n: int) -> None:
        """Drive an erasure while any tier raises errors, or keeps a record."""

        def broken(*_: object) -> Any:
            raise OSError

        ctx = self.home.services.erasure
        running = [k for k, one in self.orders.items() if not reached(one.state, State.VERIFIED)]
        erasure_id, tier = pick(running, n), pick(ctx.tiers.memory, n // 2)
        bad = replace(tier, count=lambda _: 1)
        if n % 2:
            bad = replace(tier, enumerate=broken, remove=broken, count=broken)
        tiers = tuple(bad if one is tier else one for one in ctx.tiers.memory)
        await driver._attempt(replace(ctx, tiers=replace(ctx.tiers, memory=tiers)), erasure_id)
        assert (await requests.status(ctx, erasure_id)).certificate is None, "I26"

    async def tamper(self, n: int) -> None:
        """Change each document of each erasure: a signed bit, then any bit and its length."""
        rng = random.Random(n)
        for erasure_id in self.orders:
            all_ = await evidence.collect(eraser(self.home), erasure_id)
            all_["addenda"] = list(all_["addenda"])
            places: list[tuple[Any, Any]] = [
                *((all_, name) for name in ("certificate", "closure", "head", "proof")),
                *((all_["receipts"], name) for name in all_["receipts"]),
                *((all_["addenda"], at) for at in range(len(all_["addenda"]))),
            ]
            pending = self._verify(all_).pending
            for holder, key in places:
                good = holder[key]
                if key == "proof":
                    holder[key] = flip(good, rng)
                else:
                    signed = Envelope.from_bytes(good)
                    holder[key] = replace(signed, payload=flip(signed.payload, rng)).to_bytes()
                report = self._verify(all_)
                # A proof is not signed: with another size it names a head that is missing.
                is_unproven = key == "proof" and report.pending != pending
                assert report.exit_code not in (0, 2) or is_unproven, "I17"
                holder[key] = flip(good, rng)[: rng.randrange(2 * len(good))]
                assert self._verify(all_).exit_code in range(6), "I30"
                holder[key] = good

    async def shorten(self, n: int) -> None:
        """For every k, the home drops the last k entries that the peer saw, and writes others."""
        home, ctx = self.home, self.peer.services.erasure
        key, witness = home.node.keys.ledger_key(), ctx.node.keys.ledger_key()
        seen = await ctx.db.read(ledger.witnessed, bytes.fromhex(log_entries.log_id(key)))
        assert seen is not None, "I19"
        rows = await home.db.read(ledger.page, 0, seen.size)

        async def offer(tx: Tx, head: tree_heads.TreeHead, is_fork: bool) -> None:
            verdict = await tree_heads._record_peers(tx, ctx, head, home.node.node_id, witness)
            assert (verdict == tree_heads.FORKED) == is_fork, "I19"
            raise Interrupted  # rolls back

        for k in range(seen.size + 1):
            left = rows[: seen.size - k]
            state, leaves = log_entries.replay([r.payload for r in left]), [r.leaf for r in left]
            for _ in range(k + (n + k) % 3):
                entry, state = log_entries.append(
                    state, log_entries.LedgerKind.REFUSED, home.now[0], {}
                )
                leaves.append(entry.leaf)
            signed = log_entries.tree_head(state, home.now[0], key).to_bytes()
            path = tuple(hashes.consistency_path(leaves, seen.size))
            head = replace(tree_heads.TreeHead.from_bytes(signed), proven_from=seen.size, path=path)
            with suppress(Interrupted):
                await ctx.db.transact(offer, head, k > 0)

    def _verify(self, documents: dict[str, Any]) -> Report:
        with patch("socket.socket") as opened, patch("socket.getaddrinfo") as resolved:
            report = evidence.verify(Path(mkdtemp(dir=self.folder)), documents)
        assert (opened.called, resolved.called) == (False, False), "I30"
        return report

    def _old_centroids(self) -> list[str]:
        erased = self.erased(State.CERTIFIED)
        return [centroid for centroid, inputs in self.centroids.items() if inputs & erased]

    async def _compare(self) -> None:
        await super()._compare()
        for centroid, dirty, size, members in await self.home.rows(CENTROIDS):
            assert centroid not in self._old_centroids(), "I13"
            if not dirty and size == len(members):
                self.centroids.setdefault(centroid, set(members))

    async def _audit_bytes(self, world: World) -> None:
        await super()._audit_bytes(world)
        stored = await stored_bytes(world)
        for centroid in self._old_centroids():
            assert not any(form in stored for form in forms_of(centroid)), "I13"
