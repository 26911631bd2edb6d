"""Decides which rule applies to a memory. No IO.

The first matching rule decides, and `retention.conversation_ttl` counts as the last one. Names are
resolved anew for each run, since a rule may name an agent that is added later.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Final

import msgspec

from node.config.retention import RetentionSection
from node.index.context import IndexContext
from storage.conversations import TURN
from storage.filters import CONVERSATION
from storage.model import AgentId, Memory, ProjectId, find_id, name_key
from storage.rows.maintenance.cohorts import Labels

CONVERSATION_TTL: Final = "retention.conversation_ttl"


class Rule(msgspec.Struct, frozen=True, omit_defaults=True):
    """A TTL for the memories that match all of its selectors; `key` is its place in agent.yaml."""

    key: str
    ttl_ms: int
    agents: tuple[str, ...] = ()
    projects: tuple[str, ...] = ()
    types: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    source_types: tuple[str, ...] = ()
    source_ids: tuple[str, ...] = ()
    pinned: bool = False

    @property
    def names_a_type(self) -> bool:
        """Whether it selects by type, and so also applies to claims and summaries by themselves."""
        return bool(self.types or self.source_types)

    @property
    def category(self) -> str:
        """What it selects, in words. They can name agents, so they must stay out of the log."""
        if self.key == CONVERSATION_TTL:
            return "conversations"
        selectors = {
            "of agent": " or ".join(self.agents),
            "in project": " or ".join(self.projects),
            "of type": " or ".join(self.types),
            "tagged": " and ".join(self.tags),
            "with source type": " or ".join(self.source_types),
            "with source id": " or ".join(self.source_ids),
        }
        conditions = ", ".join(f"{words} {names}" for words, names in selectors.items() if names)
        noun = "pinned memories" if self.pinned else "memories"
        return f"{noun} {conditions}".strip()

    def cutoff(self, now: datetime) -> datetime:
        """Its memories from before this time are due."""
        return now - timedelta(milliseconds=self.ttl_ms)


def configured_rules(section: RetentionSection) -> tuple[Rule, ...]:
    """The rules in the order in which they are tried."""
    rules = [
        Rule(
            key=f"retention.rules[{index}]",
            ttl_ms=each.ttl,
            agents=each.agent,
            projects=each.project,
            types=each.type,
            tags=each.tags,
            source_types=each.source_type,
            source_ids=each.source_id,
            pinned=each.pinned,
        )
        for index, each in enumerate(section.rules)
    ]
    if section.conversation_ttl is not None:
        rules.append(Rule(CONVERSATION_TTL, section.conversation_ttl))
    return tuple(rules)


class Policy:
    """Rules, with the agents and projects that their names stand for at this moment."""

    def __init__(self, rules: Sequence[Rule], context: IndexContext) -> None:
        self.rules = tuple(rules)
        self.named_sources = sorted({each for rule in rules for each in rule.source_ids})
        agents = {each.id: each.name for each in context.agents.authors()}
        projects = {each.project_id: each.name for each in context.access.current.projects.values()}
        self._agents = {name: _ids(name, agents) for rule in rules for name in rule.agents}
        self._projects = {name: _ids(name, projects) for rule in rules for name in rule.projects}

    def rule_for(self, labels: Labels) -> Rule | None:
        """The rule that decides about a memory of this node."""
        return next((rule for rule in self.rules if self._selects(rule, labels)), None)

    def rule_that_deletes(self, labels: Labels, since: datetime, now: datetime) -> Rule | None:
        """The deciding rule, if a memory whose TTL counts from `since` is due."""
        rule = self.rule_for(labels)
        return rule if rule is not None and since < rule.cutoff(now) else None

    def has_own_rule(self, summary: Memory) -> bool:
        """Whether the summary of a session has a TTL of its own, instead of that of its turns."""
        rule = self.rule_for(Labels.of(summary))
        return rule is not None and rule.names_a_type

    def unknown_names(self, rule: Rule) -> str | None:
        """A remark if the rule names an agent or a project that this node does not have."""
        if not all(self._agents[name] for name in rule.agents):
            return "it names an agent that this node does not have"
        if not all(self._projects[name] for name in rule.projects):
            return "it names a project that this node does not have"
        return None

    def warnings(self) -> Iterator[str]:
        """What is probably a mistake, without any name."""
        conversations = next((each for each in self.rules if each.key == CONVERSATION_TTL), None)
        for rule in self.rules:
            if remark := self.unknown_names(rule):
                yield f"{rule.key}: {remark}"
            is_broad = not (rule.names_a_type or rule.pinned or rule.source_ids)
            if conversations and is_broad and rule.ttl_ms > conversations.ttl_ms:
                yield f"{rule.key}: conversations that it selects outlast {CONVERSATION_TTL}"

    def rules_about(
        self, agent_ids: Collection[AgentId], project_ids: Collection[ProjectId | None]
    ) -> Iterator[Rule]:
        """The rules that can apply to these agents and projects, without the names of others."""
        for rule in self.rules:
            agents = [each for each in rule.agents if self._agents[each] & {*agent_ids}]
            projects = [each for each in rule.projects if self._projects[each] & {*project_ids}]
            if (agents or not rule.agents) and (projects or not rule.projects):
                yield msgspec.structs.replace(rule, agents=tuple(agents), projects=tuple(projects))

    def _selects(self, rule: Rule, labels: Labels) -> bool:
        if labels.pinned != rule.pinned:
            return False
        if rule.key == CONVERSATION_TTL:
            # A message from an imported chat has the type `turn`, but its source is a file.
            return labels.source_type in CONVERSATION or labels.type == TURN or labels.is_chat_item
        if rule.agents and not any(labels.agent_id in self._agents[each] for each in rule.agents):
            return False
        in_project = any(labels.project_id in self._projects[each] for each in rule.projects)
        if rule.projects and not in_project:
            return False
        if rule.types and labels.type not in rule.types:
            return False
        if rule.source_types and labels.source_type not in rule.source_types:
            return False
        if rule.source_ids and labels.source_id not in rule.source_ids:
            return False
        return all(tag in labels.tags for tag in rule.tags)


def _ids(name_or_id: str, names: dict[bytes, str]) -> set[bytes]:
    if (given := find_id(name_or_id)) is not None:
        return {given}
    return {each for each, name in names.items() if name_key(name) == name_key(name_or_id)}
