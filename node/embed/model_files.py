"""Fetches embedding models from the Hugging Face Hub into folders that `load_onnx` reads."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from huggingface_hub import hf_hub_download
from huggingface_hub.errors import (
    HFValidationError,
    RemoteEntryNotFoundError,
    RepositoryNotFoundError,
)

from node.embed.onnx import MODEL, TOKENIZER
from storage.errors import InvalidInput, Unavailable

EXPORTS: Final = ("onnx/model_quantized.onnx", "onnx/model.onnx", MODEL)
"""Paths of the model file within a repository, in order of preference."""


def fetch_model(name: str, folder: Path, hub: str | None = None) -> None:
    """Save the model `OWNER/NAME` in `folder`; blocks.

    An interrupted download continues with the next call. `hub` is the URL of a Hub mirror.
    Raises InvalidInput for a name without a model in the ONNX format, and Unavailable when the hub
    does not answer.
    """
    started = folder.with_name(f"{folder.name}.part")

    def fetch(*names: str) -> Path:
        """Download the first of these files that exists."""
        for each in names:
            try:
                return Path(hf_hub_download(name, each, local_dir=started, endpoint=hub))
            except RemoteEntryNotFoundError:
                continue
        raise InvalidInput(f"{name} has no {' and no '.join(names)}")

    try:
        files = {TOKENIZER: fetch(TOKENIZER), MODEL: fetch(*EXPORTS)}
    except HFValidationError as error:
        raise InvalidInput(f"{name}: a model has a name such as OWNER/MODEL") from error
    except RepositoryNotFoundError as error:
        raise InvalidInput(f"there is no model {name}, or it is not public") from error
    except OSError as error:
        reason = str(error).strip().partition("\n")[0]
        raise Unavailable(f"{name} was not downloaded: {reason}") from error
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    for kept, file in files.items():
        file.replace(folder / kept)
    shutil.rmtree(started)
