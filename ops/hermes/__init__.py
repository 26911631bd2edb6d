"""The plugin for Hermes. The guide copies the package `mnemesh` beside this file.

Hermes rebuilds its environment from what plugins declare, so nothing else may be installed there.
"""

import logging
import sys
from pathlib import Path
from typing import Any

from agent.memory_provider import MemoryProvider

FOLDER = str(Path(__file__).parent)


class UnpreparedProvider(MemoryProvider):
    """Lets `hermes memory setup` find the plugin, whose dependencies it then installs."""

    name = "mnemesh"

    def __init__(self, missing: ModuleNotFoundError) -> None:
        self._missing = (missing.name or "a module").partition(".")[0]

    def is_available(self) -> bool:
        logging.getLogger("mnemesh").warning("mnemesh: %s", self.unavailable_reason())
        return False

    def unavailable_reason(self) -> str:
        if self._missing == "mnemesh":
            return f"the plugin lacks its client; copy the folder mnemesh of the clone to {FOLDER}"
        return f"the plugin lacks {self._missing}; run `hermes memory setup mnemesh`"

    def initialize(self, session_id: str, **about: Any) -> None:
        raise RuntimeError(self.unavailable_reason())

    def get_tool_schemas(self) -> list[dict[str, Any]]:
        return []


def register(context: Any) -> None:
    """Hermes calls this for the hook, and again for each provider that it needs."""
    if FOLDER not in sys.path:
        sys.path.insert(0, FOLDER)
    try:
        from mnemesh.adapters.hermes import MnemeshMemoryProvider
        from mnemesh.adapters.hosts.hermes_arrivals import EVENT_PATCHES, note_arrival
    except ModuleNotFoundError as missing:
        provider: MemoryProvider = UnpreparedProvider(missing)
    else:
        provider = MnemeshMemoryProvider()
        context.register_hook("pre_gateway_dispatch", note_arrival)
        EVENT_PATCHES.apply()
    if hasattr(context, "register_memory_provider"):
        context.register_memory_provider(provider)
