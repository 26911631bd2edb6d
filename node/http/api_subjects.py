"""The subjects by which the API description groups the operations, the core first."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Final

from node.api.operation import Operation


@dataclass(frozen=True, slots=True)
class Subject:
    """An OpenAPI tag. An operation belongs to the subject of its module, or else of its package."""

    name: str
    description: str
    modules: tuple[str, ...]
    """Modules or packages with the handlers, below `node` and without `operations`."""
    first: tuple[str, ...] = ()
    """The operations that are listed first; the others follow in the order of their paths."""


SUBJECTS: Final = (
    Subject(
        "Memories",
        "Store, search, read, change and delete memories.",
        ("memory", "search"),
        ("remember", "recall", "list", "get", "modify", "forget", "delete", "recover"),
    ),
    Subject(
        "Looking around",
        "See what exists, search for a string, and ask what has changed.",
        ("browsing",),
        ("overview", "find", "diff", "versions", "news"),
    ),
    Subject(
        "Conversations",
        "The context for a prompt, a user's profile, and recorded sessions.",
        ("contexts", "sessions"),
        ("context", "append_turns", "profile", "start_session", "end_session"),
    ),
    Subject(
        "Users",
        "List, report, export, restrict and erase what is stored for end users.",
        ("privacy.users",),
    ),
    Subject("Agents", "The agents of this node and what they may read.", ("agents.agents",)),
    Subject(
        "Import and export",
        "Move memories in and out as JSON Lines, and follow new ones.",
        ("memory.transfer", "memory.imported", "memory.exports"),
        ("import_memories", "check_import", "list_imported", "place_imported", "export_memories"),
    ),
    Subject(
        "Items",
        "A key-value store with search, as used by the LangGraph adapter.",
        ("memory.items",),
        ("put_items", "get_items", "search_items"),
    ),
    Subject(
        "Knowledge",
        "Read the knowledge graph: entities, their claims and their links.",
        ("knowledge",),
        ("list_entities", "get_entity", "expand_entity"),
    ),
    Subject(
        "Ontology",
        "Change the knowledge graph, and review proposed changes.",
        ("knowledge.ontology", "knowledge.shortcuts"),
        ("change_ontology", "change_ontology_batch"),
    ),
    Subject(
        "Pipeline",
        "Review decisions on whether new memories replace earlier ones.",
        ("memory.pipeline",),
    ),
    Subject(
        "Projects",
        "Share memories with other nodes: projects, tickets and keys.",
        ("agents",),
        ("list_projects", "create_project", "issue_ticket", "redeem_ticket", "share_project"),
    ),
    Subject(
        "Erasures",
        "Erase data on every node, and fetch the signed evidence.",
        ("privacy.erasures", "privacy.ledger"),
    ),
    Subject(
        "Privacy requests",
        "Requests of data subjects, searches for a person, legal holds and restrictions.",
        ("privacy",),
    ),
    Subject(
        "Node",
        "Status, tokens, settings, the embedding model and measurements.",
        ("admin", "http"),
        ("status", "health", "ready", "metrics"),
    ),
)
_BY_MODULE: Final = {module: each for each in SUBJECTS for module in each.modules}


def subject_of(operation: Operation[Any, Any]) -> Subject:
    """The subject of an operation that has a route."""
    _, package, *_, module = operation.handler.__module__.split(".")
    return _BY_MODULE.get(f"{package}.{module}") or _BY_MODULE[package]


def place_of(operation: Operation[Any, Any]) -> tuple[int, int]:
    """The sort key of an operation in the API description."""
    subject = subject_of(operation)
    return SUBJECTS.index(subject), (*subject.first, operation.name).index(operation.name)
