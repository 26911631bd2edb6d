"""Says in plain words what the documents of an erasure show as done, what is left, and what to do.

The printable page, the commands and the web page all show these sentences. They follow from the
documents alone, and claim no more than those do. Commands stand between backticks.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

from erasure.offline.crosscheck import Crosscheck, SignedDocument
from erasure.offline.glossary import EXACT_IDS
from erasure.offline.report import Outcome, PendingKind, Summary
from erasure.offline.schema import (
    FENCE,
    OTHER_BACKUPS,
    REVOKED_EARLIER,
    SERVER_WAL,
    AddendumKind,
    Doc,
    RecipientStatus,
)

SCOPES: Final = {
    "agent": "the data of an agent",
    "project": "the data of a project",
    "user": "the data that an agent or project stored for one person",
    "selection": "a list of memories, such as those about a person",
}
KEPT: Final = {
    FENCE: "A marker of this erasure, without names or texts. It keeps old copies from returning",
    "tombstones": "The ids of the deleted memories. They keep old copies from returning",
    "keyed hash of the name": "A code made from the name. It finds this erasure by that name",
    "encrypted name": "The name, encrypted. It names this erasure in the operator's list",
    "keyed hashes of texts": "Codes made from the texts. They keep the same texts out",
    "keyed hashes of memory ids": "Codes made from the ids. They keep old exports from returning",
    "keyed hashes of imported texts": (
        "Codes made from the texts that came from files. They keep another import of those files "
        "from storing the texts again"
    ),
    "keyed hashes of session keys, request keys and owners": (
        "Codes made from the ids of conversations, requests and their owners, not from texts. "
        "They keep an open chat or a delayed request from storing the data again"
    ),
    "keyed hashes of notes, session keys, request keys and owners": (
        "Codes made from the texts of notes, and from the ids of conversations, requests and their "
        "owners. They keep an open chat or a delayed request from storing the data again"
    ),
    "user ids in holds and restrictions": (
        "The user's id, encrypted or as a code, in a hold or a restriction that names them"
    ),
    "holder and delivery rows of peers": "A list of the nodes that had copies, to notify them",
}
"""What certificates list as retained, in plain words."""
TERMS: Final = {
    "permanent": "Kept permanently",
    "tombstones stable": "Kept until no old copy can arrive any more",
    "order ends": "Kept until the hold or restriction has ended on all nodes",
    "release": "Kept until the legal hold is released",
}
LATER_DELETIONS: Final = {
    AddendumKind.HOLD_RELEASE: "After the release of a legal hold, {nodes} deleted {records}.",
    AddendumKind.SUPPLEMENT: "In a later search, {nodes} found such data and deleted {records}.",
    AddendumKind.RESTORE_REPLAY: (
        "After a database was restored, {nodes} repeated the erasure and deleted {records}."
    ),
}
"""The kinds of addenda that state deleted records, each with its sentence."""
HEADLINES: Final = {
    Outcome.UNFINISHED: "The erasure is not finished yet.",
    Outcome.ERASED: "The data is erased from every place that the certificate covers.",
    Outcome.ERASED_IN_PART: "The data is erased from every node that answered.",
    Outcome.NOTHING_FOUND: "Nothing was found to erase.",
}
NOTHING_FOUND_IN_PART: Final = "Nothing was found to erase on the nodes that answered."
ONLY_EVIDENCE: Final = " The evidence is not complete yet."


def summarise(documents: Crosscheck) -> Summary:
    """The summary of documents that were checked, and do not contradict each other."""
    summary = Summary()
    for describe in (
        _deletion,
        _deletion_elsewhere,
        _later_deletions,
        _other_nodes,
        _holds,
        _files,
        _backups,
    ):
        describe(documents, summary)
    is_unfinished = bool(summary.left)
    has_lost_nodes = count_lost_nodes(documents) > 0
    if _found_nothing(documents) and not _waits_for_nodes(documents):
        summary.outcome = Outcome.NOTHING_FOUND
    elif not is_unfinished:
        summary.outcome = Outcome.ERASED_IN_PART if has_lost_nodes else Outcome.ERASED
    summary.headline = HEADLINES[summary.outcome]
    if summary.outcome is Outcome.NOTHING_FOUND and has_lost_nodes:
        summary.headline = NOTHING_FOUND_IN_PART
    if _found_nothing(documents) and documents.certificate.predicate["scope"]["kind"] == "user":
        if summary.outcome is Outcome.UNFINISHED:
            summary.headline += " Nothing was found so far."
        if not has_lost_nodes:  # those may have the data, under this very id
            summary.headline += f" {EXACT_IDS}"
    _lost_nodes(documents, summary)
    _kept_log(documents, summary)
    left_of_data = len(summary.left)
    _evidence(documents, summary)
    if not is_unfinished and len(summary.left) > left_of_data:
        summary.headline += ONLY_EVIDENCE
    return summary


def count_lost_nodes(documents: Crosscheck) -> int:
    """The number of nodes that were revoked before they answered, or before they were asked."""
    later = [documents.closure, *documents.addenda.get(documents.certificate.node_id, ())]
    statuses = {
        entry["node_id"]: entry["status"]
        for one in filter(None, later)
        for entry in one.predicate["recipients"]
    }
    not_covered = documents.certificate.predicate["not_covered"]
    unasked = [each for each in not_covered if each.endswith(REVOKED_EARLIER)]
    return [*statuses.values()].count(RecipientStatus.EXPELLED) + len(unasked)


def retained_text(one: Mapping[str, Any]) -> str:
    """What a certificate lists as retained, why, and for how long."""
    what = KEPT.get(one["what"], f"{one['n']} {one['what']}: {one['why']} ({one['ground']})")
    return f"{what}. {TERMS.get(one['until']) or 'Kept until ' + one['until']}."


def counted(number: int, noun: str) -> str:
    """A number with a noun that has a regular plural."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def _deletion(documents: Crosscheck, summary: Summary) -> None:
    stated = documents.certificate.predicate
    gone = _count_deleted(documents.certificate)
    searched = (
        f"On {stated['completed_at'][:10]}, the node (server) that took the request searched for "
        f"{SCOPES[stated['scope']['kind']]}"
    )
    if gone and not documents.certificate.counts_records:
        summary.done.append(
            f"{searched}. It found nothing, and deleted {counted(gone, 'snapshot')} of its search "
            "index as a precaution."
        )
    elif gone:
        summary.done.append(
            f"{searched}. It deleted {counted(gone, 'record')}, such as texts and their index "
            "entries. No search or assistant can reach them."
        )
    else:
        summary.done.append(f"{searched}. It found nothing that it could delete.")


