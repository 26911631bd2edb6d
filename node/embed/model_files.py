"""Downloads ONNX models from the Hugging Face Hub into folders that `OnnxModel` reads.

A model is assembled in a staging folder and renamed when it is complete, so its folder is whole or
absent. A lock on the parent folder admits one download at a time; that download removes what a
killed one left.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Final

from huggingface_hub import constants, get_token, hf_hub_download
from huggingface_hub.errors import (
    EntryNotFoundError,
    HfHubHTTPError,
    HFValidationError,
    OfflineModeIsEnabled,
    RemoteEntryNotFoundError,
    RepositoryNotFoundError,
)

from mnemesh import disk
from node.embed.catalog import NamedModel, PinnedFile
from node.embed.onnx import POOLING_CONFIG, SENTENCE_CONFIG
from node.embed.onnx_model import MODEL, TOKENIZER, external_data
from storage.durable_files import sync_folder
from storage.errors import InvalidInput, MnemeshError, Unavailable

MAX_TIMEOUT_S: Final = 86_400
"""The HTTP library of the hub fails with a timeout of years, which people set to mean none."""
EXPORTS: Final = ("onnx/model_quantized.onnx", "onnx/model.onnx", MODEL)
"""Paths of the model file within a repository, in order of preference."""
STAGING: Final = ".download"
"""The folder beside the models that holds a download until it is complete."""
_RECIPE_FILES: Final = (POOLING_CONFIG, SENTENCE_CONFIG)

_Download = Callable[[str, str], Path | None]


def fetch_model(
    name: str, folder: Path, hub: str | None = None, check: Callable[[Path], object] | None = None
) -> None:
    """Save the newest revision of the model `OWNER/NAME` in `folder`; blocks.

    `hub` is the URL of a Hub mirror. `check` gets the complete download, and rejects it by raising.
    Raises InvalidInput for a name without a model in the ONNX format, and Unavailable with the
    cause of any other failure. A failure leaves `folder` as it was.
    """
    with _staging(folder) as staging:
        download = partial(_download, hub, staging / "hub")
        try:
            files = _model_files(name, download) | _recipe_files(name, download)
        except HFValidationError as error:
            raise InvalidInput(f"{name}: expected a model name of the form OWNER/MODEL") from error
        except RepositoryNotFoundError as error:
            raise InvalidInput(f"there is no model {name}, or it is not public") from error
        except MnemeshError:
            raise
        except Exception as error:  # the hub's HTTP clients share no base class
            raise _not_downloaded(name, error, hub) from error
        _publish(files, staging, folder, check)


def fetch_named(model: NamedModel, folder: Path, hub: str | None = None) -> None:
    """Save the pinned files of a model in `folder`, unless it has them already; blocks.

    Raises Unavailable with the cause, also for a file with another checksum. A failure leaves
    `folder` as it was.
    """
    with _staging(folder) as staging:
        if is_intact(model, folder):  # another process has downloaded it meanwhile
            return
        files: dict[str, Path] = {}
        for kept, source in model.files.items():
            if isinstance(source, Path):
                files[kept] = Path(shutil.copy(source, staging))
                continue
            try:
                files[kept] = _download_at(
                    hub, staging / "hub", source.repository, source.path, source.revision
                )
            except Exception as error:  # the hub's HTTP clients share no base class
                raise _not_downloaded(model.name, error, hub) from error
            if not _matches(files[kept], source):
                raise Unavailable(
                    f"{model.name} was not downloaded: {source.path} from {_host(hub)} does not "
                    "have the expected checksum; check your proxy or mirror, and try again"
                )
        _publish(files, staging, folder)


def is_intact(model: NamedModel, folder: Path) -> bool:
    """Whether `folder` has all files of the model, with their checksums."""
    return all(_matches(folder / name, source) for name, source in model.files.items())


def staged_bytes(models: Path) -> int:
    """How much the download into the folder `models` has received so far."""
    total = 0
    for parent, _, names in os.walk(models / STAGING):
        for name in names:
            with suppress(FileNotFoundError):  # renamed meanwhile
                total += Path(parent, name).stat().st_size
    return total


def _matches(file: Path, source: PinnedFile | Path) -> bool:
    if not file.is_file():
        return False
    if isinstance(source, Path):
        return file.read_bytes() == source.read_bytes()
    with file.open("rb") as opened:
        return hashlib.file_digest(opened, "sha256").hexdigest() == source.sha256


@contextmanager
def _staging(folder: Path) -> Iterator[Path]:
    """An empty folder beside `folder`, for one process at a time; removed afterwards."""
    models = folder.parent
    is_new = not models.exists()
    lock = _lock(models)
    staging = models / STAGING
    try:
        for left in (staging, folder.with_name(f"{folder.name}.part")):  # the latter: by 0.3
            shutil.rmtree(left, ignore_errors=True)
        staging.mkdir()
        yield staging
    finally:
        shutil.rmtree(staging, ignore_errors=True)
        if is_new and not any(models.iterdir()):
            models.rmdir()
        os.close(lock)


def _lock(folder: Path) -> int:
    """Create and lock a folder, which the lock's previous holder may remove meanwhile.

    filelock would leave its own file behind, and a failed download must leave nothing.
    """
    while True:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with suppress(FileNotFoundError):
            descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            if folder.exists() and os.path.samestat(os.fstat(descriptor), folder.stat()):
                return descriptor
            os.close(descriptor)


def _publish(
    files: Mapping[str, Path],
    staging: Path,
    folder: Path,
    check: Callable[[Path], object] | None = None,
) -> None:
    ready = staging / "ready" / folder.name  # a model is named after its folder
    for kept, file in files.items():
        (ready / kept).parent.mkdir(parents=True, exist_ok=True)
        with file.replace(ready / kept).open("rb") as moved:
            disk.sync(moved.fileno())
    for parent in {(ready / kept).parent for kept in files}:
        sync_folder(parent)
    if check is not None:
        check(ready)
    if folder.exists() or folder.is_symlink():
        folder.rename(staging / "replaced")
    ready.rename(folder)
    sync_folder(folder.parent)


def _not_downloaded(name: str, error: BaseException, hub: str | None) -> Unavailable:
    """The error for a failed download; the library blames most failures on the connection."""
    causes = [error]
    while (cause := causes[-1].__cause__) is not None:
        causes.append(cause)
    host = _host(hub)
    last = causes[-1]
    answer = next((each.response for each in causes if isinstance(each, HfHubHTTPError)), None)
    if isinstance(error, OSError) and error.errno is not None and not _is_network(error):
        return Unavailable(f"{name} was not downloaded: it cannot be saved ({error.strerror})")
    if answer is not None:
        verb = "refused it" if answer.status_code in (401, 403) else "answered"
        reason = f"{host} {verb} with HTTP {answer.status_code} {answer.reason_phrase}".strip()
    elif any(isinstance(each, OfflineModeIsEnabled) for each in causes):
        reason = "HF_HUB_OFFLINE is set"
    else:
        detail = str(last).strip().partition("\n")[0] or type(last).__name__
        reason = f"the connection to {host} failed ({detail})"
    return Unavailable(
        f"{name} was not downloaded: {reason}. Try again, set HF_ENDPOINT to a mirror, or copy the "
        "model's folder from the `models` folder of another workspace"
    )


def _is_network(error: OSError) -> bool:
    return isinstance(error, ConnectionError | TimeoutError)


def _host(hub: str | None) -> str:
    """The hub's host and port, without the password that its URL may contain."""
    return (hub or constants.ENDPOINT).split("//")[-1].rpartition("@")[2].partition("/")[0]


