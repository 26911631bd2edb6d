"""The reply letter to a data subject request, for a compliance officer to complete and send.

Unknown details, such as the name, are placeholders in square brackets.
"""

from __future__ import annotations

import textwrap
from collections.abc import Collection, Iterator, Mapping
from datetime import datetime
from typing import Final

from erasure.offline.schema import BASES, RecipientStatus
from node.privacy.request_state import OpenStep, RequestFile
from storage.rows.privacy.subject_requests import SubjectRequest

WIDTH: Final = 76
"""Columns of a line."""
ERASURE: Final = "gdpr-17"
NO_DATA: Final = "no-data"
ASKED: Final[Mapping[str, str]] = {
    "gdpr-15": "for access to the personal data we hold about you",
    "gdpr-16": "to correct your personal data",
    ERASURE: "to delete the personal data we hold about you",
    "gdpr-18": "to restrict the processing of your data",
    "gdpr-20": "for a copy of your data in a commonly used format",
    "gdpr-21": "to stop processing your data",
}
"""Wording of the request, by GDPR article."""
DONE: Final[Mapping[str, str]] = {
    "gdpr-15": "The information is enclosed.",
    "gdpr-16": "We have corrected the data.",
    ERASURE: (
        "We have deleted the data. The enclosed certificate states what was removed and from "
        "where, and how long traces may remain in files and backups that are not in use."
    ),
    "gdpr-18": (
        "We continue to store the data but no longer use it. We will inform you before this "
        "restriction is lifted."
    ),
    "gdpr-20": "The copy is enclosed.",
    "gdpr-21": "We no longer use the data.",
}
NOTHING_FOUND: Final = (
    "We searched for data stored under [identifier] and found nothing to delete. Identifiers are "
    "compared exactly, so please tell us if you have used another one or another spelling. The "
    "enclosed certificate states what the search covered."
)
FOUND_DELETED: Final = (
    "We have deleted all data that we found. The enclosed certificate states what the search "
    "covered."
)
REST_DELETED: Final = (
    "We have deleted all data that we need not retain. The enclosed certificate states what was "
    "removed and from where, and what is retained."
)
UNPROVEN: Final = (
    "[This letter cannot say that we hold no data about the person, because not every node was "
    "read. Register the request again, and answer that once every node was read.]"
)
OPEN_STEPS: Final[Mapping[OpenStep, str]] = {
    "export_again": (
        "[The copy is incomplete, because not every node was read. Export the data again, and "
        "draft this letter again, or explain here what is missing.]"
    ),
    "await_restriction": (
        "[Not every node has confirmed the restriction. Draft this letter again once all have, "
        "or explain here what is missing.]"
    ),
    "allow_restriction": (
        "[A node has not restricted the data at all of its agents. Draft this letter again once "
        "its operator has allowed that, or explain here what is missing.]"
    ),
    "restrict_again": (
        "[A node was not searched, so its data is not restricted. Search and restrict again, and "
        "draft this letter again, or explain here what is missing.]"
    ),
    "erase_rest": (
        "[Data is still stored under the person's id. Erase what the erasure's details name, "
        "and draft this letter again, or explain here why the data stays.]"
    ),
    "await_erasure": (
        "Some of our systems have not yet confirmed the deletion. We will inform you if any of "
        "them cannot complete it."
    ),
    "ask_operator": (
        "[A node could not be searched, and may still have data. Do what the erasure's details "
        "say and draft this letter again, or explain here what became of that node.]"
    ),
}
_STILL_IN_USE: Final = {"erase_rest", "await_restriction", "allow_restriction", "restrict_again"}
GROUNDS: Final[Mapping[str, str]] = {
    "gdpr-17-3-a": (
        "the data is needed to exercise the right of freedom of expression and information "
        "(Article 17(3)(a) GDPR)"
    ),
    "gdpr-17-3-b": "we are legally obliged to keep the data (Article 17(3)(b) GDPR)",
    "gdpr-17-3-c": "the data is needed for public health reasons (Article 17(3)(c) GDPR)",
    "gdpr-17-3-d": (
        "the data is needed for archiving, research or statistical purposes (Article 17(3)(d) GDPR)"
    ),
    "gdpr-17-3-e": "the data is needed for legal claims (Article 17(3)(e) GDPR)",
    NO_DATA: "we hold no data about you",
    "identity": "we could not confirm your identity (Article 12(2) and (6) GDPR)",
    "unfounded": "the request is manifestly unfounded or excessive (Article 12(5) GDPR)",
    "others-rights": "it would adversely affect the rights of others (Article 15(4) GDPR)",
    "law": "a legal prohibition or exemption applies: [law and section]",
    "other": "[reason]",
}
"""Wording of the grounds for refusing a request or retaining some data."""
REMEDIES: Final = (
    "You have the right to lodge a complaint with a supervisory authority, such as [name and "
    "address], and to seek a judicial remedy."
)


