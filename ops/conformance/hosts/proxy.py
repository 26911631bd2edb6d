"""Two people's requests through LiteLLM, in each of its APIs, and what must hold then."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from itertools import count, product
from pathlib import Path
from typing import Any, Final

import httpx

from ops.conformance.assistants.replies import Call, Json, Reply
from ops.conformance.assistants.suite import Result
from ops.conformance.assistants.waiting import DEADLINE_S, Stuck, wait_until
from ops.conformance.hosts import guides, kept_texts
from ops.conformance.hosts.machine import Machine, Stored, faults, stop
from ops.conformance.hosts.model import Script

URL: Final = "http://127.0.0.1:4000"
MASTER_KEY: Final = "sk-made-up-master-key-0123456789abcdef"
APIS: Final = ("chat/completions", "responses", "messages")
MAX_DELAY_S: Final = 5
WAITS: Final = "an exchange waits in the spool"
WEATHER: Final = Reply("Let me look.", Call("weather", {}))
KEYS: Final = """\
from litellm.proxy._types import UserAPIKeyAuth


async def check(request, api_key):
    return UserAPIKeyAuth(api_key=api_key, key_alias=api_key.removeprefix("sk-"))
"""
"""Virtual keys need a database and a download of its engine. This hook of LiteLLM needs neither."""
WITNESS: Final = """\
from pathlib import Path

from litellm.integrations.custom_logger import CustomLogger
from mnemesh.adapters.litellm import memory


class Witness(CustomLogger):
    async def async_pre_call_hook(self, *_, **__):
        Path("kept.txt").write_text(kept_text(memory))


witness = Witness()
"""
"""A second callback, which at each request writes down what the first has in RAM."""


class Proxy:
    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.expected: list[Stored] = []
        self.last_response = ""
        self._answers = (f"This is answer {number}." for number in count(1))
        self._process: subprocess.Popen[bytes] | None = None

    def restart(self, changes: Json) -> None:
        """Start the proxy with the guide's settings, and these changes."""
        if self._process is not None:
            stop(self._process)
        url = self.machine.model.url
        providers = {"openai/mock": f"{url}/v1", "anthropic/mock": url}
        models = [
            {
                "model_name": name,
                "litellm_params": {"model": name, "api_base": base, "api_key": "x"},
            }
            for name, base in providers.items()
        ]
        plain = {"model_list": models, "general_settings": {"master_key": MASTER_KEY}}
        settings = guides.merged(guides.merged(plain, guides.settings("litellm")), changes)
        (self.machine.sandbox.home / "config.yaml").write_text(json.dumps(settings))
        variables = {"LITELLM_LOCAL_MODEL_COST_MAP": "True", "LITELLM_TELEMETRY": "False"}
        self._process = self.machine.start(
            "litellm --config config.yaml --host 127.0.0.1", variables
        )
        wait_until(self._is_up, "LiteLLM to start")

    def _is_up(self) -> bool:
        try:
            with self.machine.sandbox.network.entered():
                return httpx.get(f"{URL}/health/liveliness", trust_env=False).is_success
        except httpx.TransportError:
            return False

    def ask(self, user: str | None, text: str, *, stored_for: str = "", **options: Any) -> Script:
        """One exchange. `options` are those of `send`."""
        script = self.script(text)
        self.send(user, [said(text)], **options)
        if stored_for:
            self.expect(stored_for, script)
        return script

    def script(self, text: str, *calls: Reply) -> Script:
        return self.machine.model.on(text, *calls, Reply(next(self._answers)))

    def expect(self, user_id: str, script: Script) -> None:
        """Wait until an exchange is stored."""
        answer = Stored(user_id, "assistant", script.replies[-1].text)
        self.expected += [Stored(user_id, "user", script.cue), answer]
        wait_until(lambda: answer in self.machine.stored("litellm"), f"{answer} to be stored")

    def send(
        self,
        user: str | None,
        items: list[Json],
        api: str = APIS[0],
        key: str = MASTER_KEY,
        headers: Json | None = None,
        **fields: object,
    ) -> None:
        body: Json = {"model": "openai/mock", "input" if api == "responses" else "messages": items}
        if api == "messages":
            body |= {"max_tokens": 99, "metadata": {"user_id": user}}
        elif user:
            body["user"] = user
        headers = {"Authorization": f"Bearer {key}", **(headers or {})}
        with self.machine.sandbox.network.entered():
            response = httpx.post(
                f"{URL}/v1/{api}",
                json=body | fields,
                headers=headers,
                timeout=DEADLINE_S,
                trust_env=False,
            )
        if not response.is_success:
            raise Stuck(f"LiteLLM answered {response.status_code}: {response.text}")
        self.last_response = response.text


