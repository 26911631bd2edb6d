"""Shared memory for AI agents.

    import mnemesh

    with mnemesh.open("./memory") as memory:
        memory.remember("Deploys run on Friday")
        print(memory.recall("when do we deploy?").hits[0].content)

`open` and `open_async` start a node when none is running. `BlockingClient`, `AsyncClient` (asyncio)
and `open_client` (trio or asyncio) connect to a running one. Every client has all
operations of the node in `client.api`, with results from `mnemesh.types`. Every error is a
`ClientError`.
"""

from importlib import import_module

from mnemesh.versions import VERSION as _VERSION

__version__ = _VERSION

TYPE_CHECKING = False  # importing `typing` would cost each hook 5 ms
if TYPE_CHECKING:
    from mnemesh import types as types
    from mnemesh.client.api import *  # noqa: F403
    from mnemesh.embedded import EmbeddedClient as EmbeddedClient
    from mnemesh.embedded import open as open
    from mnemesh.embedded import open_async as open_async

    __all__: list[str]
else:
    _EMBEDDED = ("EmbeddedClient", "open", "open_async")

    def _is_module(name: str) -> bool:
        """`from mnemesh import disk` asks for the attribute before it imports the module."""
        return import_module("importlib.util").find_spec(f"{__name__}.{name}") is not None

    def __getattr__(name: str) -> object:
        # The clients are imported on first use, which keeps `import mnemesh` fast.
        if name == "types":
            return import_module("mnemesh.types")
        if name in _EMBEDDED:
            return getattr(import_module("mnemesh.embedded"), name)
        if name == "__all__":  # without `open`, which would replace the builtin in a star import
            return [*import_module("mnemesh.client.api").__all__, "EmbeddedClient", "open_async"]
        if not name.startswith("_") and not _is_module(name):
            api = import_module("mnemesh.client.api")
            if name in api.__all__:
                return getattr(api, name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return [*globals(), *__getattr__("__all__"), "open", "types"]