def letter(found: RequestFile, today: datetime) -> str:
    """The acknowledgement of a request, the notice of its extension, or the answer."""
    request = found.request
    lines = [
        f"[place], {today:%Y-%m-%d}",
        "",
        "[name and address]",
        "",
        f"Your request of {request.received_at:%Y-%m-%d}, our reference {request.reference}",
        "",
        "Dear [name],",
    ]
    for paragraph in _paragraphs(found):
        lines += ["", *textwrap.wrap(paragraph, WIDTH, break_on_hyphens=False)]
    return "\n".join([*lines, "", "Yours sincerely,", "[name and position]", ""])


def _paragraphs(found: RequestFile) -> Iterator[str]:
    request = found.request
    article = ERASURE if request.basis in BASES else request.basis
    is_by_law = request.basis.startswith("gdpr")
    wish = ASKED[article] if is_by_law else "to delete [which data]"
    yield f"On {request.received_at:%Y-%m-%d} we received your request {wish}."
    if request.decision is None:
        yield from _pending(request)
        return
    open_steps = _unfinished(found)
    if request.decision != "refused":
        yield from _done(found, article, open_steps)
        yield from _retained(found)
        yield from map(OPEN_STEPS.__getitem__, open_steps)
    if request.refusal_ground == NO_DATA and open_steps:
        yield UNPROVEN
    elif request.refusal_ground is not None:
        part = "" if request.decision == "refused" else " in full"
        yield f"We cannot fulfil your request{part} because {GROUNDS[request.refusal_ground]}."
        yield REMEDIES


def _unfinished(found: RequestFile) -> list[OpenStep]:
    """The open steps. The person is also told of a node that will never confirm an erasure."""
    steps = [*found.open_steps()]
    confirmed = (RecipientStatus.ACKED, RecipientStatus.NEVER_HAD)
    statuses = {status for each in found.erasures for _, status in each.recipients}
    if "await_erasure" not in steps and not statuses.issubset(confirmed):
        steps.append("await_erasure")
    return steps


def _done(found: RequestFile, article: str, open_steps: Collection[OpenStep]) -> Iterator[str]:
    """What was done, without a claim that an open step would make untrue."""
    if not _STILL_IN_USE.isdisjoint(open_steps):
        return
    if article == ERASURE and (
        "ask_operator" in open_steps or (open_steps and found.found_nothing)
    ):
        yield FOUND_DELETED
    elif article == ERASURE and found.found_nothing:
        yield NOTHING_FOUND
    elif article == ERASURE and any(_retained(found)):
        yield REST_DELETED
    else:
        yield DONE[article]


def _pending(request: SubjectRequest) -> Iterator[str]:
    if request.extension_reason is not None:
        reason = request.extension_reason.strip().rstrip(".")
        yield f"We need more time to handle it, for the following reason: {reason}."
    yield f"We will reply by {request.due_at:%Y-%m-%d}."
    if request.identity_checked_at is None:
        yield (
            "To make sure that no one else can obtain or delete your data, please confirm your "
            "identity: [how]."
        )


def _retained(found: RequestFile) -> Iterator[str]:
    # `held` records are retained under a legal hold.
    held = {each.id: each.ground for erasure in found.erasures for each in erasure.held}
    if held:
        why = "; ".join(sorted({GROUNDS.get(ground or "", "[reason]") for ground in held.values()}))
        yield (
            f"We are retaining {len(held)} records for now because {why}. We will delete them "
            "once this no longer applies."
        )
    if found.is_held_by_peers:
        yield (
            "Some of our systems are retaining records for now because [reason]. We will "
            "delete them later."
        )
