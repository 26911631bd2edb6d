"""The arguments of `mnemesh import`, and the request fields and progress key that they give."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import click


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportArguments:
    """The values of the command's options, apart from those that select the node."""

    agent: str | None
    user_id: str | None = None
    general: bool = False
    project: str | None
    adopter: str | None  # --as
    from_user: str | None
    kind: str | None  # --type
    tags: tuple[str, ...]
    format: str | None
    encoding: str | None
    date_order: str | None
    header_row: int | None
    share: bool
    no_scrub: bool
    sync: bool
    history: bool = False
    delete_missing: bool
    yes: bool
    restore: bool
    dry_run: bool
    restart: bool
    as_json: bool

    def check(self) -> None:
        """Raises UsageError for options that do not go together."""
        if self.agent and self.adopter:
            raise click.UsageError("--agent and --as cannot be combined")
        if self.general and self.user_id is not None:
            raise click.UsageError("--general and --user cannot be combined")
        if self.from_user is not None and self.user_id is None:
            raise click.UsageError("--from-user requires --user")
        if self.yes and not self.syncs:
            raise click.UsageError("--yes requires --sync")
        if self.delete_missing and not self.syncs:
            raise click.UsageError("--delete-missing requires --sync")

    @property
    def syncs(self) -> bool:
        """Whether the memories of removed sections are deleted, or with history superseded."""
        return self.sync or self.history

    @property
    def receiving_agent(self) -> str | None:
        """The agent that gets the memories; None leaves the choice to the node."""
        return self.adopter or self.agent

    def item_extras(self) -> dict[str, Any]:
        """What `read_items` adds to the items. It is also a part of the progress key."""
        return {"project": self.project, "type": self.kind, "tags": list(self.tags)}

    def target_fields(self) -> dict[str, Any]:
        """The fields of each imported line that tell the node for whom to store it, and how."""
        fields: dict[str, Any] = {"to_agent": self.receiving_agent}
        if self.adopter:
            fields["adopt"] = True  # The exported memories of other agents become its own.
        if self.user_id is not None:
            fields["to_user"] = self.user_id
        if self.general:
            fields["general"] = True
        if self.from_user is not None:
            fields["from_user"] = self.from_user
        if self.restore:
            fields["restore"] = True
        if self.no_scrub:
            fields["scrub"] = False
        return fields

    def owner_fields(self) -> dict[str, str]:
        """The same agent and user, as the requests that list and delete memories name them."""
        fields = {"agent_id": self.receiving_agent, "user_id": self.user_id}
        return {name: value for name, value in fields.items() if value is not None}

    def progress_key(self, destination: str, source_names: list[str]) -> list[object]:
        """What tells this import from others; `destination` is the node's URL or workspace.

        The key's hash names the progress file, which must still be found after an upgrade. So keep
        these values and their order, and append the part for a new option only when it is given.
        """
        key: list[object] = [
            destination,
            self.agent,
            self.adopter,
            self.item_extras(),
            self.format,
            self.encoding,
            source_names,
        ]
        if self.user_id is not None:
            key.append(self.user_id)
        if self.from_user:
            key.append(self.from_user)
        if self.share:
            key.append(True)
        if self.restore:
            key.append("restore")
        if self.general:
            key.append("general")
        if self.no_scrub:
            key.append("no-scrub")
        return key
