"""Zep and Graphiti: the facts, entities, episodes and messages that their APIs list.

They have no export file, so each dump nests these objects in its own way. An object is recognised
by its fields, and belongs to the user and the thread that it or an object around it names.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from enum import Enum, auto
from hashlib import sha256
from typing import Any, Final, NamedTuple

from node.importing.parsers import message_list
from node.importing.parsers.content import first_of
from node.importing.parsers.conversation import Extracted, oldest_first, turns
from node.importing.parsers.inner_documents import read_document
from node.importing.parsers.piece import ExportParser, Fault, ReadResult, SourceFile

NO_OWNER: Final = (
    "has several users, but does not say whose some of its records are; dump each user separately"
)
_ID: Final = ("uuid", "uuid_")
"""The Python client calls it `uuid_`."""
_USER: Final = ("user_id", "user_uuid", "group_id")
_THREAD: Final = ("thread_id", "session_id", "thread_uuid")
_TIME: Final = ("valid_at", "reference_time", "created_at")
_OF_EPISODE: Final = ("source_description", "graph_uuid", "entity_edges")
_OF_MESSAGE: Final = ("role_type", "processed", "thread_uuid")
_OF_SUMMARY: Final = ("attributes", "group_id", "graph_uuid", "thread_uuid", "last_summarized_at")
_OWN_TEXTS: Final = re.compile(
    r"uuid_?|name|fact|summary|content|role|role_type|source|source_description|scope"
    r"|reference_time|\w+_(?:at|id|uuid|node_name)"
)
"""The fields of Zep's records that have a text as their value."""
_OTHERS_TEXTS: Final = ("content", "text", "body", "summary", "memory")
_SPEAKS_TO_NOBODY: Final = ("system", "function", "tool")


class _Kind(Enum):
    FACT = auto()
    SUMMARY = auto()  # of an entity or a thread
    EPISODE = auto()
    MESSAGE = auto()
    HOLDER = auto()  # a user, a thread, or any other object around the records
    FOREIGN = auto()  # it has a text that this reader would lose, so the file is another program's


class _Found(NamedTuple):
    """An object of a dump, and whose it is, by the names that the dump has at that place."""

    kind: _Kind
    fields: Mapping[str, Any]
    user: str | None
    thread: str | None


def _kind_of(fields: Mapping[str, Any], listed_as: str, thread: str | None) -> _Kind:
    kind = _kind_in_zep(fields, listed_as, thread)
    texts = [name for name, value in fields.items() if value and isinstance(value, str)]
    if kind is _Kind.HOLDER:
        is_foreign = fields.get("content") or not {*texts}.isdisjoint(_OTHERS_TEXTS)
    else:
        is_foreign = not all(map(_OWN_TEXTS.fullmatch, texts))
    return _Kind.FOREIGN if is_foreign else kind


def _kind_in_zep(fields: Mapping[str, Any], listed_as: str, thread: str | None) -> _Kind:
    names = fields.keys()
    if isinstance(fields.get("fact"), str):
        return _Kind.FACT
    labels = fields.get("labels")
    is_node = listed_as == "nodes" or (isinstance(labels, list) and "Entity" in labels)
    if isinstance(fields.get("summary"), str) and (is_node or not names.isdisjoint(_OF_SUMMARY)):
        return _Kind.SUMMARY
    if not isinstance(fields.get("content"), str):
        return _Kind.HOLDER
    if listed_as == "episodes" or not names.isdisjoint(_OF_EPISODE):
        return _Kind.EPISODE
    if "role" in names or "role_type" in names:
        return _Kind.MESSAGE
    return _Kind.SUMMARY if listed_as == "summary" and thread else _Kind.HOLDER


def _id_of(record: _Found) -> str:
    """A dump that was written by hand may have left out the uuid."""
    if given := first_of(record.fields, _ID):
        return str(given)
    described = [record.user, record.thread, first_of(record.fields, _TIME), _text(record.fields)]
    return sha256(ascii(described).encode()).hexdigest()[:32]


def _text(fields: Mapping[str, Any]) -> str:
    return str(first_of(fields, ("fact", "summary", "content")))


def _named(fields: Mapping[str, Any], names: tuple[str, ...], part: str) -> str | None:
    """The user or thread that an object names, itself or in a part such as `user`."""
    inner = fields.get(part)
    name = first_of(fields, names)
    if not name and isinstance(inner, dict):
        name = first_of(inner, (*names, *_ID))
    return str(name) if name else None


def _walk(value: Any, listed_as: str, user: str | None, thread: str | None) -> Iterator[_Found]:
    if isinstance(value, list):
        for each in value:
            yield from _walk(each, listed_as, user, thread)
    elif isinstance(value, str) and listed_as == "facts":
        yield _Found(_Kind.FACT, {"fact": value}, user, thread)
    elif isinstance(value, dict):
        user = _named(value, _USER, "user") or user
        thread = _named(value, _THREAD, "thread") or thread
        kind = _kind_of(value, listed_as, thread)
        if kind is not _Kind.HOLDER or not value.keys().isdisjoint(_ID):
            yield _Found(kind, value, user, thread)
        if kind is not _Kind.HOLDER:
            return
        for name, part in value.items():
            if name != "metadata" and isinstance(part, list | dict):
                list_name = listed_as if name == "items" else name
                yield from _walk(_with_ids(name, part), list_name, user, thread)


