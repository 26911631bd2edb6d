"""A LangChain retriever that searches a node. Requires the `langchain` extra.

The documents are the memories that the client's agent may read, including those of other agents:

    retriever = MnemeshRetriever(client=BlockingClient(agent="ann"), k=5)
    retriever.invoke("when do we deploy?")
"""

from __future__ import annotations

import asyncio
from contextlib import AbstractContextManager
from functools import partial
from typing import Any

from mnemesh.adapters.acting import acting
from mnemesh.adapters.common import requires
from mnemesh.adapters.outages import OutageGuard
from mnemesh.adapters.writes import owner_of
from mnemesh.client import BlockingClient, RecallFilters

with requires("langchain-core"):
    from langchain_core.callbacks import (
        AsyncCallbackManagerForRetrieverRun,
        CallbackManagerForRetrieverRun,
    )
    from langchain_core.documents import Document
    from langchain_core.retrievers import BaseRetriever
    from pydantic import ConfigDict


class MnemeshRetriever(BaseRetriever):
    """Memories that answer a query, as documents; best first."""

    model_config = ConfigDict(arbitrary_types_allowed=True)

    client: BlockingClient
    k: int = 10
    """Number of documents, 1 to 50; can be overridden in `invoke`."""
    filters: RecallFilters | dict[str, Any] | None = None
    user_id: str | None = None
    """The end user to search for. Without one here, `invoke` can name one."""
    strict: bool = False
    """Whether to raise while the node is down, instead of logging a warning and finding nothing."""

    async def _aget_relevant_documents(
        self, query: str, *, run_manager: AsyncCallbackManagerForRetrieverRun, **options: Any
    ) -> list[Document]:
        """The base class would not pass the options on."""
        manager = run_manager.get_sync()
        with self._acting(options.get("user_id")) as client:
            options["user_id"] = client.user_id
            return await asyncio.to_thread(
                self._get_relevant_documents, query, run_manager=manager, **options
            )

    def _acting(self, user_id: str | None) -> AbstractContextManager[BlockingClient]:
        client = self.client if self.user_id is None else self.client.for_user(self.user_id)
        return acting(client, "read", user_id)

    def _get_relevant_documents(
        self,
        query: str,
        *,
        run_manager: CallbackManagerForRetrieverRun,
        k: int | None = None,
        user_id: str | None = None,
    ) -> list[Document]:
        limit = self.k if k is None else k
        with self._acting(user_id) as client:
            recall = partial(client.recall, query, limit=limit, filters=self.filters)
            guard = OutageGuard(client, strict=self.strict)
            answer = guard.call(owner_of(client), recall, "no documents were recalled")
        if answer is None:
            return []
        return [
            Document(
                id=hit.id,
                page_content=hit.content,
                metadata=hit.metadata
                | {"score": hit.score, "relevance": hit.relevance}
                | {"agent": hit.agent, "created_at": hit.created_at},
            )
            for hit in answer.hits
        ]
