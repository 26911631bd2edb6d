"""The memory of one agent of a host. Nothing that goes wrong with the node fails a reply."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeVar

from mnemesh.adapters.common import log, query_of, session_key, warn
from mnemesh.adapters.hosts.settings import Settings
from mnemesh.adapters.outages import OutageGuard
from mnemesh.adapters.writes import Owner, exchange_fields, new_write, on_node_clock
from mnemesh.client import BlockingClient, ClientError, Refused, Remembered, SpoolFull
from mnemesh.client.conversations import without_user

if TYPE_CHECKING:
    from mnemesh.types import ContextPart

T = TypeVar("T")

NO_AGENT: Final = (
    "the project {project} has no agent {agent}, and the plugin may not create it or take it from "
    "another project; on the node, run `mnemesh agent add {agent} --project {project} --memory "
    "shared`, or change the setting `name`"
)


class PromptContext(NamedTuple):
    text: str = ""
    parts: Sequence[ContextPart] = ()

    @property
    def keys(self) -> list[str]:
        return [each.key for each in self.parts if each.key]


class HostMemory:
    """Acts as the agent `agent` of the operator's project, or of one named after the `host`.

    It creates both at the first call, since the host may start before the node.
    """

    def __init__(self, settings: Settings, *, host: str, agent: str) -> None:
        self.visibility = settings.visibility
        self.max_tokens = settings.max_tokens
        self._project_name = settings.project or host
        self._agent_name = agent
        self._node = BlockingClient(
            settings.address, token=settings.token, fingerprint=settings.fingerprint
        )
        self._guard = OutageGuard(self._node, strict=False)
        self._agent: BlockingClient | None = None

    def call(self, user_id: str | None, work: Callable[[BlockingClient], T]) -> T:
        """Run `work` with the client for a user, or for nobody. Raises ClientError."""
        return self._guard.required(
            Owner(self._agent_name, user_id), partial(self._run, user_id, work)
        )

    def _run(self, user_id: str | None, work: Callable[[BlockingClient], T]) -> T:
        try:
            with without_user():
                agent = self._agent = self._agent or self._find_or_create()
                return work(agent if user_id is None else agent.for_user(user_id))
        except ClientError:
            self._agent = None  # it may have been erased, or be missing from a restored backup
            raise

    def _find_or_create(self) -> BlockingClient:
        try:
            return self._node.project(self._project_name).agent(self._agent_name)
        except Refused as error:
            if error.code not in ("conflict", "forbidden"):
                raise
            text = NO_AGENT.format(agent=self._agent_name, project=self._project_name)
            raise Refused(error.code, text) from error

    def context(
        self,
        user_id: str,
        session: str,
        prompt: str,
        *,
        history: Sequence[str],
        own_turns: bool = True,
        given: Collection[str] = (),
    ) -> PromptContext:
        """The context for a prompt, without what the model has already.

        It has the texts of its `history`, and the parts and turns whose keys and ids are `given`.
        """

        def read(user: BlockingClient) -> PromptContext:
            found = user.context(
                query_of(prompt),
                self.max_tokens,
                session=session_key(session),
                own_turns=own_turns,
                history=history,
                exclude=given,
            )
            return PromptContext(found.text, found.parts)

        try:
            return self.call(user_id, read)
        except ClientError as error:
            warn(f"a prompt got no context ({error})")
            return PromptContext()

    def store(
        self,
        user_id: str,
        session: str,
        turns: Sequence[dict[str, str]],
        began_at: datetime | None = None,
    ) -> list[str]:
        """Add turns to a session. Returns their ids, or none if they wait in the spool.

        `began_at` is when the person's message arrived. The node refuses the turns if she has been
        erased since, as while the model was answering.
        """
        fields = exchange_fields(session_key(session), turns, self.visibility)
        owner = Owner(self._agent_name, user_id)
        write = new_write(owner, "append_turns", fields, self._project_name, captured_at=began_at)
        send = partial(self._run, user_id, lambda user: write.call_on(user)().ids)
        try:
            return self._guard.store(write, send, "an exchange") or []
        except SpoolFull as error:
            log.error("mnemesh: %s", error)
        except ClientError as error:
            warn(f"an exchange was not stored ({error})")
        return []

    def remember(self, user_id: str | None, began_at: datetime, **fields: Any) -> Remembered | None:
        """Store a model's note; None if it waits in the spool. Raises ClientError.

        `began_at` is as for `store`.
        """
        owner = Owner(self._agent_name, user_id)
        with without_user():
            write = new_write(owner, "remember", fields, self._project_name, began_at=began_at)

        def send(client: BlockingClient) -> Remembered:
            return client.remember(**fields, unless_erased_since=on_node_clock(client, began_at))

        return self._guard.store_note(write, partial(self._run, user_id, send))

    def close(self) -> None:
        self._node.close()
