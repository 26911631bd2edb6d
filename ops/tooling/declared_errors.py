"""Joins the error classes of the product with their descriptions in `error_codes.toml`.

The descriptions are not docstrings, because several classes can share one code, and because a
class's docstring is its default message.
"""

from __future__ import annotations

import importlib
import pkgutil
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

import erasure
import gossip
import node
import storage
from mnemesh.client.exceptions import ClientError
from node.api.problems import status_of
from storage.errors import MnemeshError

ErrorClass: TypeAlias = type[MnemeshError] | type[ClientError]

CATALOGUE: Final = Path(__file__).with_name("error_codes.toml")
PACKAGES: Final = ("mnemesh", "node", "gossip", "erasure", "storage")


class Description(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What a public code means and what to do about it, in one sentence each."""

    meaning: str
    remedy: str
    status: int | None = None  # the HTTP status, if it is 500 or a route sets it


class Catalogue(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The internal codes, and the public ones under the headings of the manual."""

    internal: frozenset[str]
    public: dict[str, dict[str, Description]]


def catalogue() -> Catalogue:
    """The contents of `error_codes.toml`."""
    return msgspec.toml.decode(CATALOGUE.read_bytes(), type=Catalogue)


def classes_by_code() -> dict[str, list[ErrorClass]]:
    """The classes that declare each code. Imports every module of the server."""
    for package in (node, gossip, erasure, storage):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not module.name.endswith("__main__"):
                importlib.import_module(module.name)
    classes: dict[str, list[ErrorClass]] = defaultdict(list)
    for kind in (*_class_tree(MnemeshError), *_class_tree(ClientError)):
        if "code" in vars(kind):
            classes[kind.code].append(kind)
    return dict(classes)


def http_statuses(description: Description, classes: Sequence[ErrorClass]) -> list[int]:
    """The statuses with which HTTP returns a code; none for a code of other interfaces."""
    if description.status is not None:
        return [description.status]
    statuses = {status_of(kind.__new__(kind)) for kind in classes if issubclass(kind, MnemeshError)}
    return sorted(statuses - {500})  # the default, also of errors that no request can meet


def _class_tree(kind: ErrorClass) -> Iterator[ErrorClass]:
    yield kind
    for subclass in kind.__subclasses__():
        if subclass.__module__.partition(".")[0] in PACKAGES:
            yield from _class_tree(subclass)