def _with_ids(name: str, part: Any) -> Any:
    """Users or threads that are listed under their ids become objects that name those."""
    if name not in ("users", "threads", "sessions") or not _is_by_id(part):
        return part
    return [{f"{name.removesuffix('s')}_id": key, "items": each} for key, each in part.items()]


def _is_by_id(part: Any) -> bool:
    """Whether users or threads are listed under their ids, unlike in a page of the API."""
    if not isinstance(part, dict) or not part.keys().isdisjoint(("items", "users", "threads")):
        return False
    return all(isinstance(each, dict | list) for each in part.values())


def _dumps(value: Any) -> list[Any]:
    """The objects of a value as one dump; empty if it is not from Zep."""
    found = [*_walk(value, "", None, None)]
    if any(each.kind is _Kind.FOREIGN for each in found):
        return []
    records = [x for x in found if x.kind is not _Kind.HOLDER and first_of(x.fields, _ID)]
    if any(each.kind is not _Kind.MESSAGE for each in records):
        return [found]
    # Many programs list their messages much as Zep does, and those have a reader of their own.
    owned = [each for each in records if each.user or each.thread]
    is_marked = any(not each.fields.keys().isdisjoint(_OF_MESSAGE) for each in owned)
    return [found] if is_marked or (owned and not message_list.fits(value)) else []


def _with_users(found: list[_Found]) -> list[_Found]:
    """The records, each with the `user_id` that its user's uuid or its thread stands for."""
    holders = [each for each in found if each.kind is _Kind.HOLDER and each.user]
    user_of = {str(first_of(each.fields, _ID)): each.user for each in holders}
    user_of |= {each.thread: each.user for each in holders if each.thread}
    records = []
    for each in found:
        user = each.user or user_of.get(each.thread or "")
        if each.kind is not _Kind.HOLDER:
            records.append(each._replace(user=user_of.get(user or "", user)))
    return records


def _read(found: list[_Found], file: SourceFile) -> Iterator[ReadResult]:
    """The records of a dump; one that names no user belongs to the only user of the dump."""
    records = _with_users(found)
    holders = (each for each in found if each.kind is _Kind.HOLDER)
    users = {each.user for each in records if each.user}
    users |= {each.user for each in holders if each.user and each.fields.get("user_id")}
    if len(users) == 1:
        (only,) = users
        records = [each._replace(user=only) for each in records]
    elif users and not all(each.user for each in records):
        yield Fault("", NO_OWNER)
        records = [each for each in records if each.user]
    threads: dict[tuple[str | None, str | None], list[Mapping[str, Any]]] = defaultdict(list)
    for each in _distinct(records):
        if _speaker(each.fields) and each.kind in (_Kind.MESSAGE, _Kind.EPISODE):
            threads[each.user, each.thread].append(each.fields)
        else:
            yield from _memory(each, file)
    for (user, thread), messages in threads.items():
        in_order = oldest_first(messages, lambda message: first_of(message, _TIME))
        yield from turns([_said(x, user) for x in in_order], file, f"zep:{thread or 'episodes'}")


def _distinct(records: list[_Found]) -> list[_Found]:
    """Each record once. Zep keeps every message of a thread as an episode too."""
    said = {(x.user, x.fields["content"]) for x in records if x.kind is _Kind.MESSAGE}
    by_id: dict[str, _Found] = {}
    for each in sorted(records, key=lambda record: record.kind is _Kind.EPISODE):
        if each.kind is not _Kind.EPISODE or (each.user, each.fields["content"]) not in said:
            by_id.setdefault(_id_of(each), each)
    return [*by_id.values()]


def _speaker(message: Mapping[str, Any]) -> Any:
    """Where there is a `role_type`, the `role` is a name."""
    role = message.get("role_type")
    return role if role and role != "norole" else message.get("role")


def _said(message: Mapping[str, Any], user: str | None) -> Extracted:
    if _speaker(message) in _SPEAKS_TO_NOBODY:
        return Extracted({})
    fields = {
        "id": first_of(message, _ID),
        "who": _speaker(message),
        "text": message["content"],
        "time": first_of(message, _TIME),
        "user_id": user,
        "metadata": message.get("metadata"),
    }
    return Extracted(fields, message)


def _memory(record: _Found, file: SourceFile) -> Iterator[ReadResult]:
    """A fact, a summary, or an episode that nobody said. A later dump updates it."""
    fields = record.fields
    text = _text(fields)
    if end := first_of(fields, ("invalid_at", "expired_at")):
        text = f"Only until {str(end)[:10]}: {text}"
    about = {
        "created_at": first_of(fields, _TIME),
        "user_id": record.user,
        "metadata": fields.get("metadata"),
    }
    return read_document(
        text,
        file,
        conversation=f"zep:{_id_of(record)}",
        about=about,
        title=str(fields.get("name") or "") if record.kind is _Kind.SUMMARY else "",
        key=record.kind.name.lower(),
    )


READER: Final = ExportParser(_dumps, _read, is_personal=True)
