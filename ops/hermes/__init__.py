"""The plugin for Hermes. The provider is in the package, so the plugin needs no upgrade."""

from typing import Any

from mnemesh.adapters.hermes import MnemeshMemoryProvider


def register(context: Any) -> None:
    context.register_memory_provider(MnemeshMemoryProvider())
