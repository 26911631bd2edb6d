"""Streams new memories (deliveries) to the client of an Agent2Agent subscription. Runs in trio."""

from __future__ import annotations

from typing import Any, Final

import trio

from node.a2a.operations.tasks import TaskInput, get_task, note_delivery
from node.a2a.skills import Sender
from node.api.inputs import parse
from node.api.operation import Call
from node.api.results import as_json
from node.memory.delivery.feed import PAGE, Feed
from node.memory.operations.watch import WatchInput, delivery_info, watch
from storage.model import id_text

SIGN_OF_LIFE_S: Final = 86_400.0
"""Seconds without a delivery after which the task records that a client is still connected."""


class TaskFeed:
    """The deliveries of a task to one client.

    Deliveries returned by `read` are recorded as sent only when a later one arrives, so a client
    that disconnects receives the last ones again.
    """

    def __init__(self, call: Call, task_id: str, feed: Feed) -> None:
        self.task_id = task_id
        self._call = call
        self._feed = feed
        self._taken = feed.after
        self._scope: trio.CancelScope | None = None

    def end(self) -> None:
        """Interrupt the running `read` after the task was cancelled."""
        if self._scope is not None:
            self._scope.cancel()

    async def read(self) -> list[dict[str, Any]] | None:
        """The next deliveries, as over HTTP; None when the task has ended."""
        with trio.CancelScope() as self._scope:  # entered first, so no later `end` is missed
            if not await note_delivery(self._call, self.task_id, self._taken):
                return None
            self._taken = self._feed.after
            found = await self._feed.read(PAGE, SIGN_OF_LIFE_S)
            services = self._call.services
            return [as_json(delivery_info(services, each)) for each in found]
        return None


async def subscribe(sender: Sender, task_id: str, after: int) -> TaskFeed:
    """Follow the task of a subscription. Raises what the operation `watch` raises."""
    task = await sender.call(get_task).run(TaskInput(id=task_id))
    call = sender.call(watch)
    fields = task.payload.get("wish", {}) | {
        "agent_id": id_text(task.agent_id),
        "after": after,
        "include_general": task.payload.get("include_general", True),
    }
    given = parse(WatchInput, fields)
    return TaskFeed(call, task_id, await call.run(given))
