"""The register of data subject requests as JSON, and reply letters as text."""

from __future__ import annotations

from typing import Any, Final

from node.http.endpoint import Exchange, Reply, Route
from node.http.privacy.answer_letter import letter
from node.operations.subject_requests import (
    ADD_REQUEST,
    CHANGE_REQUEST,
    GET_REQUEST,
    LIST_REQUESTS,
    RequestFile,
    RequestListInput,
    RequestNumber,
    RequestPage,
)
from storage.model import iso_time
from storage.rows.privacy.subject_requests import SubjectRequest

TEXT: Final = "text/plain; charset=utf-8"


def request_view(exchange: Exchange[Any], request: SubjectRequest) -> dict[str, Any]:
    """A request; `basis` is its legal basis, and `decision` is null until it is answered."""
    return {
        "request": request.number,
        "reference": request.reference,
        "basis": request.basis,
        "received_at": iso_time(request.received_at),
        "due_at": iso_time(request.due_at),
        "identity_checked_at": iso_time(request.identity_checked_at),
        "extension_reason": request.extension_reason,
        "decision": request.decision,
        "refusal_ground": request.refusal_ground,
        "decided_at": iso_time(request.decided_at),
        "erasures": list(request.erasures),
    }


def file_view(exchange: Exchange[RequestNumber], found: RequestFile) -> dict[str, Any]:
    """The case file of a request: the request with the state of each of its erasures."""
    states = [{"erasure_id": each.erasure_id, "state": each.state} for each in found.erasures]
    return request_view(exchange, found.request) | {"erasures": states}


def requests_view(exchange: Exchange[RequestListInput], found: RequestPage) -> dict[str, Any]:
    """A page of requests."""
    page = {"requests": [request_view(exchange, each) for each in found.rows]}
    return page if found.cursor is None else page | {"nextCursor": str(found.cursor)}


def letter_reply(exchange: Exchange[RequestNumber], found: RequestFile) -> Reply:
    """The letter as text."""
    text = letter(found, exchange.services.local.wall())
    return Reply(raw=text.encode("utf-8"), media_type=TEXT)


REQUEST_ROUTES: Final[tuple[Route[Any, Any], ...]] = (
    Route("POST", "/api/requests", ADD_REQUEST, request_view),
    Route("GET", "/api/requests", LIST_REQUESTS, requests_view),
    Route("GET", "/api/requests/{id}", GET_REQUEST, file_view),
    Route("POST", "/api/requests/{id}", CHANGE_REQUEST, request_view),
    Route(
        "GET",
        "/api/requests/{id}/letter",
        GET_REQUEST,
        letter_reply,
        about="The letter to the person, as text to complete: receipt, extension or answer",
        answers=(TEXT,),
    ),
)
