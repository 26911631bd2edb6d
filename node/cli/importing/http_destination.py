"""The node of `mnemesh import`, reached over HTTP."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from mnemesh.generated.routes import ROUTES
from node.cli.command_group import ERROR, Failure
from node.cli.node_api import Node
from node.importing.destination import Destination, NotAllowed


class HttpDestination(Destination):
    """Waits and repeats a request whenever the node is busy."""

    def __init__(
        self, node: Node, owner: Mapping[str, str], line_fields: Mapping[str, Any]
    ) -> None:
        super().__init__(owner, line_fields)
        self._node = node

    def call(self, operation: str, fields: Mapping[str, Any]) -> Any:
        method, path = ROUTES[operation]
        try:
            if method == "GET":
                return self._node.get(path, **fields)
            if operation == "import_memories":
                return self._node.post_lines(path, fields["lines"])
            return self._node.post_with_retry(path, json.dumps(fields))
        except Failure as failure:
            if failure.code != ERROR:  # the node is unreachable
                raise
            raise NotAllowed(failure.message) from failure
