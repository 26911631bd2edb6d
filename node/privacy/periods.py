"""The retention periods in a report about an agent, a user or a data subject."""

from __future__ import annotations

from node.config.load import Config
from node.index.context import IndexContext
from node.workers.policy.rules import Policy, configured_rules
from node.workers.settings import retention_periods
from storage.rows.deletion.holdings import Inventory


def reported_periods(
    context: IndexContext, config: Config, found: Inventory, *, sees_whole_node: bool
) -> list[dict[str, str]]:
    """Rules name agents and projects, so other readers get only those about what was found."""
    rules = configured_rules(config.retention)
    if sees_whole_node:
        return retention_periods(config, rules)
    agent_ids = {group.agent_id for group in found.groups}
    project_ids = {group.project_id for group in found.groups}
    return retention_periods(config, Policy(rules, context).rules_about(agent_ids, project_ids))
