"""A callback for the LiteLLM proxy, which gives each user of its callers a memory.

litellm_settings:
  callbacks: [mnemesh.adapters.litellm.memory]
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final, NamedTuple
from uuid import uuid4

from mnemesh.adapters.common import in_thread, requires, turn_of, warn
from mnemesh.adapters.hosts.memory import HostMemory, PromptContext
from mnemesh.adapters.hosts.proxy_exchanges import Chain, Chains, Exchange, OpenExchanges
from mnemesh.adapters.hosts.proxy_requests import CHAT_HEADER, ProxyRequest, is_left_out
from mnemesh.adapters.hosts.proxy_users import user_of
from mnemesh.adapters.hosts.settings import LiteLLMSettings, read_settings
from mnemesh.client.chat import plain_messages

with requires("litellm"):
    import litellm
    from litellm.integrations.custom_logger import CustomLogger

HOST: Final = "litellm"
MARK: Final = "mnemesh_exchange"
"""The field of a call's metadata by which its answer finds its request."""
CONTEXT_S: Final = 4.0
"""The longest wait for a context, even if the node is only slow."""
ANSWER_S: Final = 1_800.0
"""How long a person's message is kept for an answer that does not come."""
AFTER_STREAM_S: Final = 60.0
"""The same after the end of a stream, which LiteLLM logs a little later or not at all."""
REDACTED: Final = "redacted-by-litellm"
"""What a callback gets in place of an answer, with `turn_off_message_logging`."""
CALLS_FOR_CLIENT: Final = (
    *("function_call", "custom_tool_call", "computer_call", "local_shell_call", "shell_call"),
    *("apply_patch_call", "mcp_approval_request"),
)
"""The items of a response after which the client sends the next step."""


class _Api(NamedTuple):
    """The fields in which the requests of an API differ."""

    conversation: str
    text_part: str
    metadata: str


APIS: Final = {
    "acompletion": _Api("messages", "text", "metadata"),
    "aresponses": _Api("input", "input_text", "litellm_metadata"),
    "anthropic_messages": _Api("messages", "text", "litellm_metadata"),
}


