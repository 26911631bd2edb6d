"""The errors of the agent port, and the reply for any error."""

from __future__ import annotations

import logging

from mnemesh.client.exceptions import ProtocolError
from mnemesh.client.wire import messages
from mnemesh.versions import VERSION
from storage.errors import LateWrite, MnemeshError

log = logging.getLogger(__name__)


class ClientOutdated(MnemeshError):
    """The client is older than the node."""

    code = "client_outdated"


class NodeOutdated(MnemeshError):
    """The node is older than the client."""

    code = "node_outdated"


def check_version(hello: messages.Hello) -> None:
    """Raise an error that says what to upgrade, unless the client speaks this protocol."""
    if hello.version < messages.VERSION:
        raise ClientOutdated(
            f"this client is older than the node, which runs mnemesh {VERSION}: install that "
            "version of the client"
        )
    if hello.version > messages.VERSION:
        raise NodeOutdated(
            f"the node runs mnemesh {VERSION}, which is older than this client: upgrade the node, "
            "and restart it"
        )


def failed(request_id: int, error: Exception) -> messages.Failed:
    """An error as the reply to a request. An unexpected one is logged and sent without details."""
    if isinstance(error, LateWrite):
        return messages.Late(request_id, error.code, str(error), time=error.node_time)
    if isinstance(error, MnemeshError | ProtocolError):
        return messages.Failed(request_id, error.code, str(error), error.retryable)
    log.error("a request of the agent port failed", exc_info=error)
    return messages.Failed(request_id, "internal", "internal error")
