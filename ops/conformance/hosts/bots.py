"""OpenClaw and Hermes as bots in a messenger."""

from __future__ import annotations

import json
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from itertools import count
from pathlib import Path
from typing import ClassVar, Final

import yaml

from ops.conformance.assistants.replies import Call, Json, Reply
from ops.conformance.assistants.waiting import wait_until
from ops.conformance.hosts import guides, hermes_slack
from ops.conformance.hosts.machine import Machine, Stored, stop
from ops.conformance.hosts.model import Script
from ops.conformance.hosts.programs import PYTHON_OF_HERMES, WHEELS_FOR_HERMES
from ops.conformance.hosts.telegram import ANN, BEN, CLUB, TOKEN, Telegram

SETTLE_S: Final = 1.0
"""A bot takes a message that closely follows its reply for a part of the same turn."""
RELOADED: Final = "config change detected"


class Bot(ABC):
    NAME: ClassVar[str]
    AGENT: ClassVar[str]
    CONFIGURATION: ClassVar[str]
    VARIABLES: ClassVar[dict[str, str]]
    REPORT: ClassVar[str]
    """A word of the message in which a subagent's result comes back."""
    UNSAFE: ClassVar[dict[str, Json]]
    """Changes to the guide's settings that let others read along, by the name in the warning."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.telegram = machine.serve(Telegram)
        self.expected: list[Stored] = []
        """What the node should have of the exchanges so far."""
        self._answers = (f"This is answer {number}." for number in count(1))
        self._gateway: subprocess.Popen[bytes] | None = None
        machine.sandbox.environment |= self.VARIABLES
        self._file.parent.mkdir()
        self._file.write_text(json.dumps(self._configuration_without_memory()))
        machine.shell(" && ".join(self._installation()))
        self.change_configuration(guides.settings(self.NAME))

    @abstractmethod
    def _configuration_without_memory(self) -> Json: ...

    @abstractmethod
    def _installation(self) -> list[str]:
        """The guide's commands that are left to run in the sandbox."""

    @abstractmethod
    def _with_settings(self, settings: Json) -> Json:
        """A configuration that has only these settings of the plugin."""

    @abstractmethod
    def tool(self, name: str, **arguments: object) -> Reply:
        """A reply that calls a tool."""

    @abstractmethod
    def delegation(self, task: str) -> Reply: ...

    @abstractmethod
    def command_of_owner(self, text: str) -> str: ...

    @abstractmethod
    def commands_of_jobs(self, text: str) -> list[str]:
        """Commands that each have the model get the text without a person."""

    @abstractmethod
    def reconfigure(self, changes: Json) -> None:
        """Change settings of the running gateway, so that they hold for a new conversation."""

    @abstractmethod
    def log(self) -> str: ...

    def restart(self, **settings: object) -> None:
        """Start the gateway, with these changes to the plugin's settings."""
        if self._gateway is not None:
            stop(self._gateway)
        self.change_configuration(self._with_settings(settings))
        polls = self.telegram.polls
        self._gateway = self.machine.start(f"{self.NAME} gateway run", {})
        wait_until(lambda: self.telegram.polls > polls + 3, f"{self.NAME} to ask for messages")

    def say(
        self, person: int, text: str, *calls: Reply, answer: str = "", **fields: object
    ) -> Script:
        """Have an exchange that should be stored."""
        script = self.say_unstored(person, text, *calls, answer=answer, **fields)
        self.expect(f"telegram:{person}", "user", script)
        return script

    def say_in_group(self, person: int, text: str) -> Script:
        mention = {"type": "mention", "offset": 0, "length": len("@mock_bot")}
        script = self.machine.model.on(text, Reply(next(self._answers)))
        self.telegram.send(person, CLUB, f"@mock_bot {text}", entities=[mention])
        return self.await_answer(script)

    def say_unstored(
        self, person: int, text: str, *calls: Reply, answer: str = "", **fields: object
    ) -> Script:
        script = self.machine.model.on(text, *calls, Reply(answer or next(self._answers)))
        self.telegram.send(person, person, text, **fields)
        return self.await_answer(script)

    def say_as_owner(self, text: str) -> Script:
        script = self.machine.model.on(text, Reply(next(self._answers)))
        self.machine.shell(self.command_of_owner(text))
        self.expect("owner", "user", script)
        return script

    def expect(self, user_id: str, speaker: str, script: Script) -> None:
        self.expected.append(Stored(user_id, speaker, script.cue))
        self.expected.append(Stored(user_id, "assistant", script.replies[-1].text))

    def begin_conversation(self, person: int, chat: int | None = None) -> None:
        self.command(person, "/new", chat)

    def command(self, person: int, text: str, chat: int | None = None) -> None:
        """Send a slash command, and wait for its first answer."""
        replies = len(self.telegram.replies)
        command = {"type": "bot_command", "offset": 0, "length": len(text.split(maxsplit=1)[0])}
        self.telegram.send(person, chat or person, text, entities=[command])
        wait_until(lambda: len(self.telegram.replies) > replies, f"the answer to {text}")
        time.sleep(SETTLE_S)

    def await_answer(self, script: Script) -> Script:
        answer = script.replies[-1].text
        replies = self.telegram.replies
        wait_until(lambda: any(answer in each for each in replies), f"the answer to {script.cue!r}")
        time.sleep(SETTLE_S)
        return script

    @property
    def _file(self) -> Path:
        return self.machine.sandbox.home / self.CONFIGURATION

    def change_configuration(self, changes: Json) -> None:
        current = yaml.safe_load(self._file.read_text())
        self._file.write_text(json.dumps(guides.merged(current, changes)))