def _deletion_elsewhere(documents: Crosscheck, summary: Summary) -> None:
    finders = [each for each in documents.receipts.values() if each.counts_records]
    counts = [count for count in map(_count_deleted, finders) if count]
    if counts:
        others = counted(len(counts), "other node")
        records = counted(sum(counts), "record")
        summary.done.append(f"{others} found such data, and deleted {records}.")


def _later_deletions(documents: Crosscheck, summary: Summary) -> None:
    addenda = [one for _, *later in documents.chains for one in later if one.counts_records]
    for kind, text in LATER_DELETIONS.items():
        stating = [one for one in addenda if one.predicate["kind"] == kind]
        if stating:
            nodes = counted(len({one.node_id for one in stating}), "node")
            records = counted(sum(map(_count_deleted, stating)), "record")
            summary.done.append(text.format(nodes=nodes, records=records))


def _other_nodes(documents: Crosscheck, summary: Summary) -> None:
    recipients = documents.certificate.predicate["recipients"]["n"]
    if not _waits_for_nodes(documents):
        if documents.receipts:
            others = counted(len(documents.receipts), "other node")
            summary.done.append(f"{others} confirmed the erasure with a signed receipt.")
        elif not (recipients or count_lost_nodes(documents)):
            summary.done.append("No other node had to be asked.")
    else:
        # A peer lacks the receipts of the other peers, even if all of them have answered.
        summary.left.append(
            "The documents do not show that every other node has confirmed the erasure, so copies "
            "may remain."
        )
        summary.next.append(
            f"Run `mnemesh erasure status {_id(documents)}` on the node that took the request; "
            "only that node gets every receipt. Start any node that it waits for, which then "
            "erases its copies. Revoke a node that is gone for good."
        )


