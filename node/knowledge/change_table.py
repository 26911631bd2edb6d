"""Dispatch table of ontology operations, the changes of a knowledge graph.

To add one, write its payload type and its handler, and list the handler here. An entity has aspects
(topics), which hold claims (facts); an assertion records who said what. A policy is a claim that
states a rule; action types and interfaces are entities of type `action` and `interface`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from types import MappingProxyType
from typing import Any, Final, TypeAlias, get_type_hints

from node.knowledge.aspect_changes import (
    archive_aspect,
    create_aspect,
    merge_aspects,
    rename_aspect,
)
from node.knowledge.assertion_changes import (
    archive_assertion,
    create_assertion,
    link_assertion,
    supersede_assertion,
)
from node.knowledge.claim_changes import (
    add_claim_value,
    archive_claim_value,
    create_policy,
    restore_claim_version,
    set_claim_value,
    supersede_claim_value,
)
from node.knowledge.entity_changes import (
    archive_entity,
    archive_entity_alias,
    create_action_type,
    create_entity,
    create_entity_alias,
    create_interface,
    pin_entity,
    rename_entity,
    unpin_entity,
)
from node.knowledge.link_changes import archive_link, attach_interface, create_link, update_link
from node.knowledge.merge_changes import merge_entities, undo_merge
from node.knowledge.ontology_change import OntologyChange
from node.knowledge.payload import Payload
from node.knowledge.summary_changes import write_summary
from node.knowledge.task_changes import finish_task, set_task
from storage.errors import InvalidInput

ChangeFunction: TypeAlias = Callable[[OntologyChange, Any], Awaitable[dict[str, Any]]]
"""Validates and applies a change inside the transaction; its result is logged."""

CHANGES: Final[Mapping[str, ChangeFunction]] = MappingProxyType(
    {
        each.__name__: each
        for each in (
            create_entity,
            rename_entity,
            archive_entity,
            pin_entity,
            unpin_entity,
            create_entity_alias,
            archive_entity_alias,
            create_aspect,
            rename_aspect,
            archive_aspect,
            merge_aspects,
            add_claim_value,
            set_claim_value,
            supersede_claim_value,
            archive_claim_value,
            restore_claim_version,
            create_link,
            update_link,
            archive_link,
            create_policy,
            create_action_type,
            create_interface,
            attach_interface,
            merge_entities,
            undo_merge,
            create_assertion,
            supersede_assertion,
            archive_assertion,
            link_assertion,
            set_task,
            finish_task,
            write_summary,
        )
    }
)
"""Handlers by operation name."""
BATCHABLE: Final = frozenset(
    each.__name__
    for each in (
        create_entity,
        create_action_type,
        create_interface,
        create_aspect,
        add_claim_value,
        set_claim_value,
        create_policy,
        create_link,
        attach_interface,
    )
)
"""Operations that use only the row cache `OntologyChange.rows` and rename nothing. Consecutive ones
in a batch share their SQL statements."""
FOR_PRIVATE_TEXTS: Final = frozenset(
    each.__name__
    for each in (
        create_entity,
        create_action_type,
        create_interface,
        create_entity_alias,
        merge_entities,
        add_claim_value,
        set_claim_value,
        supersede_claim_value,
        create_policy,
        create_link,
        attach_interface,
        create_assertion,
        supersede_assertion,
        write_summary,
    )
)
"""Operations that can keep their effect from users and colleagues; see `OntologyChange.is_private`.
The others change what all readers have in common, such as a name, so they refuse a private text."""
PAYLOADS: Final[Mapping[str, type[Payload]]] = MappingProxyType(
    {name: get_type_hints(each)["given"] for name, each in CHANGES.items()}
)
"""The type of each operation's payload: that of its function's argument `given`."""


def known_operation(name: str) -> str:
    """Return `name` if it is a known operation. Raises InvalidInput otherwise."""
    if name not in CHANGES:
        raise InvalidInput(f"Unsupported ontology proposal operation: {name[:64]}")
    return name
