"""Runs the reloads of a node, and reports them to the log, the metrics and the service manager."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from dataclasses import replace
from datetime import datetime

import trio

from node.config.load import Config
from node.config.reload import Outlook, Reloader, ReloadResult
from node.process import service_manager
from node.process.lifecycle import Lifecycle
from node.process.roles import Role
from node.telemetry.logs import set_level
from node.telemetry.metrics import Metrics
from storage.model import iso_time

log = logging.getLogger(__name__)


class Reloads:
    """Keeps the result of the last reload, and whether the roster of agents must be applied."""

    def __init__(
        self,
        reloader: Reloader,
        lifecycle: Lifecycle,
        metrics: Metrics,
        wall: Callable[[], datetime],
        outlook: Callable[[], Awaitable[Outlook]],
        preview: Callable[[Config], Awaitable[Outlook]],
    ) -> None:
        """`outlook` is about the applied configuration, and `preview` about a proposed one."""
        self._outlook = outlook
        self._preview = preview
        self._reloader = reloader
        self._lifecycle = lifecycle
        self._metrics = metrics.reload
        self._wall = wall
        self.last: tuple[datetime, ReloadResult] | None = None
        """Time and result of the last reload since the start."""
        self.roster_due = trio.Event()
        """Set when `agents.roster`, the configured list of agents, may have changed."""

    async def run(self) -> ReloadResult:
        """Apply the configuration file atomically, and log what has changed."""
        with service_manager.reloading() if self._lifecycle.not_ready is None else nullcontext():
            result = await self._reloader.reload()
        if result.status == "rejected" and self.last is not None:
            result = replace(result, restart=self.last[1].restart)  # still pending
        self._metrics.reloads_total.labels(result.status).inc()
        self._metrics.restart_pending.set(len(result.restart))
        if result.status == "applied":
            self._metrics.last_applied_timestamp_seconds.set_to_current_time()
        if "log.level" in result.changed:
            set_level(self._reloader.current.log.level)
        self.last = self._wall(), result
        if self._lifecycle.role is Role.ACTIVE:  # no other process deletes rows
            result = _with_outlook(result, await self._outlook())
        _log(result)
        return result

    async def dry_run(self) -> ReloadResult:
        """What `run` would change and delete. Nothing is applied, counted or logged."""
        result, config = await self._reloader.try_out()
        if result.status == "rejected":
            return result
        return _with_outlook(result, await self._preview(config))

    async def wait_for_roster(self) -> None:
        """Return when the roster is due, and clear that mark."""
        await self.roster_due.wait()
        self.roster_due = trio.Event()


def _with_outlook(result: ReloadResult, outlook: Outlook) -> ReloadResult:
    return replace(result, due=outlook.due, warnings=result.warnings + outlook.warnings)


def _log(result: ReloadResult) -> None:
    named = {
        "changed": result.changed,
        "restart": result.restart,
        "warning": result.warnings,
        "problem": result.problems,
    }
    request = {"request": secrets.token_hex(4)}  # so that no line is dropped as a repetition
    data = request | {key: each for key, each in named.items() if each}
    if result.status == "rejected":
        log.error("agent.yaml was rejected, the node keeps its settings", extra={"data": data})
    else:
        log.info("agent.yaml was read again", extra={"data": data})
    for change in result.values:
        values = request | {"setting": change.key, "old_value": change.old, "new_value": change.new}
        if change.key in result.changed:
            log.info("a setting was changed", extra={"data": values})
        else:
            log.info("a setting will change at the next start", extra={"data": values})
    for due in result.due:
        category = due.rule or due.category
        rows = request | {"rows_of": category, "rows": due.rows, "due_at": iso_time(due.at)}
        log.warning("a shortened TTL deletes rows unless it is taken back", extra={"data": rows})
