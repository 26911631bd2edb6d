"""The Python client of a node: remember, recall, read, modify, forget, watch."""

from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from mnemesh.client.api import *  # noqa: F403


def __getattr__(name: str) -> Any:
    """Import `mnemesh.client.api` lazily, since a module such as `exceptions` needs none of it."""
    # `from mnemesh.client import chat` asks for the attribute before it imports the module.
    if find_spec(f"{__name__}.{name}") is None:
        api = import_module("mnemesh.client.api")
        if name == "__all__" or name in api.__all__:
            return getattr(api, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
