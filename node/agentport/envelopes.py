"""Takes a request of the agent port out of its envelopes. No IO."""

from __future__ import annotations

from typing import Final, NamedTuple

from mnemesh.client.exceptions import ProtocolError
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import read_request
from mnemesh.client.wire.values import Users
from storage.model import AgentId, Hlc

_ONLY_MARK: Final = Users(is_general=True)


class WriteTerms(NamedTuple):
    """What a write brings along; see the fields of `Call` with these names."""

    seen: Hlc | None = None
    is_general: bool = False


NO_TERMS: Final = WriteTerms()


class Unwrapped(NamedTuple):
    """A request, and what its envelopes say; None for an envelope that it does not have."""

    request: messages.NumberedRequest | messages.Cancel
    terms: WriteTerms
    agent_id: AgentId | None
    users: Users | None


def unwrap(body: bytes) -> Unwrapped:
    """Decode a frame that follows the hello. Raises ProtocolError."""
    request = read_request(body)
    seen = None
    agent_id = None
    users = None
    if isinstance(request, messages.Timed):
        seen = request.seen
        request = read_request(request.request)
    if isinstance(request, messages.ForAgent):
        agent_id = request.agent
        request = read_request(request.request)
    if isinstance(request, messages.ForUsers):
        users = request.users
        request = read_request(request.request)
    if isinstance(request, messages.Hello):
        raise ProtocolError("only the first message may be a hello")
    if isinstance(request, messages.Envelope):
        raise ProtocolError("a request can have only one time, agent and user, in that order")
    if (agent_id or users) and isinstance(request, messages.Control):
        raise ProtocolError("this message cannot be sent for a user or an agent")
    terms = WriteTerms(seen, users is not None and users.is_general)
    return Unwrapped(request, terms, agent_id, None if users == _ONLY_MARK else users)
