"""Serves the chat: `python -m ops.examples.web_chat http://localhost:8080/v1 MODEL`.

A copy of this folder runs anywhere, as `python -m web_chat`. If the model needs a key, put it in
OPENAI_API_KEY.
"""

from __future__ import annotations

import argparse
import asyncio
import os
from contextlib import suppress

import httpx
import uvicorn

import mnemesh

from .app import Chat


async def main() -> None:
    """Run until interrupted."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("base_url", help="the address of the model's API")
    parser.add_argument("model")
    parser.add_argument("--memory", default="./chat-memory", help="the workspace")
    parser.add_argument("--port", type=int, default=8000)
    given = parser.parse_args()
    key = os.environ.get("OPENAI_API_KEY")
    headers = {"Authorization": f"Bearer {key}"} if key else {}
    async with (
        mnemesh.open_async(given.memory) as memory,
        httpx.AsyncClient(base_url=given.base_url, headers=headers, timeout=120) as api,
    ):
        app = Chat(memory, api, given.model).app()
        await uvicorn.Server(uvicorn.Config(app, port=given.port)).serve()


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):  # Ctrl-C is the way to stop it
        asyncio.run(main())
