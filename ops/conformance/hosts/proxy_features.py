"""The features of LiteLLM that add, copy or change messages, and what must hold with each."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from itertools import product
from typing import Final

import httpx

from ops.conformance.assistants.replies import Call, Json, Reply
from ops.conformance.assistants.suite import Result
from ops.conformance.assistants.waiting import Stuck
from ops.conformance.hosts.machine import Machine, Stored, faults
from ops.conformance.hosts.model import Model
from ops.conformance.hosts.proxy import APIS, MASTER_KEY, URL, WEATHER, Proxy, said, tool_step
from ops.conformance.hosts.servers import JsonServer

CLAUDE: Final = "claude-opus-5-5"
NUMBER: Final = "123-45-6789"
MASK: Final = "[US_SSN_REDACTED]"
NOBODY: Final = "http://127.0.0.1:4001/v1"
"""Nothing listens there in the sandbox."""


class Background(Model):
    """Queues each response, and has it ready when it is fetched."""

    _ready: Json

    def answer(self, path: str, request: Json) -> Json | Iterable[Json]:
        if "/responses/" in path:
            return self._ready
        response = super().answer(path, request)
        assert isinstance(response, dict)
        if "output" not in response:  # the list of models
            return response
        self._ready = response
        return response | {"status": "queued", "output": []}


class Weather(JsonServer):
    """An MCP server with one tool."""

    def answer(self, path: str, request: Json) -> Json:
        results: Json = {
            "initialize": {
                "protocolVersion": "2025-11-25",
                "capabilities": {"tools": {}},
                "serverInfo": {"name": "weather", "version": "1"},
            },
            "tools/list": {"tools": [{"name": "forecast", "inputSchema": {"type": "object"}}]},
            "tools/call": {"content": [{"type": "text", "text": "Sunny"}]},
        }
        head = {"jsonrpc": "2.0", "id": request.get("id")}
        if (result := results.get(request.get("method", ""))) is None:
            return head | {"error": {"code": -32601, "message": "Method not found"}}
        return head | {"result": result}


def with_features(machine: Machine) -> Iterator[Result]:
    inner = machine.serve(Model)
    background = machine.serve(Background)
    proxy = Proxy(machine)
    proxy.restart(_settings(machine, inner, background))
    proxy.ask("ann", "I am allergic to walnuts.", stored_for="master:ann")
    yield from _with_thinking(proxy)
    yield from _with_guardrails(proxy)
    yield from _with_inner_calls(proxy, inner)
    yield from _with_later_answers(proxy, background)
    yield from _with_cache(proxy)
    stored = machine.differences("litellm", proxy.expected)
    yield "exactly what was said and answered is stored", stored


def _settings(machine: Machine, inner: Model, background: Model) -> Json:
    def model(name: str, base: str, upstream: str = "openai/mock", **more: object) -> Json:
        fields = {"model": upstream, "api_base": base, "api_key": "x", **more}
        return {"model_name": name, "litellm_params": fields}

    def guardrail(name: str, mode: str, **rules: object) -> Json:
        fields = {"guardrail": "litellm_content_filter", "mode": mode, **rules}
        return {"guardrail_name": name, "litellm_params": fields}

    base = f"{machine.model.url}/v1"
    router = {
        "model": "auto_router/complexity_router",
        "complexity_router_default_model": "openai/mock",
        "complexity_router_config": {
            "tiers": dict.fromkeys(("SIMPLE", "MEDIUM", "COMPLEX", "REASONING"), "openai/mock"),
            "classifier_type": "llm",
            "classifier_llm_config": {"model": "inner", "timeout_ms": 30_000},
        },
    }
    masks = [{"pattern_type": "prebuilt", "pattern_name": "us_ssn", "action": "MASK"}]
    words = [{"keyword": "falcon", "action": "BLOCK"}]
    return {
        "model_list": [
            model("openai/mock", base),
            model(CLAUDE, machine.model.url, f"anthropic/{CLAUDE}"),
            model("inner", f"{inner.url}/v1"),
            model("background", f"{background.url}/v1"),
            model("mirrored", base, silent_model="inner"),
            model("guarded", base, guardrails=["mask"]),
            model("down", NOBODY),
            {"model_name": "auto", "litellm_params": router},
        ],
        "router_settings": {"num_retries": 0, "fallbacks": [{"down": ["openai/mock"]}]},
        "litellm_settings": {
            "cache": True,
            "cache_params": {"type": "local", "mode": "default_off"},
        },
        "mcp_servers": {"weather": {"url": machine.serve(Weather).url, "transport": "http"}},
        "guardrails": [
            guardrail("mask", "pre_call", patterns=masks),
            guardrail("mask-answers", "post_call", patterns=masks),
            guardrail("block", "pre_call", blocked_words=words),
            guardrail("block-meanwhile", "during_call", blocked_words=words),
            guardrail("block-answers", "post_call", blocked_words=words),
        ],
    }


def _thinking(api: str, message: Json, signature: str) -> Json:
    """An assistant's message with a block of thinking, as a client replays it."""
    block = {"type": "thinking", "thinking": "Let me see.", "signature": signature}
    if api == "messages":
        return message | {"content": [block, *message["content"]]}
    return message | {"thinking_blocks": [block]}