def two_people(machine: Machine) -> Iterator[Result]:
    proxy = Proxy(machine)
    proxy.restart({})
    proxy.ask("ann", "I am allergic to walnuts.", stored_for="master:ann")
    proxy.ask("ben", "I live in Tromsø.", stored_for="master:ben")
    machine.shell("mnemesh down && mnemesh up --detach")
    proxy.restart(_with_witness(machine))
    yield from _in_each_api(proxy)
    yield from _in_conversations(proxy)
    yield from _without_a_person(proxy)
    yield from _without_a_node(proxy)
    yield (
        "exactly the people's exchanges are stored",
        machine.differences("litellm", proxy.expected),
    )
    yield from _in_ram(proxy)
    yield "the guide's command erases Ann", machine.erase(guides.erasure("litellm"))
    asked = proxy.ask("ann", "Am I allergic to anything?")
    yield "her next prompt has nothing of hers", faults(asked.text, lacks=("mnemesh-context",))
    asked = proxy.ask("ben", "Where do I live?")
    yield "Ben's still has his fact", faults(asked.text, has=("Tromsø",), lacks=("walnuts",))
    yield from _with_several_keys(proxy)


def _in_each_api(proxy: Proxy) -> Iterator[Result]:
    for api, model, stream in product(APIS, ("openai/mock", "anthropic/mock"), (False, True)):
        title = f"{api} with {model}{', streamed' * stream}"
        options: Json = {"api": api, "model": model, "stream": stream}
        script = proxy.script(f"Plan a picnic, in {title}", WEATHER)
        proxy.send("ann", [said(script.cue)], **options)
        proxy.send("ann", [said(script.cue), *tool_step(api)], **options)
        proxy.expect("master:ann", script)
        first_step = script._replace(requests=script.requests[:1])
        texts = (first_step.text, script.text)
        found = [each for text in texts for each in faults(text, has=("walnuts", script.cue))]
        yield (
            f"a tool loop gets her fact in {title}",
            found + faults(script.text, lacks=("Tromsø",)),
        )


def _in_conversations(proxy: Proxy) -> Iterator[Result]:
    for name, headers in (("an id", {"x-litellm-session-id": "chat-0001"}), ("no id", {})):
        first = proxy.ask(
            "ben", f"Name a river, with {name}", stored_for="master:ben", headers=headers
        )
        history = [said(first.cue), {"role": "assistant", "content": first.replies[0].text}]
        second = proxy.script(f"And another river, with {name}")
        proxy.send("ben", [*history, said(second.cue)], headers=headers)
        proxy.expect("master:ben", second)
        found = faults(second.text, has=("Tromsø", first.cue))
        found += ["the history has changed"] * (second.requests[0]["messages"][:2] != history)
        yield f"a conversation with {name} keeps its beginning, and is not repeated", found

    for stream in (False, True):
        first = proxy.machine.model.on(
            f"Check the weather for my walk, streamed: {stream}", WEATHER
        )
        proxy.send("ben", [said(first.cue)], "responses", stream=stream)
        loop = proxy.script("Sunny and mild")
        chained: Json = {"api": "responses", "stream": stream}
        proxy.send("ben", tool_step("responses")[1:], previous_response_id=_id(proxy), **chained)
        proxy.expect("master:ben", first._replace(replies=loop.replies))
        chained["previous_response_id"] = _id(proxy)
        asked = proxy.ask(
            "ben", f"Which coat, streamed: {stream}", stored_for="master:ben", **chained
        )
        found = faults(asked.text, lacks=("Tromsø", first.cue))
        yield f"a chain of responses{', streamed,' * stream} gets its context once", found


def _without_a_person(proxy: Proxy) -> Iterator[Result]:
    of_open_webui = {"X-OpenWebUI-User-Id": "ann", "X-OpenWebUI-Chat-Id": "chat-0002"}
    asked = proxy.ask(None, "Suggest a cake", stored_for="master:ann", headers=of_open_webui)
    yield "Open WebUI's header names the user", faults(asked.text, has=("walnuts",))
    temporary = of_open_webui | {"X-OpenWebUI-Chat-Id": "temporary:1"}
    channel = of_open_webui | {"X-OpenWebUI-Chat-Id": "channel:1"}
    scripts = [
        proxy.ask(None, "Nobody asks for a dessert"),
        proxy.ask(None, "### Task:\nGenerate tags\n### Chat History:", headers=of_open_webui),
        proxy.ask(None, "A dessert, off the record", headers=temporary),
        proxy.ask(None, "A dessert for the club", headers=channel),
        proxy.ask(None, "The nightly dessert", headers=of_open_webui | {"X-Mnemesh-Login": ""}),
        proxy.ask("ann", "Classify this dessert", headers={"X-Mnemesh-Skip": "yes"}),
    ]
    found = faults("".join(each.text for each in scripts), lacks=("mnemesh",))
    yield "requests without a user, titles, jobs, channels and temporary chats get no memory", found


