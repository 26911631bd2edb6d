"""The adapters, the plugins for hosts, and the TypeScript client.

CrewAI, ADK and Agent Framework each need an environment of their own. For a run, their adapters
make the same two calls as a host's plugin, which stands for them.
"""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from functools import cache, partial
from typing import Final

from mnemesh.adapters.hosts.memory import HostMemory
from mnemesh.adapters.hosts.settings import Settings
from mnemesh.adapters.langchain import MnemeshRetriever
from mnemesh.adapters.langgraph import MnemeshStore
from mnemesh.adapters.openai_agents import MnemeshSession
from ops.bench.breadth.call import Call, Job
from ops.bench.breadth.store import AGENT, PROJECT, Store, new_name
from ops.mesh.nodes import ROOT, NodeFailed

PACKAGE: Final = ROOT / "ops" / "typescript"
PROGRAM: Final = """
import { createInterface } from "node:readline";
const { Mnemesh } = await import(process.argv[1]);
const user = new Mnemesh({ agent: process.argv[2] }).forUser("heavy");
const calls = {
  recall: (text) => user.recall(text),
  context: (text) => user.context(text, { session: "typescript" }),
  remember: (text) => user.remember(text),
  append: (content) => user.appendTurns("typescript", [{ role: "user", content }]),
};
for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...words] = line.split(" ");
  await calls[name](words.join(" "));
  console.log("done");
}
"""


def frameworks(store: Store) -> Iterator[Call]:
    langgraph = MnemeshStore(store.main)
    retriever = MnemeshRetriever(client=store.main)
    session = MnemeshSession(new_name(), store.main, user_id="heavy", recall=True)

    def search() -> object:
        return langgraph.search(("users",), query=store.question())

    def add_items(count: int = 2) -> None:
        asyncio.run(session.add_items(store.chat(count)))

    def read_items(limit: int | None, _: object) -> object:
        return asyncio.run(session.get_items(limit))

    @cache
    def fill() -> None:
        for _ in range(store.count(10)):
            add_items(4)

    yield Call("LangGraph, search", search, Job.EVERY_ROW)
    yield Call("LangGraph, first page", partial(langgraph.search, ("users",)))
    yield Call("LangChain, retrieve", lambda: retriever.invoke(store.question()))
    yield Call("OpenAI session, read all", partial(read_items, None), Job.TENFOLD, fill)
    yield Call("OpenAI session, read the last", partial(read_items, 10), prepare=fill)
    yield Call("OpenAI session, add", lambda _: add_items(), prepare=fill)


def hosts(store: Store) -> Iterator[Call]:
    settings = Settings(address=str(store.node.workspace), project=PROJECT)
    memory = HostMemory(settings, host="bench", agent=AGENT)

    def context() -> object:
        return memory.context("heavy", "host", store.question(), history=()).parts[0]

    yield Call("plugin, context", context)
    yield Call("plugin, store an exchange", lambda: memory.store("heavy", "host", store.chat(2))[0])


def typescript(store: Store) -> Iterator[Call]:
    @cache
    def program() -> subprocess.Popen[str]:
        _build_package()
        module = PACKAGE / "dist" / "index.js"
        return store.serve("node", "--input-type=module", "-e", PROGRAM, module, AGENT)

    def call(name: str, text: str) -> None:
        if store.exchange(program(), f"{name} {text}") != "done":
            raise NodeFailed(f"TypeScript's {name} has failed")

    for name in ("recall", "context"):
        yield Call(f"TypeScript, {name}", partial(call, name), prepare=store.question)
    for name in ("remember", "append"):
        yield Call(f"TypeScript, {name}", partial(call, name), prepare=store.text)


@cache
def _build_package() -> None:
    environment = os.environ | {"PYTHON": sys.executable}
    subprocess.run(["node", "build.js"], cwd=PACKAGE, env=environment, check=True)
