"""The `agent.yaml` of a new workspace.

It repeats no default, so that a workspace follows the defaults of each release. The exception is
`auth.mode`: the manual's recipe for containers changes that line with `sed`.
"""

from __future__ import annotations

from typing import Final

DEFAULT_PORT: Final = 3850

_TEMPLATE: Final = """\
# All keys are optional, and docs/reference/settings.md lists them with their defaults.
# `mnemesh reload` applies changes.
version: 1
{network}
auth:
  # With `hybrid`, the node also serves other machines that have a token.
  mode: local

# Without an address for its peers, this node only makes outgoing connections.
# gossip:
#   listen: 0.0.0.0:3851
#   advertise: host.example:3851

# Certificates state that the node has made no backups until you run `mnemesh backup`. If you back
# up this folder in any way, say how long you keep the backups. After an erasure, the node rewrites
# its database files at a quiet moment, unless you give it a daily window in UTC.
# erasure:
#   backup_window: 30d
#   physical: 02:00-04:00
"""


def new_file_text(port: int) -> str:
    """The text of the file for a node whose HTTP API listens on `port`."""
    network = "" if port == DEFAULT_PORT else f"\nnetwork:\n  port: {port}\n"
    return _TEMPLATE.format(network=network)