def _lost_nodes(documents: Crosscheck, summary: Summary) -> None:
    if expelled := count_lost_nodes(documents):
        summary.left.append(
            f"{counted(expelled, 'node')} left without answering, and may still have copies."
        )
        summary.next.append("Destroy the disks of each node that left without answering.")


def _holds(documents: Crosscheck, summary: Summary) -> None:
    if documents.held:
        summary.left.append(
            f"A legal hold keeps {counted(documents.held, 'record')}, hidden but not deleted."
        )
        summary.next.append(
            "When the ground for a hold ends, release it (`mnemesh hold list` shows the holds). "
            "Its records are then deleted."
        )


def _kept_log(documents: Crosscheck, summary: Summary) -> None:
    """No later document will cover such a log, so it does not leave the erasure unfinished."""
    if any(
        SERVER_WAL in one.predicate.get("not_covered", ())
        for chain in documents.addenda.values()
        for one in chain
    ):
        summary.left.append(
            "A database server's log of recent changes (the write-ahead log) was not cleared. "
            "Traces remain in it until the server overwrites or discards that part."
        )


def _files(documents: Crosscheck, summary: Summary) -> None:
    waiting = [each for each in documents.report.pending if each.kind is PendingKind.PHYSICAL]
    if not waiting:
        rewrites = [
            one.predicate["at"]
            for chain in documents.addenda.values()
            for one in chain
            if one.predicate["kind"] == AddendumKind.PHYSICAL and one.predicate["levels"]
        ]
        if rewrites:
            where = " of every node that reported copies" if documents.receipts else ""
            traces = "the traces of the deleted records"
            if _found_nothing(documents):
                traces = "any traces of earlier deletions"
            summary.done.append(
                f"By {max(rewrites)[:10]}, the database files{where} were rewritten, which removed "
                f"{traces} from them."
            )
        return
    nodes = counted(len(waiting), "node")
    finders = {chain[0].node_id for chain in documents.chains if _has_found(chain)}
    if finders.isdisjoint(each.node_id for each in waiting):
        summary.left.append(
            f"The database files of {nodes} are not rewritten yet. That matters only if such data "
            "was deleted there earlier."
        )
    else:
        summary.left.append(
            f"Traces of the deleted records remain in the database files of {nodes} until these "
            "are rewritten. No search reaches them."
        )
    command = f"`mnemesh erase physical {_id(documents)}`"
    where = " on each of these nodes" if len(waiting) > 1 else " on that node"
    if all(each.until for each in waiting):
        due = max(each.until or "" for each in waiting)[:10]
        summary.next.append(f"The rewrite is planned by {due}. To do it now, run {command}{where}.")
    else:
        summary.next.append(f"Rewrite the files: run {command}{where}.")


