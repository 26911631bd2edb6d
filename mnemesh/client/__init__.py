"""The Python client of a node: remember, recall, read, modify, forget, watch."""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from mnemesh.client.api import *  # noqa: F403


def __getattr__(name: str) -> Any:
    """Import `mnemesh.client.api` lazily, since that takes half a second."""
    api = import_module("mnemesh.client.api")
    if name == "__all__" or name in api.__all__:
        return getattr(api, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