class OpenClaw(Bot):
    NAME = "openclaw"
    AGENT = "openclaw-main"
    CONFIGURATION = ".openclaw/openclaw.json"
    VARIABLES: ClassVar = {"OPENCLAW_DISABLE_BONJOUR": "1", "OPENCLAW_NO_AUTO_UPDATE": "1"}
    REPORT = "The files are counted"
    UNSAFE: ClassVar = {
        "session.groupScope": {"session": {"groupScope": "main"}},
        "bindings[0].session.dmScope": {
            "session": {"groupScope": "per-group"},
            "bindings": [
                {
                    "agentId": "main",
                    "match": {"channel": "telegram", "peer": {"kind": "direct", "id": str(ANN)}},
                    "session": {"dmScope": "main"},
                }
            ],
        },
    }

    def _configuration_without_memory(self) -> Json:
        model = {"id": "mock", "name": "mock", "contextWindow": 200_000, "maxTokens": 4_000}
        provider: Json = {"baseUrl": f"{self.machine.model.url}/v1", "apiKey": "made-up"}
        provider |= {"api": "openai-completions", "models": [model]}
        people = [str(ANN), str(BEN)]
        telegram = {"enabled": True, "botToken": TOKEN, "apiRoot": self.telegram.url}
        telegram |= {"dmPolicy": "allowlist", "allowFrom": people, "groupAllowFrom": people}
        return {
            "update": {"checkOnStart": False},
            "telemetry": {"enabled": False},
            "browser": {"enabled": False},
            "logging": {"file": str(self.machine.sandbox.root / "openclaw-file.log")},
            "gateway": {"mode": "local", "auth": {"mode": "token", "token": "made-up"}},
            "models": {"catalogRefresh": {"enabled": False}, "providers": {"mock": provider}},
            "agents": {"defaults": {"model": {"primary": "mock/mock"}, "skipBootstrap": True}},
            "channels": {"telegram": telegram | {"groups": {"*": {"requireMention": True}}}},
        }

    def _installation(self) -> list[str]:
        return guides.installation(self.NAME)[1:]

    def _with_settings(self, settings: Json) -> Json:
        return {"plugins": {"entries": {"mnemesh": {"config": settings}}}}

    def reconfigure(self, changes: Json) -> None:
        reloads = self.log().count(RELOADED)
        self.change_configuration(changes)
        wait_until(lambda: self.log().count(RELOADED) > reloads, "OpenClaw to read its settings")
        time.sleep(SETTLE_S)

    def log(self) -> str:
        return self.machine.log_of(self.NAME).read_text()

    def tool(self, name: str, **arguments: object) -> Reply:
        return Reply(call=Call("tool_call", {"id": name, "args": arguments}))

    def delegation(self, task: str) -> Reply:
        return self.tool("sessions_spawn", task=task)

    def command_of_owner(self, text: str) -> str:
        return f"openclaw agent --agent main --message '{text}'"

    def commands_of_jobs(self, text: str) -> list[str]:
        heartbeat = "openclaw system event --mode now --text"
        job = "openclaw cron add --name job --at 2s --session isolated --no-deliver --message"
        return [f"{heartbeat} '{text}'", f"{job} '{text}'"]


class Hermes(Bot):
    NAME = "hermes"
    AGENT = "hermes-default"
    CONFIGURATION = ".hermes/config.yaml"
    VARIABLES: ClassVar = {
        "TELEGRAM_BOT_TOKEN": TOKEN,
        "TELEGRAM_ALLOWED_USERS": f"{ANN},{BEN}",
        "TELEGRAM_HOME_CHANNEL": str(ANN),
        "HERMES_TELEGRAM_DISABLE_FALLBACK_IPS": "1",
        "PIP_NO_INDEX": "1",
        "PIP_FIND_LINKS": str(WHEELS_FOR_HERMES),
    }
    REPORT = "ASYNC DELEGATION"
    UNSAFE: ClassVar = {
        "memory.user_profile_enabled": {"memory": {"user_profile_enabled": True}},
        "agent.disabled_toolsets": {
            "memory": {"user_profile_enabled": False},
            "agent": {"disabled_toolsets": []},
        },
    }

    def _configuration_without_memory(self) -> Json:
        model = {"provider": "custom", "default": "mock", "context_length": 200_000}
        model |= {"base_url": f"{self.machine.model.url}/v1", "api_key": "made-up"}
        telegram = {"enabled": True, "extra": {"base_url": f"{self.telegram.url}/bot"}}
        return {
            "model": model,
            "platforms": {"telegram": telegram},
            "approvals": {"destructive_slash_confirm": False},
        }

    def _installation(self) -> list[str]:
        return guides.installation(self.NAME)

    def _with_settings(self, settings: Json) -> Json:
        return {"memory": {"mnemesh": settings}}

    def reconfigure(self, changes: Json) -> None:
        self.change_configuration(changes)

    def log(self) -> str:
        return (self._file.parent / "logs" / "errors.log").read_text()

    def tool(self, name: str, **arguments: object) -> Reply:
        return Reply(call=Call(name, arguments))

    def delegation(self, task: str) -> Reply:
        return self.tool("delegate_task", goal=task)

    def deliver_in_slack(self, events: Sequence[Json]) -> None:
        variables = ("SLACK_ALLOWED_USERS=UANN,UBEN", "SLACK_HOME_CHANNEL=D1")
        script = (str(PYTHON_OF_HERMES), "-P", hermes_slack.__file__)
        self.machine.sandbox.run("env", *variables, *script, json.dumps(events))

    def command_of_owner(self, text: str) -> str:
        return f"hermes chat -Q -q '{text}'"

    def commands_of_jobs(self, text: str) -> list[str]:
        return [f"hermes cron create 1h '{text}' --name job && hermes cron run job"]