def _backups(documents: Crosscheck, summary: Summary) -> None:
    stated = [chain[-1].predicate["pending"] for chain in documents.chains]
    waiting = [each for each in stated if each["backups"]["stance"] != "none"]
    if keys := [each["destroyed_keys"]["at"] for each in stated if each.get("destroyed_keys")]:
        summary.done.append(
            f"By {max(keys)[:10]}, {counted(len(keys), 'node')} destroyed the keys to this data in "
            "encrypted backups."
        )
    if not waiting:
        origin, *peers = documents.chains
        # A peer that had no copies states nothing about its backups.
        reasons = Counter(map(_why_no_backups, [origin, *filter(_has_found, peers)]))
        summary.done += [text.format(nodes=counted(n, "node")) for text, n in reasons.items()]
        return
    data = "data that was deleted earlier" if _found_nothing(documents) else "the data"
    again = f"`mnemesh erase physical {_id(documents)}`"
    if any(each["backups"]["stance"] == "undeclared" for each in waiting):
        summary.left.append(f"Backups may still have {data}. Nobody has declared for how long.")
        summary.next.append(
            "Set `erasure.backup_window` to the time for which backups are kept, or to `0d` if "
            f"there are none. When that time has passed, run {again}."
        )
    if dates := [date for each in waiting if (date := each["backups"]["clear_after"])]:
        summary.left.append(f"Backups may still have {data} until {max(dates)[:10]}.")
        summary.next.append(f"Delete those backups by then, and record that with {again}.")
    sealed = [x.get("destroyed_keys") for x in waiting if x["backups"]["stance"] == "ciphertext"]
    if sealed:
        ends = [(each or {}).get("copies_until") or "" for each in sealed]
        if all(each and each["copies_until"] == each["at"] for each in sealed):
            summary.left.append("The final statement on the backups is not signed yet.")
            summary.next.append("The node signs the statement on the backups with the rewrite.")
        else:
            until = f" until {max(ends)[:10]}" if all(ends) else ""
            summary.left.append(f"Copies of the keys to encrypted backups may exist{until}.")
            summary.next.append(f"Delete the older copies of the keyring, then run {again}.")


def _why_no_backups(chain: list[SignedDocument]) -> str:
    """The sentence for a node whose backups are not pending, with a place for the `nodes`.

    The stance `none` has four causes, which the node's earlier documents tell apart.
    """
    first = chain[0].predicate
    stances = {one.predicate["pending"]["backups"]["stance"] for one in chain}
    if stances & {"beyond-use", "undeclared"}:
        return (
            "The time for keeping backups, as set on {nodes}, has passed. Whether they were "
            "deleted was not checked."
        )
    if "ciphertext" in stances:
        return (
            "The time for keeping copies of those keys, as set on {nodes}, has passed. Whether "
            "copies exist was not checked."
        )
    if OTHER_BACKUPS in first["not_covered"] and not first["pending"].get("destroyed_keys"):
        return "{nodes} had made no backups. Whether other programs made any is not known."
    return "The settings of {nodes} say that no backups are kept. That was not checked."


def _evidence(documents: Crosscheck, summary: Summary) -> None:
    export = f"`mnemesh certificate {_id(documents)} -o FOLDER`"
    lacks_files = _pending(documents, PendingKind.DOCUMENT, PendingKind.FILE, PendingKind.CLOSURE)
    if lacks_files and not _waits_for_nodes(documents):
        summary.left.append("Some signed documents, such as the closing statement, are missing.")
        summary.next.append(f"Export the evidence again with {export}.")
    if _pending(documents, PendingKind.WITNESS):
        summary.left.append(
            "No second party has countersigned all of this in the node's log of erasures. That "
            "concerns the evidence, not the data."
        )
        summary.next.append(
            "The other nodes countersign by themselves; export the evidence again afterwards."
            if documents.certificate.predicate["recipients"]["n"]
            else f"Export the evidence with {export}, and have a person outside the node's "
            "operation sign it with `mnemesh ledger witness`."
        )


def _count_deleted(document: SignedDocument) -> int:
    """The number of records that a certificate, a receipt or an addendum states as deleted."""
    tiers = document.predicate["removed" if document.doc is Doc.ADDENDUM else "tiers"]
    return sum(tier["n"] for tier in tiers.values())


def _has_found(chain: list[SignedDocument]) -> bool:
    """Whether a node found any record, at first or later."""
    return any(one.counts_records for one in chain)


def _found_nothing(documents: Crosscheck) -> bool:
    return not any(map(_has_found, documents.chains))


def _waits_for_nodes(documents: Crosscheck) -> bool:
    return _pending(documents, PendingKind.RECIPIENT, PendingKind.RECEIPT)


def _pending(documents: Crosscheck, *kinds: PendingKind) -> bool:
    return any(each.kind in kinds for each in documents.report.pending)


def _id(documents: Crosscheck) -> str:
    return str(documents.certificate.predicate["erasure_id"])
