"""One request to a server with the OpenAI `/v1/chat/completions` interface.

Compatible servers differ in the parameters that they take. A request begins with the strictest
form, and whatever a server objects to is relaxed and remembered. Gemini names nothing when it
objects to a schema, so simpler formats are tried after such a refusal, and kept only if they help.

Ollama lets a model think unless the request has `reasoning_effort`, which other servers refuse. So
that parameter is sent only after the server has shown reasoning in an answer that was cut off.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import httpx
import trio

from node.config.sections import LanguageModelSection
from node.embed.connection import certificate_problem, endpoint, new_client, read_body
from node.embed.error_responses import RATE_LIMIT, complaint_of, requested_wait_s, says
from node.knowledge.model.errors import (
    BadAnswer,
    CutOff,
    ModelGaveUp,
    ModelMisconfigured,
    ModelUnavailable,
    UnclearFault,
    UnexplainedRefusal,
)
from node.knowledge.model.prompt import Task
from node.text_files import too_large
from storage.errors import StartRefused, Unavailable

SECTION: Final = "language_model"
MAX_RESPONSE: Final = 1 << 21
"""Bytes of a response."""
_REFUSALS: Final = frozenset({400, 403, 413, 422})
_ABOUT_FORMAT: Final = re.compile(rb"response_format|json_schema|json_object|schema|grammar")
_SIMPLER_FORMAT: Final = {"json_schema": "json_object"}
"""After `json_object`, a request names no format."""
_ABOUT_SYSTEM_ROLE: Final = re.compile(
    rb"system (?:role|message)s? (?:is |are )?not supported|not support 'system'|"
    rb"roles must alternate|developer instruction is not enabled"
)

BAD_KEY: Final = f"the language model refused the API key; check {SECTION}.api_key_env"
NO_CREDIT: Final = f"the account of the key in {SECTION}.api_key_env has no credit left"
DECLINED: Final = (
    f"the language model refused to answer; if it often does, change {SECTION}.model or "
    "instructions"
)
_ABOUT_KEY: Final = re.compile(rb"api[ _-]?key|authenticat|authoriz|credential|access token")
_ABOUT_LENGTH: Final = re.compile(
    rb"context[ _](?:length|size|window)|model length|too long|too many tokens"
)
_ABOUT_FILTER: Final = re.compile(
    rb"content[ _](?:filter|polic|management)|moderation|safety|flagged"
)
_ABOUT_OUTPUT: Final = re.compile(
    rb"failed[ _]generation|failed to generate|generated json|json_validate|output_parse|"
    rb"(?:model(?:'s)?|invalid) (?:output|generated)"
)
_LIMIT: Final = rb"(?:max[ _](?:completion[ _]|output[ _])?tokens|output (?:token )?limit)"
_ABOUT_USED_UP_LIMIT: Final = re.compile(
    _LIMIT + rb"[^.]{0,30}(?:reached|exhausted|used up)|"
    rb"(?:reached|higher|increase|raise) (?:the )?\W?" + _LIMIT
)
_GENERATION_CUT_OFF: Final = re.compile(rb'"failed_generation":\s*"max completion tokens reached')
"""Groq says this in the field that otherwise quotes the model."""
_CUT_OFF_REASONS: Final = ("length", "model_length", "max_tokens", "max_output_tokens")
_NEXT_EFFORT: Final[Mapping[str | None, str]] = {None: "none", "none": "low"}
"""The values of `reasoning_effort` to try. Some models, such as gpt-oss, cannot stop thinking."""
_SETTING_FAULTS: Final = (
    (re.compile(rb"credit|billing|balance|quota"), NO_CREDIT),
    (
        re.compile(rb"api[ -]version"),
        f"the language model needs another api-version; change it in {SECTION}.base_url",
    ),
    (
        re.compile(rb"max_(?:completion_|output_)?tokens"),
        f"the language model refused the length of the answer; lower {SECTION}.max_output_tokens",
    ),
    (
        re.compile(
            rb"(?:invalid|unknown|no such|valid)[ _]model|"
            rb"model.{0,80}(?:not[ _]found|not exist|not supported|decommissioned)"
        ),
        f"the language model's server does not have the model; check {SECTION}.model",
    ),
)


class Completion(NamedTuple):
    """The text of an answer, and the tokens that the server says it took."""

    text: str
    tokens: int | None
    fault: BadAnswer | None = None
    """Why the server says that the answer is incomplete."""
    has_reasoning: bool = False
    should_repeat: bool = False
    """Whether the dialect was changed so that a new request may succeed."""
    prompt_tokens: int = 0
    """The tokens of the request that the server says it has read."""


@dataclass(slots=True)
class Dialect:
    """The parameters that a server is known to take."""

    response_format: str | None = "json_schema"
    limit: str = "max_tokens"
    has_temperature: bool = True
    effort: str | None = None
    is_effort_on_trial: bool = False
    """Whether the server has yet to answer a request with this `effort`."""
    takes_effort: bool = True
    has_system_role: bool = True
    accepted_schemas: set[str] = field(default_factory=set)
    """The schemas, as JSON, of the requests that the server has answered."""

    def with_simpler_format(self, task: Task) -> Dialect | None:
        """A copy to try after an unexplained refusal; None if the format cannot be its cause."""
        if self.response_format is None or json.dumps(task.schema()) in self.accepted_schemas:
            return None
        return replace(self, response_format=_SIMPLER_FORMAT.get(self.response_format))

    def think_less(self) -> bool:
        """Go on to the next value of `reasoning_effort`; False if there is none."""
        if not self.takes_effort or self.effort not in _NEXT_EFFORT:
            return False
        self.effort = _NEXT_EFFORT[self.effort]
        self.is_effort_on_trial = True
        return True

    def give_up_effort(self) -> None:
        """Replace a value of `reasoning_effort` that was refused, or stop sending one."""
        if not self.think_less():
            self.effort = None
            self.takes_effort = self.is_effort_on_trial = False

    def relax(self, complaint: bytes) -> bool:
        """Give up the parameter that an error names; False if it names none."""
        if self.limit == "max_tokens" and b"max_completion_tokens" in complaint:
            self.limit = "max_completion_tokens"
        elif self.has_temperature and b"temperature" in complaint:
            self.has_temperature = False
        elif self.response_format and _ABOUT_FORMAT.search(complaint):
            self.response_format = _SIMPLER_FORMAT.get(self.response_format)
        elif self.has_system_role and _ABOUT_SYSTEM_ROLE.search(complaint):
            self.has_system_role = False
        else:
            return False
        return True

    def body(self, settings: LanguageModelSection, task: Task, text: str) -> dict[str, Any]:
        """The JSON of a request."""
        if self.has_system_role:
            messages = [
                {"role": "system", "content": task.system_message()},
                {"role": "user", "content": text},
            ]
        else:
            messages = [{"role": "user", "content": f"{task.system_message()}\n\n{text}"}]
        body: dict[str, Any] = {
            "model": settings.model,
            "messages": messages,
            self.limit: settings.max_output_tokens,
        }
        if self.has_temperature:
            body["temperature"] = 0
        if self.effort:
            body["reasoning_effort"] = self.effort
        if self.response_format:
            body["response_format"] = {"type": self.response_format}
        if self.response_format == "json_schema":
            schema = {"name": "answer", "strict": True, "schema": task.schema()}
            body["response_format"]["json_schema"] = schema
        return body


async def complete(
    settings: LanguageModelSection,
    environ: Mapping[str, str],
    dialect: Dialect,
    task: Task,
    text: str,
) -> Completion | None:
    """The model's answer; None if `dialect` was relaxed and the request should be repeated.

    Raises ModelUnavailable, ModelGaveUp and BadAnswer.
    """
    effort = dialect.effort
    request = dialect.body(settings, task, text)
    response, body = await _post(settings, environ, request)
    status = response.status_code
    is_effort_current = effort == dialect.effort  # a concurrent request may have changed it
    if status == 200:
        done = _completion(body, settings.max_output_tokens)
        dialect.accepted_schemas.add(json.dumps(task.schema()))
        if is_effort_current:
            dialect.is_effort_on_trial = False
        if done.has_reasoning and isinstance(done.fault, CutOff):
            return done._replace(should_repeat=not is_effort_current or dialect.think_less())
        return done
    sent = text.lower().encode()
    complaint = complaint_of(body)
    if status == 400 and says(RATE_LIMIT, complaint, sent):
        status = 429
    if status in (400, 422, 500):
        if says(_ABOUT_USED_UP_LIMIT, complaint, sent) or _GENERATION_CUT_OFF.search(body):
            raise CutOff(settings.max_output_tokens)
        # Not every server names the parameter that it objects to.
        is_about_effort = dialect.is_effort_on_trial or b"reasoning_effort" in complaint
        if effort and is_about_effort:
            if is_effort_current:
                dialect.give_up_effort()
            return None
        if request != dialect.body(settings, task, text):  # a concurrent request has relaxed it
            return None
    if status in _REFUSALS:
        if _ABOUT_OUTPUT.search(complaint) or b'"failed_generation"' in body:
            raise BadAnswer("the language model's server refused the model's own answer")
        is_about_form = not (_ABOUT_KEY.search(complaint) or _ABOUT_FILTER.search(complaint))
        is_too_long = says(_ABOUT_LENGTH, complaint, sent)  # vLLM then names both limits
        if status != 403 and is_about_form and not is_too_long and dialect.relax(complaint):
            return None
        raise _refusal(status, complaint, sent)
    if status == 401:
        raise ModelMisconfigured(BAD_KEY)
    if status == 402 or (status == 429 and b"insufficient_quota" in body):
        raise ModelMisconfigured(NO_CREDIT)
    if status == 404:
        raise ModelMisconfigured(
            f"the language model answered 404; check {SECTION}.base_url and model"
        )
    failure = ModelGaveUp if status in (500, 504) else ModelUnavailable
    raise failure(f"the language model answered {status}", requested_wait_s(response, body))


async def _post(
    settings: LanguageModelSection, environ: Mapping[str, str], body: Mapping[str, Any]
) -> tuple[httpx.Response, bytes]:
    ca_file = None if settings.ca_file is None else Path(settings.ca_file)
    try:
        url = endpoint(SECTION, settings.base_url or "", "chat/completions")
        client = await new_client(
            SECTION, url, settings.api_key_env, environ, settings.timeout, ca_file, settings.proxy
        )
        with trio.fail_after(settings.timeout / 1000):  # httpx limits only each read
            async with client, client.stream("POST", url, json=body) as response:
                return response, await read_body(response, MAX_RESPONSE)
    except StartRefused as error:
        raise ModelMisconfigured(str(error)) from error
    except (trio.TooSlowError, httpx.ReadTimeout) as error:
        raise ModelGaveUp(f"the language model did not answer within {SECTION}.timeout") from error
    except httpx.TransportError as error:
        if problem := certificate_problem(error):
            raise ModelMisconfigured(
                f"the language model's certificate is not trusted: {problem}; {SECTION}.ca_file "
                "adds a private certificate authority"
            ) from error
        raise ModelUnavailable("the language model could not be reached") from error
    except httpx.DecodingError as error:
        raise BadAnswer("the language model's response cannot be decompressed") from error


def _refusal(status: int, complaint: bytes, sent: bytes) -> Unavailable:
    """The error for a refused request. Servers give most causes the same status.

    A message may quote the model's answer, so even a fault that looks like one of the settings may
    be that of this text alone.
    """
    mentions = partial(says, complaint=complaint, sent=sent)
    if mentions(_ABOUT_FILTER):
        return BadAnswer(DECLINED)
    if mentions(_ABOUT_KEY):
        return UnclearFault(BAD_KEY)
    if status == 413 and mentions(RATE_LIMIT):  # waiting would not help, but a smaller batch may
        return UnclearFault(
            "the request has more tokens than the language model's rate limit allows; raise that "
            f"limit at the provider, or lower {SECTION}.max_output_tokens"
        )
    if mentions(_ABOUT_LENGTH) or status == 413:
        return UnclearFault(
            f"the request is too long for the language model; lower {SECTION}.max_output_tokens, "
            f"or set {SECTION}.model to one with a longer context"
        )
    for pattern, text in _SETTING_FAULTS:
        if mentions(pattern):
            return UnclearFault(text)
    fault = UnclearFault if status == 403 else UnexplainedRefusal
    return fault(
        f"the language model refused the request with status {status}; check {SECTION}.base_url, "
        "model and api_key_env"
    )


def _completion(body: bytes, limit: int) -> Completion:
    if len(body) > MAX_RESPONSE:
        raise BadAnswer(f"the language model's response {too_large(MAX_RESPONSE)}")
    try:
        found = json.loads(body)
        choice = found["choices"][0]
        reason = str(choice.get("finish_reason")).lower()
        is_cut_off = reason in _CUT_OFF_REASONS
        may_lack_message = is_cut_off or reason == "content_filter"
        message = (choice.get("message") or {}) if may_lack_message else choice["message"]
        text = _text_of(message.get("content"))
        has_declined = _has_declined(message)
        has_reasoning = bool(message.get("reasoning") or message.get("reasoning_content"))
        usage = found.get("usage") or {}
        tokens = usage.get("total_tokens")
        written = usage.get("completion_tokens")
        read = usage.get("prompt_tokens")
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        raise UnclearFault(
            f"the language model's response is no chat completion; check {SECTION}.base_url"
        ) from None
    fault: BadAnswer | None = None
    if is_cut_off or (isinstance(written, int) and written >= limit):
        fault = CutOff(limit)
    elif has_declined or reason in ("content_filter", "refusal"):
        fault = BadAnswer(DECLINED)
    spent = tokens if isinstance(tokens, int) and tokens > 0 else None
    return Completion(
        text, spent, fault, has_reasoning, prompt_tokens=read if isinstance(read, int) else 0
    )


def _text_of(content: object) -> str:
    """The text of a message, which some servers send as a list of parts beside their reasoning."""
    if isinstance(content, list):
        return "".join(map(_text_of, content))
    if isinstance(content, dict) and content.get("type", "text") in ("text", "output_text"):
        return _text_of(content.get("text"))
    return content if isinstance(content, str) else ""


def _has_declined(message: Mapping[str, Any]) -> bool:
    parts = message["content"] if isinstance(message.get("content"), list) else []
    return any(isinstance(each, dict) and each.get("refusal") for each in (message, *parts))
