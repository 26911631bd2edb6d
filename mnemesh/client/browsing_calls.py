"""Looking around in what an agent may read.

    print((await client.overview()).text)
    print((await client.find("max_retries")).text)

Each result has a `text` of at most `max_tokens` for a model, and the same as data. `client.api` has
these operations with all their options.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING

from mnemesh.client.arguments import MemoryRef, Moment, id_text, local_time
from mnemesh.client.recall_filters import FiltersLike, as_filters
from mnemesh.generated.operations import Api

if TYPE_CHECKING:
    from datetime import datetime

    from mnemesh import types


class BrowsingCalls(ABC):
    """The methods of `Client` with which an agent looks around."""

    @property
    @abstractmethod
    def api(self) -> Api: ...

    async def overview(
        self,
        filters: FiltersLike | None = None,
        *,
        max_tokens: int | None = None,
        cursor: str | None = None,
        user_id: str | None = None,
    ) -> types.Overview:
        """The files, threads, types, tags, agents and speakers of the memories, with their counts.

        `filters`: as for `recall`. `max_tokens`: 100 to 32000, by default 2000. `cursor`: the
        `next_cursor` of the previous page.
        """
        return await self.api.overview(
            filters=as_filters(filters), max_tokens=max_tokens, cursor=cursor, user_id=user_id
        )

    async def find(
        self,
        text: str,
        filters: FiltersLike | None = None,
        *,
        superseded: bool = False,
        max_tokens: int | None = None,
        cursor: str | None = None,
        now: datetime | str | None = None,
        user_id: str | None = None,
    ) -> types.Excerpts:
        """The lines that contain a string, in any letter case, with their files and headings.

        `superseded`: search all earlier wordings, to see when the string came or went. `now`: its
        time zone is that of the dates in the text. The other options are as for `overview`.
        """
        return await self.api.find(
            text=text,
            filters=as_filters(filters),
            include_superseded=superseded or None,
            max_tokens=max_tokens,
            cursor=cursor,
            now=local_time(now),
            user_id=user_id,
        )

    async def diff(
        self,
        sequence: str,
        since: Moment,
        until: Moment | None = None,
        *,
        max_tokens: int | None = None,
        cursor: str | None = None,
        now: datetime | str | None = None,
        user_id: str | None = None,
    ) -> types.Excerpts:
        """The sections of a file or thread that were added, changed or removed between two times.

        `sequence`: a file's plain name will do. The options are as for `find`.
        """
        return await self.api.diff(
            sequence=sequence,
            since=since,
            until=until,
            max_tokens=max_tokens,
            cursor=cursor,
            now=local_time(now),
            user_id=user_id,
        )

    async def versions(
        self,
        memory_id: MemoryRef,
        *,
        max_tokens: int | None = None,
        cursor: str | None = None,
        now: datetime | str | None = None,
        user_id: str | None = None,
    ) -> types.Excerpts:
        """The versions of a memory, oldest first, each with the time in which it held.

        `memory_id`: that of any version. The options are as for `find`.
        """
        return await self.api.versions(
            id=id_text(memory_id),
            max_tokens=max_tokens,
            cursor=cursor,
            now=local_time(now),
            user_id=user_id,
        )

    async def news(
        self,
        filters: FiltersLike | None = None,
        *,
        max_tokens: int | None = None,
        now: datetime | str | None = None,
        user_id: str | None = None,
    ) -> types.Excerpts:
        """What has arrived, changed or gone since this agent last asked; the node keeps track.

        What does not pass the `filters` or fit the budget comes with a later call. The first call
        shows the latest arrivals. The options are as for `find`.
        """
        return await self.api.news(
            filters=as_filters(filters), max_tokens=max_tokens, now=local_time(now), user_id=user_id
        )
