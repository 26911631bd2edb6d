"""A callback for the LiteLLM proxy, which gives each user of its callers a memory.

litellm_settings:
  callbacks: [mnemesh.adapters.litellm.memory]

It reads the person's words as they leave for the model, and the answer as it leaves for the caller.
Both have then passed the guardrails. LiteLLM's log events would not do, since it also sends them
for calls of its own, such as a router's, and for answers that nobody has got.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from concurrent.futures import Future
from contextvars import Context
from copy import deepcopy
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final, NamedTuple
from urllib.parse import unquote, urlsplit
from weakref import WeakKeyDictionary

from mnemesh.adapters.common import in_thread, requires, turn_of, warn
from mnemesh.adapters.hosts.memory import HostMemory, PromptContext
from mnemesh.adapters.hosts.proxy_answers import Answer, answer_of, id_of, streamed_answer
from mnemesh.adapters.hosts.proxy_exchanges import Chain, Exchange, Guardrails, Latest, Queued
from mnemesh.adapters.hosts.proxy_guardrails import screened_context
from mnemesh.adapters.hosts.proxy_requests import (
    CHAT_HEADER,
    ProxyRequest,
    is_left_out,
    mark_for_prompt,
)
from mnemesh.adapters.hosts.proxy_thinking import SentConversations, with_thinking_from
from mnemesh.adapters.hosts.proxy_users import user_of
from mnemesh.adapters.hosts.settings import LiteLLMSettings, read_settings
from mnemesh.client.chat import prompt_text
from mnemesh.client.prompts import binds_thinking

with requires("litellm"):
    import litellm
    from litellm.integrations.custom_guardrail import CustomGuardrail, is_guardrail_intervention
    from litellm.integrations.custom_logger import CustomLogger
    from litellm.proxy.openai_files_endpoints.batch_guardrails import build_scan_metadata

HOST: Final = "litellm"
CALL: Final = "litellm_logging_obj"
"""The object that LiteLLM has for each request. Its own calls for that request have others."""
CONTEXT_S: Final = 4.0
"""The longest wait for a context, even if the node is only slow."""
QUEUED_S: Final = 3_600.0
"""How long the answer of a background response is waited for."""
MAX_RESPONSES: Final = 2_000
MAX_CHAIN_EXCHANGES: Final = 20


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
    """Adds a context before a call, and stores the exchange once the caller has its answer."""

    def __init__(self, settings: LiteLLMSettings) -> None:
        super().__init__()
        self._prefixes = settings.keys
        self._memory = HostMemory(settings, host=HOST, agent=settings.name or HOST)
        self._open = WeakKeyDictionary[object, Exchange]()
        self._chains = Latest[Chain](MAX_RESPONSES)
        self._queued: dict[str, Queued] = {}
        self._sent = SentConversations()

    async def async_pre_call_hook(
        self, user_api_key_dict: Any, cache: Any, data: dict[str, Any], call_type: str
    ) -> dict[str, Any]:
        """Note whose request it is, which the later hooks are not told."""
        try:
            self._come_after_guardrails()
            if call_type in APIS and (user_id := user_of(user_api_key_dict, data, self._prefixes)):
                exchange = self._new_exchange(user_id, user_api_key_dict, data, call_type)
                self._open[data[CALL]] = exchange
        except Exception as error:  # noqa: BLE001 - LiteLLM would fail the request
            _warn_of("a request got no memory", error)
        return data

    def _come_after_guardrails(self) -> None:
        """LiteLLM runs hooks in the order of this list, to which it appends each new guardrail."""
        if litellm.callbacks[-1] is not self:
            # In a new list, since other requests may be going through the old one.
            litellm.callbacks = [*(each for each in litellm.callbacks if each is not self), self]

    def _new_exchange(
        self, user_id: str, caller: Any, data: dict[str, Any], call_type: str
    ) -> Exchange:
        received = data.get("proxy_server_request") or {}
        headers = {name.lower(): value for name, value in received.get("headers", {}).items()}
        chat_id = headers.get(CHAT_HEADER) or data.get("litellm_session_id")
        conversation_id = _conversation_id(data)
        previous_id = (received.get("body") or data).get("previous_response_id")  # not decrypted
        earlier = self._chains.get(user_id, conversation_id or previous_id or "") or ()
        now = datetime.now(UTC)
        return Exchange(
            user_id=user_id,
            session=str(chat_id or f"chats of {now.date()}"),
            began_at=now,
            call_type=call_type,
            has_memory=not is_left_out(headers),
            is_stored=data.get("no-log") is not True or litellm.global_disable_no_log_param,
            may_be_chained=call_type == "aresponses" and data.get("store") is not False,
            conversation_id=conversation_id,
            chain=(*earlier[-MAX_CHAIN_EXCHANGES:], []),
            guardrails=_guardrails_of(caller, data, APIS[call_type]),
        )

    async def async_pre_call_deployment_hook(
        self, kwargs: dict[str, Any], call_type: Any
    ) -> dict[str, Any]:
        """Add the context. This runs for each attempt, and after a conversion to another API."""
        exchange = self._open.get(kwargs.get(CALL, self))
        if exchange is None or call_type != exchange.call_type:
            return kwargs
        api = APIS[exchange.call_type]
        try:
            request = ProxyRequest(kwargs.get(api.conversation) or [])
            if exchange.context is None:
                await self._begin(exchange, request)
            mark = mark_for_prompt(kwargs) if api.conversation == "messages" else None
            context = exchange.context or ""
            items = request.with_context(context, part_type=api.text_part, cache_mark=mark)
            if binds_thinking(kwargs["model"]):
                kept_from = self._sent.kept_from(exchange.user_id, request, context)
                items = with_thinking_from(items, kept_from)
        except Exception as error:  # noqa: BLE001 - LiteLLM would fail the request
            _warn_of("a request got no memory", error)
            return kwargs
        return kwargs if items == request.items else kwargs | {api.conversation: items}

    async def _begin(self, exchange: Exchange, request: ProxyRequest) -> None:
        exchange.context = ""
        if not exchange.has_memory or request.is_task:
            exchange.is_stored = False
            return
        if not request.has_prompt:
            return
        if not request.words:  # a picture or a file alone
            exchange.is_stored = False
        if request.is_first_step or not exchange.may_be_chained:  # else they are stored already
            exchange.words = request.words
        try:
            context = await asyncio.wait_for(self._context(exchange, request), CONTEXT_S)
        except TimeoutError:
            warn(f"a prompt got no context, because that took more than {CONTEXT_S:.0f} s")
        except Exception as error:  # noqa: BLE001 - a guardrail's service can fail in any way
            _warn_of("a prompt got no context", error)
        else:
            exchange.context = context.text
            exchange.chain[-1].extend(context.keys)

    async def _context(self, exchange: Exchange, request: ProxyRequest) -> PromptContext:
        given = {key for keys in exchange.chain for key in keys}
        ask = partial(self._memory.context, exchange.user_id, exchange.session, request.words)

        async def context_without(keys: Sequence[str]) -> PromptContext:
            work = partial(ask, history=request.history, given=given.union(keys))
            return await asyncio.wrap_future(in_thread(work))

        if exchange.guardrails is None:
            return await context_without(())
        return await screened_context(context_without, exchange.guardrails)

    async def async_post_call_success_hook(
        self, data: dict[str, Any], user_api_key_dict: Any, response: Any
    ) -> None:
        try:
            if exchange := self._open.pop(data.get(CALL, self), None):
                self._note_chain(exchange, response)
                self._finish(exchange, answer_of(response), data, id_of(response))
            elif "response_id" in data:
                self._finish_queued(data, response)
        except Exception as error:  # noqa: BLE001 - LiteLLM would fail the request
            _warn_of("an exchange was not stored", error)

    async def async_post_call_streaming_iterator_hook(
        self, user_api_key_dict: Any, response: Any, request_data: dict[str, Any]
    ) -> AsyncIterator[Any]:
        exchange = self._open.get(request_data.get(CALL, self))
        chunks = []
        try:
            async for chunk in response:
                if exchange is not None:
                    chunks.append(chunk)
                    self._note_chain(exchange, getattr(chunk, "response", None))
                yield chunk
        except Exception:
            chunks.clear()
            raise
        finally:  # also for a caller that hangs up, perhaps right after the last event
            if exchange is not None:
                self._finish_stream(exchange, chunks, request_data)

    async def async_post_call_failure_hook(
        self, request_data: dict[str, Any], *_: Any, **__: Any
    ) -> None:
        self._open.pop(request_data.get(CALL, self), None)

    def _finish_stream(self, exchange: Exchange, chunks: list[Any], data: dict[str, Any]) -> None:
        self._open.pop(data[CALL], None)
        try:
            answer = streamed_answer(chunks)
            if _has_later_pipeline(data[APIS[exchange.call_type].metadata]):
                answer = answer._replace(text="")
            self._finish(exchange, answer, data)
        except Exception as error:  # noqa: BLE001 - LiteLLM would fail the stream
            _warn_of("an exchange was not stored", error)

    def _finish(
        self, exchange: Exchange, answer: Answer, data: dict[str, Any], name: str | None = None
    ) -> None:
        """Store the exchange. A next step that only names this response will lack the words."""
        if exchange.context is None or not exchange.is_stored or answer.state == "failed":
            return
        turns = []
        if exchange.words and (answer.state == "final" or exchange.may_be_chained):
            turns.append(turn_of("user", exchange.words))
        if answer.state == "final" and answer.text.strip():
            turns.append(turn_of("assistant", _masked_again(answer.text, data)))
        if answer.state == "queued" and name:
            self._queued[name] = Queued(
                exchange.user_id, exchange.session, exchange.began_at, exchange.chain
            )
            # The current context would keep LiteLLM's variables for the request alive.
            loop = asyncio.get_running_loop()
            loop.call_later(QUEUED_S, self._queued.pop, name, None, context=Context())
        self._store(exchange, turns)

    def _finish_queued(self, data: dict[str, Any], response: Any) -> None:
        """Store the answer of a background response, when its caller fetches it."""
        name = unquote(urlsplit(data["proxy_server_request"]["url"]).path.rpartition("/")[2])
        if name not in self._queued or (answer := answer_of(response)).state == "queued":
            return
        queued = self._queued.pop(name)
        self._chains.put(queued.user_id, id_of(response) or name, queued.chain)
        if answer.state == "final" and answer.text.strip():
            self._store(queued, [turn_of("assistant", answer.text)])

    def _store(self, request: Exchange | Queued, turns: list[dict[str, str]]) -> None:
        """Store turns in the background, so that the caller does not wait for the node."""
        chain = request.chain

        def note_ids(done: Future[list[str]]) -> None:
            chain[-1].extend(done.result())

        if turns:
            arguments = (request.user_id, request.session, turns, request.began_at)
            storing = in_thread(partial(self._memory.store, *arguments))
            storing.add_done_callback(note_ids)

    def _note_chain(self, exchange: Exchange, response: Any) -> None:
        if exchange.may_be_chained and (name := exchange.conversation_id or id_of(response)):
            self._chains.put(exchange.user_id, name, exchange.chain)


def _warn_of(loss: str, error: Exception) -> None:
    warn(f"{loss} ({type(error).__name__}: {error})")


def _conversation_id(data: Mapping[str, Any]) -> str | None:
    """The conversation that OpenAI keeps for a request to its Responses API."""
    named = data.get("conversation")
    return named.get("id") if isinstance(named, Mapping) else named


def _guardrails_of(caller: Any, data: Mapping[str, Any], api: _Api) -> Guardrails | None:
    """The guardrails that check the prompt of a request, as LiteLLM runs them on a batch's file."""
    if not any(isinstance(each, CustomGuardrail) for each in litellm.callbacks):
        return None
    from litellm.proxy.proxy_server import proxy_logging_obj

    metadata = dict(build_scan_metadata(data.get(api.metadata) or {}))
    selection = {name: data[name] for name in ("model", "guardrails") if name in data}

    async def check(text: str) -> str | None:
        request = deepcopy(selection | {"metadata": metadata})
        request["messages"] = [{"role": "user", "content": text}]
        try:
            checked = await proxy_logging_obj.pre_call_hook(
                caller, request, "acompletion", guardrails_only=True
            )
        except Exception as error:
            if is_guardrail_intervention(error):
                return None
            raise
        if checked["metadata"].get("sensitive_data_routing_applied"):  # not for this model
            return None
        return prompt_text(checked["messages"][-1]["content"])

    return check


def _has_later_pipeline(metadata: Mapping[str, Any]) -> bool:
    """Whether a policy checks a stream after all callbacks, and may yet mask or block it."""
    return any(each.mode == "post_call" for _, each in metadata.get("_guardrail_pipelines") or ())


def _masked_again(answer: str, data: Mapping[str, Any]) -> str:
    """An answer as the model wrote it, before Presidio gave the caller her masked values back."""
    masks = (data.get("metadata") or {}).get("pii_tokens") or {}
    for mask, value in sorted(masks.items(), key=lambda each: -len(each[1])):
        answer = answer.replace(value, mask)
    return answer


memory = MnemeshCallback(
    read_settings(
        litellm.callback_settings.get("mnemesh"), LiteLLMSettings, "callback_settings.mnemesh"
    )
)
