"""Switching the embedding model while the node runs."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from node.access.tokens import Permission
from node.api.inputs import Input, Nothing
from node.api.operation import Call, operation
from node.api.results import Result
from node.api.route import Route
from node.config.model_keys import ModelKeys
from node.embed.catalog import BUNDLED_NAME, MODELS
from storage.errors import InvalidInput

MAX_CHARACTERS: Final = 4096


@dataclass(slots=True, kw_only=True)
class ModelInput(Input):
    """A model's name, or its folder on the node's machine, and the prefixes that it needs."""

    model: str
    query_prefix: str = ""
    document_prefix: str = ""


class SwitchInfo(Result):
    """A running switch to another embedding model; `done` and `total` count memories."""

    model: str
    done: int
    total: int
    seconds_left: float | None
    error: str | None  # why the last attempt failed; the node tries again


class EmbeddingModelState(Result):
    """The embedding model in use, and the switch to another one."""

    model: str
    switch: SwitchInfo | None


class CancelledSwitch(Result):
    """The embedding model that stays in use, and the one to which the node was switching."""

    model: str
    cancelled: str | None


@operation(Permission.DIAGNOSTICS, Route("GET", "/api/model"))
async def get_model(call: Call, given: Nothing) -> EmbeddingModelState:
    """The embedding model, and the progress of a switch."""
    return EmbeddingModelState(call.services.index.embedder.model_id, switch_info(call))


@operation(Permission.ADMIN, Route("POST", "/api/model/switch"), rate="admin")
async def use_model(call: Call, given: ModelInput) -> EmbeddingModelState:
    """Embed all memories with another model in the background, and then switch to it.

    The node downloads nothing: `mnemesh model get` must have put a named model into its workspace.
    """
    for field in ("model", "query_prefix", "document_prefix"):
        text = getattr(given, field)
        if len(text) > MAX_CHARACTERS or "\0" in text:
            raise InvalidInput(f"{field} must have at most {MAX_CHARACTERS} characters, and no NUL")
    names = (BUNDLED_NAME, *MODELS)
    if given.model not in names and not Path(given.model).is_absolute():
        raise InvalidInput(f"model must be {', '.join(names)}, or the absolute path of a folder")
    keys = ModelKeys.of(given.model, given.query_prefix, given.document_prefix)
    await call.services.workers.model_switch.start(keys)
    return await get_model.handler(call, Nothing())


@operation(Permission.ADMIN, Route("DELETE", "/api/model/switch"), rate="admin")
async def cancel_model_switch(call: Call, given: Nothing) -> CancelledSwitch:
    """Cancel a switch of the embedding model, and delete the vectors that it has made."""
    cancelled = await call.services.workers.model_switch.cancel()
    return CancelledSwitch(call.services.index.embedder.model_id, cancelled)


def switch_info(call: Call) -> SwitchInfo | None:
    """The progress of the node's switch, if one runs."""
    found = call.services.workers.model_switch.progress
    if found is None:
        return None
    return SwitchInfo(found.model, found.done, found.total, found.seconds_left, found.error)
