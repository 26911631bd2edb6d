"""Hands Slack's events to the real adapter and gateway of Hermes. It runs with Hermes' Python.

Its argument is a JSON list of events, and each waits for the reply to the one before it. Only
Slack's web client is a stand-in.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from importlib import import_module
from typing import Any, Final
from unittest.mock import AsyncMock, MagicMock

POLL_S: Final = 0.1
SETTLE_S: Final = 2.0
"""Hermes stores an exchange after its reply."""
THREADS: Final = {"0.1": [{"ts": "0.1", "user": "UCLEO", "text": "I am pregnant, so I stay home."}]}
"""The earlier messages of a thread, by its id."""


def _web_client() -> AsyncMock:
    client = AsyncMock()
    client.users_info.side_effect = lambda user: {"user": {"name": user, "profile": {}}}
    client.chat_postMessage.side_effect = lambda **_: {"ok": True, "ts": f"{time.time():.6f}"}
    client.conversations_replies.side_effect = lambda ts, **_: {"messages": THREADS.get(ts, [])}
    return client


def _connected_adapter() -> Any:
    import_module("hermes_cli.plugins").discover_plugins()  # as the gateway does at its start
    config = import_module("gateway.config")
    slack = config.PlatformConfig(enabled=True, token="made-up")
    gateway = config.GatewayConfig(platforms={config.Platform.SLACK: slack})
    runner = import_module("gateway.run").GatewayRunner(gateway)
    adapter = import_module("plugins.platforms.slack.adapter").SlackAdapter(slack)
    runner.adapters[config.Platform.SLACK] = adapter
    adapter._app = MagicMock(client=_web_client())
    adapter._bot_user_id = "UBOT"
    adapter._running = True
    adapter.set_message_handler(runner._handle_message)
    adapter.set_session_store(runner.session_store)
    return adapter


async def _deliver(events: list[dict[str, Any]]) -> None:
    adapter = _connected_adapter()
    for event in events:
        await adapter._handle_slack_message(event)
        while adapter._active_sessions:  # noqa: ASYNC110 - Hermes has no event for it
            await asyncio.sleep(POLL_S)
        await asyncio.sleep(SETTLE_S)


if __name__ == "__main__":
    asyncio.run(_deliver(json.loads(sys.argv[1])))
