"""The options with which `unshare` lets an ordinary user mount a small disk."""

from __future__ import annotations

ORDINARY_USER = ("--user", "--map-current-user", "--keep-caps")