def _without_a_node(proxy: Proxy) -> Iterator[Result]:
    """Ben's exchanges wait through a crash of the node, an expired token and a restart."""
    machine = proxy.machine
    log = machine.log_of("litellm")
    waiting: list[Script] = []

    def ask_in_vain(user: str, text: str) -> Script:
        count = log.read_text().count(WAITS)
        script = proxy.ask(user, text)
        wait_until(lambda: log.read_text().count(WAITS) > count, "the exchange to be spooled")
        return script

    machine.shell("kill -9 $(cat ~/.mnemesh/.daemon/pid)")
    began = time.monotonic()
    waiting += [ask_in_vain("ben", "Is anybody there?"), ask_in_vain("ben", "Still nobody?")]
    delay = time.monotonic() - began
    yield (
        "two replies come while the node is down",
        [f"after {delay:.0f} s"] * (delay > MAX_DELAY_S),
    )
    machine.shell("mnemesh up --detach")
    for script in waiting:
        proxy.expect("master:ben", script)

    def token(ttl: str) -> Json:
        command = f"mnemesh token create --role agent --project chat --ttl {ttl} --json"
        return {
            "callback_settings": {"mnemesh": {"token": json.loads(machine.shell(command))["token"]}}
        }

    proxy.restart(token("1s"))
    refused = ask_in_vain("ben", "My token is old.")
    ask_in_vain("dora", "I keep bees.")
    yield "Dora is erased meanwhile", machine.erase("mnemesh erase user master:dora --project chat")
    proxy.restart(guides.merged(token("1h"), _with_witness(machine)))
    proxy.expect("master:ben", refused)


def _with_witness(machine: Machine) -> Json:
    """Write the module of the witness, and return the settings that load it."""
    source = Path(kept_texts.__file__).read_text("utf-8") + WITNESS
    (machine.sandbox.home / "witness.py").write_text(source)
    callbacks = guides.settings("litellm")["litellm_settings"]["callbacks"]
    return {"litellm_settings": {"callbacks": [*callbacks, "witness.witness"]}}


def _in_ram(proxy: Proxy) -> Iterator[Result]:
    kept = proxy.machine.sandbox.home / "kept.txt"
    proxy.ask("ann", "Is a persimmon ripe when it is soft?")
    found = faults(kept.read_text(), has=("persimmon",))
    yield "the callback keeps a message while the model answers", found
    unlogged: Json = {"no-log": True}
    proxy.ask("ann", "And a quince?", **unlogged)
    proxy.ask("ann", "And a medlar?", stored_for="master:ann")
    proxy.ask(None, "Nobody asks about fruit")
    words = ("persimmon", "quince", "medlar", "picnic", "weather", "coat", "This is answer")
    found = faults(kept.read_text(), lacks=(*words, "walnuts", "Tromsø"))
    yield "afterwards it keeps no message, answer or context", found


def _with_several_keys(proxy: Proxy) -> Iterator[Result]:
    (proxy.machine.sandbox.home / "keys.py").write_text(KEYS)
    proxy.restart(
        guides.settings("litellm", 2) | {"general_settings": {"custom_auth": "keys.check"}}
    )
    proxy.ask("cleo", "I am a vegan.", stored_for="staff:cleo", key="sk-open-webui")
    asked = proxy.ask("cleo", "Suggest a dinner", key="sk-n8n")
    yield "two keys with one prefix have the same users", faults(asked.text, has=("vegan",))
    names = ("cleo", "staff:cleo", "ben", "master:ben")
    text = "".join(proxy.ask(name, f"Who is {name}?", key="sk-other").text for name in names)
    yield "another key gets none of them", faults(text, lacks=("vegan", "Tromsø"))


def said(text: str) -> Json:
    return {"role": "user", "content": text}


def tool_step(api: str) -> list[Json]:
    """The model's call, and its result."""
    result = "Sunny and mild"
    if api == "responses":
        return [
            {"type": "function_call", "call_id": "call_1", "name": "weather", "arguments": "{}"},
            {"type": "function_call_output", "call_id": "call_1", "output": result},
        ]
    if api == "messages":
        use = {"type": "tool_use", "id": "call_1", "name": "weather", "input": {}}
        output = {"type": "tool_result", "tool_use_id": "call_1", "content": result}
        return [{"role": "assistant", "content": [use]}, {"role": "user", "content": [output]}]
    call = {"id": "call_1", "type": "function", "function": {"name": "weather", "arguments": "{}"}}
    return [
        {"role": "assistant", "content": None, "tool_calls": [call]},
        {"role": "tool", "tool_call_id": "call_1", "content": result},
    ]


def _id(proxy: Proxy) -> str:
    """The id of the last response, which may have been a stream."""
    lines = (each.removeprefix("data: ") for each in proxy.last_response.splitlines())
    last = json.loads([each for each in lines if each.startswith("{")][-1])
    return str(last.get("response", last)["id"])
