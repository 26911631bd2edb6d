"""Settings of retention, the periodic cleanup that removes each kind of old rows in one step."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from node.config.load import Config
from node.config.units import format_duration
from node.workers.policy.rules import Rule, configured_rules
from storage.rows.deletion.removal_marks import QUEUE_PERIOD, SESSION_PERIOD, WRITE_PERIOD

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS


@dataclass(frozen=True, slots=True)
class RetentionSettings:
    """How long rows are kept after they are no longer needed, in milliseconds, by kind."""

    interval_ms: int = HOUR_MS
    """Interval of the steps that remove rows of the gossip protocol."""
    lifecycle_interval_ms: int = 6 * HOUR_MS
    """Interval of a run of all steps."""
    soft_deleted_ttl_ms: int = 30 * DAY_MS
    history_ttl_ms: int = 180 * DAY_MS
    completed_job_ttl_ms: int = 14 * DAY_MS
    dead_job_ttl_ms: int = 30 * DAY_MS
    register_ttl_ms: int = 1095 * DAY_MS  # answered data subject requests and released legal holds
    leaves_ttl_ms: int = 6 * 365 * DAY_MS  # Merkle leaves: the HMACs of erased ids
    diff_ttl_ms: int = DAY_MS  # counted from the end of their walk
    delivery_ttl_ms: int = 30 * DAY_MS  # records of the peers and agents a memory was sent to
    a2a_task_ttl_ms: int = 30 * DAY_MS  # tasks of the Agent2Agent protocol
    recall_log_ttl_ms: int = 90 * DAY_MS  # logged searches
    tombstone_ttl_ms: int = 90 * DAY_MS
    outbox_ttl_ms: int = 7 * DAY_MS
    batch_limit: int = 500
    """Maximum rows that a step removes per transaction."""
    rules: tuple[Rule, ...] = ()


def retention_periods(config: Config, rules: Iterable[Rule] = ()) -> list[dict[str, str]]:
    """The retention period and purpose of each data category, for a GDPR record of processing.

    Each has `category`, `purpose`, `kept`, `note` and the key in agent.yaml (`rule`). The `rules`
    come first, in their order.
    """
    kept = config.retention
    erased = config.erasure
    window = erased.settings().backup_window_ms
    history = format_duration(kept.history_ttl)
    afterwards = f"then recoverable for {format_duration(kept.soft_deleted_ttl)}"
    by_rule = [
        (rule.category, "answering agents", format_duration(rule.ttl_ms), afterwards, rule.key)
        for rule in rules
    ]
    expiry = "unless they expire or a rule covers them" if by_rule else "or until they expire"
    rows = (
        *by_rule,
        ("memories", "answering agents", "until deleted", expiry, ""),
        (
            "deleted memories",
            "recovery from mistakes",
            format_duration(kept.soft_deleted_ttl),
            "recoverable until then",
            "retention.soft_deleted_ttl",
        ),
        (
            "memory history",
            "who changed what",
            history,
            "forget removes the texts",  # forget: the command that deletes a memory
            "retention.history_ttl",
        ),
        (
            "knowledge graph log",
            "evidence of claims",  # statements about entities
            history,
            "after the decision",
            "retention.history_ttl",
        ),
        ("knowledge graph tasks", "agents' work", "until their own end date", "once finished", ""),
        (
            "finished jobs",
            "troubleshooting",
            format_duration(kept.completed_job_ttl),
            "-",
            "retention.completed_job_ttl",
        ),
        (
            "failed jobs",
            "troubleshooting",
            format_duration(kept.dead_job_ttl),
            "-",
            "retention.dead_job_ttl",
        ),
        (
            "A2A tasks",
            "reporting their results",
            f"{config.a2a.task_retention_days}d",
            "after they finish",
            "a2a.task_retention_days",
        ),
        (
            "announcements",
            "copies on other nodes",
            f"{kept.diff_grace_h}h",  # diff or announcement: a signed version of a memory
            "after their walk ended; that of a copy stays as long as the copy",
            "retention.diff_grace_h",
        ),
        (
            "deliveries",
            "deletion of copies",
            f"{kept.delivery_retention_d}d",
            "-",
            "retention.delivery_retention_d",
        ),
        (
            "recall log",
            "checking recall quality",
            f"{config.telemetry.retention_days}d",
            "if enabled",
            "telemetry.retention_days",
        ),
        (
            "contexts of sessions",
            "showing what prompts received",
            f"{config.telemetry.retention_days}d",
            "ids, no content",
            "telemetry.retention_days",
        ),
        (
            "tombstones",
            "rejecting late copies",
            f"at least {kept.tomb_min_retention_d}d",
            "ids only, no content",
            "retention.tomb_min_retention_d",
        ),
        (
            "sent messages",
            "troubleshooting",
            format_duration(RetentionSettings().outbox_ttl_ms),
            "signed ids, no content",
            "",
        ),
        (
            "names of erased agents",
            "looking up erasures",
            format_duration(erased.keep_names),
            "in this node's list",
            "erasure.keep_names",
        ),
        (
            "hashes of erased ids",
            "auditing erasures",
            format_duration(erased.audit_until),
            "with their key",
            "erasure.audit_until",
        ),
        (
            "hashes of erased texts",
            "rejecting the same texts",
            format_duration(erased.content_suppression),
            "if enabled",
            "erasure.content_suppression",
        ),
        (
            "marks of forgotten texts",
            "rejecting repeated requests",
            f"{SESSION_PERIOD.days}d",
            f"keyed hashes and encrypted filters; {QUEUE_PERIOD.days}d outside sessions",
            "",
        ),
        (
            "marks of sessions and writes",
            "rejecting repeated requests",
            f"{SESSION_PERIOD.days}d",
            f"keyed hashes; {QUEUE_PERIOD.days}d for erased notes, {WRITE_PERIOD.days}d for writes",
            "",
        ),
        (
            "data subject requests, holds",
            "proof of responses",
            format_duration(kept.register_ttl),
            "after the answer or release",
            "retention.register_ttl",
        ),
        ("ledger of erasures", "proof of erasures", "always", "no content", ""),
        (
            "backups",
            "disaster recovery",
            "not stated" if window is None else format_duration(window),
            "managed by you",
            "erasure.backup_window",
        ),
    )
    fields = ("category", "purpose", "kept", "note", "rule")
    return [dict(zip(fields, row, strict=True)) for row in rows]


def retention_settings(config: Config) -> RetentionSettings:
    """Built from the sections `retention`, `a2a` and `erasure`.

    Tombstones are kept at least as long as backups, so that a restored row finds its tombstone.
    """
    section = config.retention
    return RetentionSettings(
        interval_ms=section.interval,
        lifecycle_interval_ms=section.lifecycle_interval,
        soft_deleted_ttl_ms=section.soft_deleted_ttl,
        history_ttl_ms=section.history_ttl,
        completed_job_ttl_ms=section.completed_job_ttl,
        dead_job_ttl_ms=section.dead_job_ttl,
        register_ttl_ms=section.register_ttl,
        leaves_ttl_ms=config.erasure.settings().audit_until_ms,
        diff_ttl_ms=section.diff_grace_h * HOUR_MS,
        delivery_ttl_ms=section.delivery_retention_d * DAY_MS,
        a2a_task_ttl_ms=config.a2a.task_retention_days * DAY_MS,
        recall_log_ttl_ms=config.telemetry.retention_days * DAY_MS,
        tombstone_ttl_ms=max(
            section.tomb_min_retention_d * DAY_MS, config.erasure.settings().backup_window_ms or 0
        ),
        batch_limit=section.batch_limit,
        rules=configured_rules(section),
    )
