"""The middleware of the TypeScript guide, with Vercel's AI SDK."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from ops.conformance.assistants.replies import Call, Reply
from ops.conformance.assistants.suite import Result
from ops.conformance.hosts import guides
from ops.conformance.hosts.machine import Machine, Stored, faults
from ops.conformance.hosts.model import Script
from ops.conformance.hosts.programs import INSTALLED

PROGRAM: Final = Path(__file__).with_name("ai_sdk_chat.mts")
COMPILE: Final = "tsc --strict --skipLibCheck --module nodenext --target es2023 --types node"


def two_people(machine: Machine) -> Iterator[Result]:
    folder = machine.sandbox.repository
    (folder / "node_modules").symlink_to(INSTALLED / "ai-sdk" / "node_modules")
    (folder / "remembering.mts").write_text(guides.blocks("typescript", "typescript")[0])
    (folder / "chat.mts").write_text(PROGRAM.read_text("utf-8"))
    machine.shell(f"{COMPILE} chat.mts")
    expected: list[Stored] = []

    def ask(user: str, text: str, *calls: Reply, way: str = "generate") -> Script:
        answer = f"This is answer {len(expected)}."
        script = machine.model.on(text, *calls, Reply(answer))
        session = f"chat-{len(expected)}"
        printed = machine.sandbox.run(
            "node", "chat.mjs", machine.model.url, way, user, session, text
        )
        expected.extend([Stored(user, "user", text), Stored(user, "assistant", printed.strip())])
        return script

    ask("ann", "I am allergic to walnuts.")
    ask("ben", "I live in Tromsø.", way="stream")
    for way in ("generate", "stream"):
        asked = ask(
            "ann", f"Plan a picnic, {way}", Reply("A moment.", Call("weather", {})), way=way
        )
        found = faults(asked.text, has=("walnuts", "Sunny"), lacks=("Tromsø",))
        yield f"a tool loop of {way}Text gets her fact", found
    yield "each exchange is stored once", machine.differences("default", expected)
    yield "Ann is erased", machine.erase("mnemesh erase user ann")
    asked = ask("ann", "Am I allergic to anything?")
    yield "after her erasure, her prompt has nothing", faults(asked.text, lacks=("walnuts",))
    yield "Ben's still has his fact", faults(ask("ben", "Where do I live?").text, has=("Tromsø",))
    machine.shell("mnemesh down")
    asked = ask("ben", "Is anybody there?", way="stream")
    yield "a reply comes while the node is down", faults(asked.text, lacks=("Tromsø",))
    machine.shell("mnemesh up --detach")
    since_erasure = [each for each in expected[:8] if each.user_id == "ben"] + expected[8:]
    yield "that exchange is stored afterwards", machine.differences("default", since_erasure)