class MnemeshCallback(CustomLogger):
    """Adds a context before a call, and stores the exchange once the model has answered."""

    def __init__(self, settings: LiteLLMSettings) -> None:
        super().__init__()
        self._prefixes = settings.keys
        self._memory = HostMemory(settings, host=HOST, agent=settings.name or HOST)
        self._open = OpenExchanges()
        self._chains = Chains()

    async def async_pre_call_hook(
        self, user_api_key_dict: Any, cache: Any, data: dict[str, Any], call_type: str
    ) -> dict[str, Any]:
        api = APIS.get(call_type)
        if api is None:
            return data
        try:
            user_id = user_of(user_api_key_dict, data, self._prefixes)
            if user_id is not None:
                await self._begin(user_id, data, api)
        except Exception as error:  # noqa: BLE001 - LiteLLM would fail the request
            warn(f"a request got no memory ({type(error).__name__}: {error})")
        return data

    async def _begin(self, user_id: str, data: dict[str, Any], api: _Api) -> None:
        headers = {name.lower(): value for name, value in _headers(data).items()}
        if is_left_out(headers):
            return
        chat_id = headers.get(CHAT_HEADER) or data.get("litellm_session_id")
        request = ProxyRequest(data.get(api.conversation) or [])
        if request.is_task:
            return
        session = str(chat_id or f"chats of {datetime.now(UTC).date()}")
        conversation_id = _conversation_id(data)
        earlier = self._chains.get(
            user_id, conversation_id or data.get("previous_response_id") or ""
        )
        context = PromptContext()
        if request.has_prompt:
            context = await self._context(user_id, session, request, earlier, own_turns=not chat_id)
        if context.text:
            data[api.conversation] = request.with_context(context.text, part_type=api.text_part)
        if request.has_prompt and not request.words:
            return  # a picture alone
        may_be_chained = api.conversation == "input" and data.get("store") is not False
        is_stored_already = may_be_chained and not request.is_first_step
        words = "" if is_stored_already or _is_unlogged(data) else request.words
        chain = (*earlier, [*context.keys])
        exchange = Exchange(user_id, session, words, may_be_chained, conversation_id, chain)
        mark = uuid4().hex  # not the call's id, which a caller can choose
        data.setdefault(api.metadata, {})[MARK] = mark
        self._open.keep(mark, exchange, ANSWER_S)

    async def _context(
        self, user_id: str, session: str, request: ProxyRequest, earlier: Chain, own_turns: bool
    ) -> PromptContext:
        given = {key for keys in earlier for key in keys}
        ask = partial(
            self._memory.context, history=request.history, own_turns=own_turns, given=given
        )
        running = in_thread(partial(ask, user_id, session, request.words))
        try:
            return await asyncio.wait_for(asyncio.wrap_future(running), CONTEXT_S)
        except TimeoutError:
            warn(f"a prompt got no context, because the node took more than {CONTEXT_S:.0f} s")
            return PromptContext()

    async def async_log_success_event(
        self, kwargs: dict[str, Any], response_obj: Any, start_time: Any, end_time: Any
    ) -> None:
        exchange = self._open.pop(_mark_of(kwargs.get("litellm_params") or {}))
        if exchange is None:
            return
        response = getattr(response_obj, "response", response_obj)  # of a stream's last event
        answer, is_final = _answer_of(response)
        if exchange.may_be_chained:
            self._note_chain(exchange, response)
        turns = []
        if exchange.words and (is_final or exchange.may_be_chained):
            turns.append(turn_of("user", exchange.words))
        if is_final and answer.strip() and answer != REDACTED:
            turns.append(turn_of("assistant", answer))
        if turns:
            store = partial(self._memory.store, exchange.user_id, exchange.session, turns)
            ids = await asyncio.wrap_future(in_thread(store))
            exchange.chain[-1].extend(ids)

    async def async_post_call_streaming_iterator_hook(
        self, user_api_key_dict: Any, response: Any, request_data: dict[str, Any]
    ) -> AsyncIterator[Any]:
        """LiteLLM encrypts a stream's id on its way out, and logs the plain one."""
        mark = _mark_of(request_data)
        exchange = self._open.get(mark)
        try:
            async for event in response:
                yield event
                if exchange and exchange.may_be_chained and hasattr(event, "response"):
                    self._note_chain(exchange, event.response)
        finally:
            if unlogged := self._open.get(mark):
                self._open.keep(mark, unlogged, AFTER_STREAM_S)

    async def async_post_call_failure_hook(
        self, request_data: dict[str, Any], *_: Any, **__: Any
    ) -> None:
        self._open.pop(_mark_of(request_data))

    def _note_chain(self, exchange: Exchange, response: Any) -> None:
        name = (
            response.get("id") if isinstance(response, Mapping) else getattr(response, "id", None)
        )
        if name := exchange.conversation_id or name:
            self._chains.put(exchange.user_id, name, exchange.chain)


def _mark_of(fields: Mapping[str, Any]) -> str:
    for name in ("litellm_metadata", "metadata"):
        metadata = fields.get(name)
        if isinstance(metadata, Mapping) and isinstance(metadata.get(MARK), str):
            return str(metadata[MARK])
    return ""


def _headers(data: Mapping[str, Any]) -> Mapping[str, str]:
    return (data.get("proxy_server_request") or {}).get("headers") or {}


def _is_unlogged(data: Mapping[str, Any]) -> bool:
    """Whether LiteLLM will tell no callback of the answer."""
    return data.get("no-log") is True and not litellm.global_disable_no_log_param


def _conversation_id(data: Mapping[str, Any]) -> str | None:
    """The conversation that OpenAI keeps for a request to its Responses API."""
    named = data.get("conversation")
    return named.get("id") if isinstance(named, Mapping) else named


def _answer_of(response: Any) -> tuple[str, bool]:
    """The text of a response, and whether it ends the turn instead of calling a tool."""
    fields = response if isinstance(response, Mapping) else response.model_dump(exclude_none=True)
    if "output" in fields:
        messages = [item for item in fields["output"] if item.get("type") == "message"]
        is_final = not any(item.get("type") in CALLS_FOR_CLIENT for item in fields["output"])
    else:
        messages = [choice["message"] for choice in fields.get("choices", [])[:1]]
        calls = [call for message in messages for call in message.get("tool_calls") or ()]
        # Anthropic has already run the calls of its own tools.
        is_final = all(str(call.get("id")).startswith("srvtoolu_") for call in calls)
    contents = ({"role": "assistant", "content": each.get("content") or ""} for each in messages)
    texts = (part["content"] for content in contents for part in plain_messages(content))
    return "\n\n".join(texts), is_final


memory = MnemeshCallback(
    read_settings(
        litellm.callback_settings.get("mnemesh"), LiteLLMSettings, "callback_settings.mnemesh"
    )
)