def _model_files(name: str, download: _Download) -> dict[str, Path]:
    """The tokenizer, the preferred export and its external weights, by their local names."""

    def first_of(*paths: str) -> tuple[str, Path]:
        for path in paths:
            if file := download(name, path):
                return path, file
        raise InvalidInput(f"{name} has no {' and no '.join(paths)}")

    _, tokenizer = first_of(TOKENIZER)
    export, model = first_of(*EXPORTS)
    beside = PurePosixPath(export).parent
    weights = {each: first_of(str(beside / each))[1] for each in external_data(model)}
    return weights | {TOKENIZER: tokenizer, MODEL: model}


def _recipe_files(name: str, download: _Download) -> dict[str, Path]:
    """The Sentence Transformers files of the repository, or else those of the model it exports.

    Repositories with converted models, such as Xenova's, leave these files out.
    """

    def files_of(repository: str) -> dict[str, Path]:
        return {each: file for each in _RECIPE_FILES if (file := download(repository, each))}

    if own := files_of(name):
        return own
    source = _source_of(download(name, "config.json"))
    try:
        return files_of(source) if source else {}
    except (HFValidationError, RepositoryNotFoundError):  # a local path, or a private model
        return {}


def _source_of(config: Path | None) -> str | None:
    """The model from which an export was made, as its `config.json` names it."""
    try:
        source = json.loads(config.read_bytes())["_name_or_path"] if config else None
    except (ValueError, KeyError, TypeError):
        return None
    return source if isinstance(source, str) else None


def _download(hub: str | None, folder: Path, repository: str, path: str) -> Path | None:
    """Download one file into `folder`; None if the repository does not have it."""
    try:
        return _download_at(hub, folder, repository, path, None)
    except RemoteEntryNotFoundError:
        return None
    except EntryNotFoundError as error:
        cause = error.__cause__  # a mirror's 404 lacks the header that tells what is missing
        if isinstance(cause, HfHubHTTPError) and cause.response.status_code == 404:
            return None
        raise


def _download_at(
    hub: str | None, folder: Path, repository: str, path: str, revision: str | None
) -> Path:
    # Otherwise the library names the assistant that runs this, and hf_xet reports each transfer.
    os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"
    constants.HF_HUB_DISABLE_TELEMETRY = True  # it has read the variable at its import
    constants.HF_HUB_ETAG_TIMEOUT = min(constants.HF_HUB_ETAG_TIMEOUT, MAX_TIMEOUT_S)
    get = partial(
        hf_hub_download, repository, path, revision=revision, local_dir=folder, endpoint=hub
    )
    if revision is not None:  # pinned files are public, but an expired token would be refused
        try:
            return Path(get(token=False))
        except (HfHubHTTPError, EntryNotFoundError):
            if get_token() is None:  # otherwise the hub may be a mirror that needs it
                raise
    return Path(get())
