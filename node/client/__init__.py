"""The Python client of a node: remember, recall, read, modify, forget, watch."""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from node.client.api import *  # noqa: F403


def __getattr__(name: str) -> Any:
    """Import `node.client.api` lazily, since that takes half a second."""
    api = import_module("node.client.api")
    if name != "__all__" and name not in api.__all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(api, name)