def _with_thinking(proxy: Proxy) -> Iterator[Result]:
    for api in ("chat/completions", "messages"):
        options: Json = {"api": api, "model": CLAUDE, "thinking": {"type": "adaptive"}}
        first = proxy.ask("ann", f"Suggest a cake, in {api}", stored_for="master:ann", **options)
        reply = {"role": "assistant", "content": [{"type": "text", "text": first.replies[0].text}]}
        script = proxy.script(f"Is it picnic weather, in {api}?", WEATHER)
        chat = [said(first.cue), _thinking(api, reply, "of-the-last-exchange"), said(script.cue)]
        call, result = tool_step(api)
        proxy.send("ann", chat, **options)
        proxy.send("ann", [*chat, _thinking(api, call, "of-this-loop"), result], **options)
        proxy.expect("master:ann", script)
        before, after = (each["messages"] for each in script.requests)
        found = faults(json.dumps(after), has=("of-this-loop", "walnuts"), lacks=("of-the-last",))
        found += ["the beginning has changed"] * (after[: len(before)] != before)
        yield f"Claude gets only the thinking that is still valid, in {api}", found


def _with_guardrails(proxy: Proxy) -> Iterator[Result]:
    model = proxy.machine.model
    for api, stream in product(APIS, (False, True)):
        title = f"{api}{', streamed' * stream}"
        script = model.on(f"in {title}, my number", Reply(f"Noted {NUMBER} in {title}."))
        options: Json = {"stream": stream, "guardrails": ["mask", "mask-answers"]}
        proxy.send("ben", [said(f"{script.cue} is {NUMBER}")], api, **options)
        # LiteLLM's filter does not mask the streams of Anthropic's API.
        is_served_plain = (api, stream) == ("messages", True) and NUMBER in proxy.last_response
        answer = f"Noted {NUMBER if is_served_plain else MASK} in {title}."
        masked = script._replace(cue=f"{script.cue} is {MASK}", replies=(Reply(answer),))
        proxy.expect("master:ben", masked)
        yield f"a masked number stays masked in {title}", faults(script.text, lacks=(NUMBER,))

    proxy.ask("cleo", f"I keep bees, and my number is {NUMBER}.", stored_for="master:cleo")
    proxy.ask("cleo", "I have a falcon.", stored_for="master:cleo")
    asked = proxy.ask("cleo", "Which is my number?", stored_for="master:cleo", model="guarded")
    yield "a model's guardrail masks the context", faults(asked.text, has=(MASK,), lacks=(NUMBER,))
    asked = proxy.ask("cleo", "Which animals?", stored_for="master:cleo", guardrails=["block"])
    yield "a context loses what is blocked", faults(asked.text, has=("bees",), lacks=("falcon",))
    meanwhile = ["block-meanwhile"]
    asked = proxy.ask("cleo", "Which pets?", stored_for="master:cleo", guardrails=meanwhile)
    yield "a guardrail beside the call passes a harmless prompt", faults(asked.text, has=("bees",))
    for stream in (False, True):
        script = model.on(f"Name a bird, streamed: {stream}", Reply("A falcon."))
        try:
            proxy.send("dora", [said(script.cue)], stream=stream, guardrails=["block-answers"])
            refusal = proxy.last_response
        except Stuck as error:
            refusal = str(error)
        yield f"an answer is blocked, streamed: {stream}", faults(refusal, lacks=("A falcon.",))


