"""The evidence of a request as a whole: verified and explained, or packed into one file.

A request can lead to several erasures, such as one for each agent that knows a user. The id of any
of them stands for all.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import trio
from msgspec import UNSET, structs

from erasure import bundle, requests
from erasure.certificates import read
from erasure.offline import archive
from erasure.offline.glossary import TIERS, leftover_headline
from erasure.offline.report import Report, Summary, Verdict, most_severe
from erasure.progress import are_confirmed
from node.api.operation import Call, operation
from node.api.results import Omittable, Result, Time
from node.api.route import ZIP, Reply, Route
from node.privacy.certificate_page import (
    CONTRADICTORY,
    STATES,
    kept_texts,
    uncovered_places,
    verified_page,
    verify_exported,
)
from node.privacy.operations.erasures import (
    READERS,
    ErasureId,
    ErasureSummary,
    check_access,
    erasures_of_request,
    summaries,
)
from node.privacy.operations.leftovers import checked_again
from node.privacy.operations.names import node_names
from node.privacy.operations.results import (
    LeftoverInfo,
    NamedNode,
    Recipient,
    Signature,
    completeness,
    signed_document,
)
from storage.errors import NotFound


class TierCounts(Result):
    """What a certificate counts of one kind of record. `level` includes later rewrites."""

    tier: str
    what: str
    found: int
    deleted: int  # or recomputed without the erased data
    held: int
    level: str
    level_text: str
    digest: str


class PendingStep(Result):
    """An item that `mnemesh verify` lists as pending."""

    kind: str
    node_id: str | None
    until: str | None


class ExplainedCertificate(Result):
    """What a certificate states, and what the verifier makes of it and the later documents."""

    headline: str
    done: list[str]
    left: list[str]
    errors: list[str]
    pending: list[PendingStep]
    held: int  # records that legal holds still keep, on all nodes
    node_id: str
    basis: str
    completed_at: Time
    handle: str  # the keyed hash of whose data it was
    tiers: list[TierCounts]  # those in which records were found
    tiers_searched: int
    plan_root: str
    removal_root: str
    sha256: str
    signatures: list[Signature]
    ledger_entry: int
    addenda: int
    kept: list[str]
    not_covered: list[str]


class ReviewedErasure(Result):
    """One erasure of a request; `certificate` is null until it is signed."""

    erasure: ErasureSummary
    recipients: list[Recipient]
    certificate: ExplainedCertificate | None
    not_searched: Omittable[list[str]] = UNSET  # ids of the nodes that a list's search left out


class EvidenceReview(Result):
    """The erasures of a request. `result` is that of `mnemesh verify --json` for all of them."""

    result: str
    erasures: list[ReviewedErasure]
    node_id: str
    nodes: list[NamedNode]
    confirmed: Omittable[bool | None] = UNSET  # each of them, by every node; null on a peer
    complete: Omittable[bool | None] = UNSET  # only for a user; see `ErasureInfo`
    leftovers: Omittable[list[LeftoverInfo]] = UNSET


@operation(READERS, Route("GET", "/api/erasures/{id}/review"), rate="erase", reach="exact")
async def review_erasure(call: Call, given: ErasureId) -> EvidenceReview:
    """Verify and explain the evidence of an erasure, and of the others of the same request."""
    context = call.services.erasure
    ids = await erasures_of_request(call, given.id)
    statuses = {one: await requests.status(context, one) for one in ids}
    checked = await checked_again(call, statuses[given.id], ids)
    own = context.node.node_id.hex()
    involved = {own}
    verdicts = []
    reviewed = []
    for summary in await summaries(call, {one: status.name for one, status in statuses.items()}):
        verdict, certificate = await _verify(call, summary.erasure_id)
        if certificate is not None and (headline := leftover_headline(checked.leftover_causes)):
            certificate = structs.replace(certificate, headline=headline)
        answers = statuses[summary.erasure_id].recipients
        recipients = [Recipient(node_id.hex(), status) for node_id, status in answers]
        verdicts.append(verdict)
        row = await check_access(call, summary.erasure_id)
        not_searched = row.config.get("not_searched", [])
        reviewed.append(ReviewedErasure(summary, recipients, certificate, not_searched or UNSET))
        involved.update(each.node_id for each in recipients)
        involved.update(not_searched)
        if certificate is not None:
            involved.add(certificate.node_id)
    names = node_names(call.services)
    nodes = [NamedNode(node_id, name) for node_id, name in names.items() if node_id in involved]
    confirmed = are_confirmed(each.confirmed for each in statuses.values())
    result = most_severe(verdicts).name.lower()
    return EvidenceReview(result, reviewed, own, nodes, confirmed, **completeness(checked, names))


@operation(
    READERS,
    Route("GET", "/api/erasures/{id}/evidence", answers=(ZIP,)),
    rate="erase",
    reach="exact",
)
async def erasure_evidence(call: Call, given: ErasureId) -> Reply[bytes]:
    """One ZIP file for `mnemesh verify`, with all documents of the erasures of a request."""
    names = node_names(call.services)
    folders = {}
    for erasure_id in await erasures_of_request(call, given.id):
        files = await bundle.read_files(call.services.erasure, erasure_id)
        page = await trio.to_thread.run_sync(verified_page, files, names)
        folders[erasure_id] = files | {"certificate.html": page}
    return Reply(raw=await trio.to_thread.run_sync(archive.pack, folders), media_type=ZIP)


async def _verify(call: Call, erasure_id: str) -> tuple[Verdict, ExplainedCertificate | None]:
    try:
        files = await bundle.read_files(call.services.erasure, erasure_id)
    except NotFound:  # there is no certificate yet
        return Verdict.PENDING, None
    report = await trio.to_thread.run_sync(verify_exported, files)
    return report.verdict, await trio.to_thread.run_sync(_explain, files, report)


def _explain(files: Mapping[str, bytes], report: Report) -> ExplainedCertificate:
    certificate = read(files["certificate.json"])
    stated = certificate.predicate
    summary = report.summary or Summary(headline=CONTRADICTORY)
    tiers = stated["tiers"]
    found = [name for name in {**TIERS, **tiers} if name in tiers and tiers[name]["found"]]
    return ExplainedCertificate(
        headline=summary.headline,
        done=summary.done,
        left=summary.left,
        errors=[f"{one.document}: {one.message}" for one in report.causes],
        pending=[PendingStep(one.kind.value, one.node_id, one.until) for one in report.pending],
        held=report.held,
        node_id=stated["node_id"],
        basis=stated["request"]["basis"],
        completed_at=stated["completed_at"],
        handle=stated["scope"]["handle"],
        tiers=[_tier_counts(name, tiers[name], report) for name in found],
        tiers_searched=len(tiers),
        plan_root=stated["plan_root"],
        removal_root=stated["removal_root"],
        sha256=certificate.sha256.hex(),
        signatures=signed_document(files["certificate.json"]).signatures,
        ledger_entry=stated["ledger"]["entry"],
        addenda=sum(name.startswith("addenda/") for name in files),
        kept=kept_texts(stated, report),
        not_covered=uncovered_places(report),
    )


def _tier_counts(name: str, tier: Mapping[str, Any], report: Report) -> TierCounts:
    level = report.levels.get(name, tier["level"])
    return TierCounts(
        tier=name,
        what=TIERS.get(name, name),
        found=tier["found"],
        deleted=tier["n"],
        held=tier["retained"],
        level=level,
        level_text=STATES[level],
        digest=tier["root"],
    )