def _with_inner_calls(proxy: Proxy, inner: Model) -> Iterator[Result]:
    for name, stream in product(("auto", "mirrored", "down"), (False, True)):
        cue = f"What can I bake with {name}, streamed: {stream}?"
        verdict = inner.on(cue, Reply('{"tier": "SIMPLE"}'))
        asked = proxy.ask("ann", cue, stored_for="master:ann", model=name, stream=stream)
        found = faults(asked.text, has=("walnuts",))
        found += faults(json.dumps(verdict.requests), lacks=("walnuts",))
        yield f"only the answering model gets her fact with {name}, streamed: {stream}", found


def _with_later_answers(proxy: Proxy, background: Model) -> Iterator[Result]:
    tools = [{"type": "mcp", "server_url": "litellm_proxy", "require_approval": "never"}]
    for stream in (False, True):
        call = Reply("A moment.", Call("weather-forecast", {}))
        script = proxy.script(f"Will it rain on my walk, streamed: {stream}?", call)
        proxy.send("ann", [said(script.cue)], tools=tools, stream=stream)
        proxy.expect("master:ann", script)
        yield (
            f"its own tool loop, streamed: {stream}",
            faults(script.text, has=("walnuts", "Sunny")),
        )

    script = background.on("Research nut-free cakes", Reply("There are many."))
    proxy.send("ann", [said(script.cue)], "responses", model="background", background=True)
    for _ in range(2):
        fetched = _fetch_last_response(proxy)
    proxy.expect("master:ann", script)
    yield "a response in the background", faults(fetched, has=("There are many.",))

    script = background.on("Research my rash", Reply("Your rash is harmless."))
    proxy.send("eve", [said(script.cue)], "responses", model="background", background=True)
    erasure = proxy.machine.erase("mnemesh erase user master:eve --project chat")
    yield "Eve is erased while her response is under way", erasure
    # The last check finds this answer if it is stored.
    yield "she still gets it", faults(_fetch_last_response(proxy), has=("harmless",))


def _fetch_last_response(proxy: Proxy) -> str:
    url = f"{URL}/v1/responses/{json.loads(proxy.last_response)['id']}"
    with proxy.machine.sandbox.network.entered():
        headers = {"Authorization": f"Bearer {MASTER_KEY}"}
        return httpx.get(url, headers=headers, trust_env=False).text


def _with_cache(proxy: Proxy) -> Iterator[Result]:
    answers = []
    for name in ("ann", "cleo"):
        script = proxy.script("What do you know about me?")
        options: Json = {"headers": {"X-OpenWebUI-User-Id": name}, "cache": {"use-cache": True}}
        proxy.send(None, [said(script.cue)], **options)
        answers.append(json.loads(proxy.last_response)["choices"][0]["message"]["content"])
        proxy.expected += [Stored(f"master:{name}", "user", script.cue)]
        proxy.expected += [Stored(f"master:{name}", "assistant", answers[-1])]
    yield "two people share no cached answer", ["they do"] * (answers[0] == answers[1])
