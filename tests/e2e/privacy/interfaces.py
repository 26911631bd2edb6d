"""The interfaces of a running node, each with its ways to write and to read, and no option set.

Every way returns its answer as text, and raises `UserMissing` if it is refused for a missing user.
"""

from __future__ import annotations

import json
import re
import subprocess
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass
from uuid import uuid4

import httpx

import mnemesh
from mnemesh.client import UserRequired
from mnemesh.client.conversations import VISITOR
from tests.support.mcp_calls import HEADERS
from tests.support.typescript import environment

SESSION = "chat"
NAMESPACE = ["notes"]


class UserMissing(Exception):
    pass


@dataclass(frozen=True)
class Caller:
    user_id: str | None = None
    is_general: bool = False
    """Whether it has no user on purpose."""

    @property
    def user(self):
        return {} if self.user_id is None else {"user_id": self.user_id}

    @property
    def login(self):
        """What a web server knows of the caller."""
        return None if self.user_id == VISITOR else self.user_id

    @property
    def fields(self):
        return {"general": True} if self.is_general else self.user


@dataclass(frozen=True)
class Way:
    """A way to write. `default` is the visibility of what it stores for no user."""

    write: object
    default: str = "global"
    visibilities: tuple[str, ...] = ("global", "private")
    """Those that can be asked for."""


def exchange(text):
    return [{"role": "user", "content": text}, {"role": "assistant", "content": f"So: {text}"}]


def chosen(visibility):
    return {} if visibility is None else {"visibility": visibility}


def checked(answer):
    if "user_required" in answer:
        raise UserMissing(answer)
    return answer


class Interface:
    def __init__(self, node, running: ExitStack):
        self.node = node
        api = node.api
        self.http = running.enter_context(
            httpx.Client(base_url=api.url, headers=api.headers, timeout=60)
        )

    def __repr__(self):
        return f"{type(self).__name__} at {self.node.name}"


class Http(Interface):
    def post(self, path, fields):
        response = self.http.post(path, json=fields)
        checked(response.text)
        return response.raise_for_status().text

    def get(self, path, caller, **fields):
        response = self.http.get(path, params=fields | caller.user)
        return "" if response.status_code == 404 else response.raise_for_status().text

    def writes(self):
        def way(path, fields_of, **options):
            def write(caller, text, visibility):
                return self.post(path, fields_of(text) | caller.fields | chosen(visibility))

            return Way(write, **options)

        def item(text):
            return {"items": [{"namespace": NAMESPACE, "key": text, "value": {"text": text}}]}

        def batch(caller, text, visibility):
            memories = [{"content": text} | caller.user | chosen(visibility)]
            mark = {"general": caller.is_general}
            return self.post("/api/memory/remember/batch", {"memories": memories} | mark)

        def turns(text):
            return {"session": SESSION, "messages": exchange(text), "only_new": True}

        return [
            way("/api/memory/remember", lambda text: {"content": text}),
            way("/api/memory/remember", lambda text: {"messages": exchange(text)}),
            way("/api/sessions/append", turns),
            way("/api/items/put", item, default="private"),
            Way(batch),
        ]

    def reads(self, caller, query):
        asked = {"query": query} | caller.user
        yield self.post("/api/memory/recall", asked | {"around": 2})
        yield self.post("/api/context", asked)
        yield self.post("/api/context", {"session": str(uuid4())} | caller.user)
        yield self.post("/api/items/search", {"limit": 100} | caller.user)
        yield self.get("/api/memories", caller, limit=200)
        yield self.get("/api/memory/search", caller, q=query)
        yield self.get("/api/profile", caller)
        yield self.get("/api/sessions", caller)
        yield self.get("/api/sessions/transcript", caller, session=SESSION)
        yield self.get("/api/knowledge/constellation", caller)
        yield self.get("/api/knowledge/entities", caller)
        yield self.get("/api/pipeline/decisions", caller)


class Python(Interface):
    def __init__(self, node, running):
        super().__init__(node, running)
        self.client = running.enter_context(mnemesh.open(node.workspace))

    def call(self, caller, method, *arguments, **options):
        block = (
            nullcontext() if caller.user_id is None else mnemesh.conversation(user_id=caller.login)
        )
        with mnemesh.without_user() if caller.is_general else block:
            try:
                return repr(getattr(self.client, method)(*arguments, **options))
            except UserRequired as error:
                raise UserMissing from error

    def writes(self):
        def note(caller, text, visibility):
            return self.call(caller, "remember", text, **chosen(visibility))

        def turns(caller, text, visibility):
            options = chosen(visibility) | {"only_new": True}
            return self.call(caller, "append_turns", SESSION, exchange(text), **options)

        def item(caller, text, visibility):
            value = {"text": text}
            return self.call(caller, "put_item", NAMESPACE, text, value, **chosen(visibility))

        return [Way(note), Way(turns), Way(item, default="private")]

    def watch(self, caller):
        client = self.client if caller.user_id is None else self.client.for_user(caller.user_id)
        return client.watch(everything=True, after=0)

    def reads(self, caller, query):
        yield self.call(caller, "recall", query)
        yield self.call(caller, "recall", query, reach="mesh")
        yield self.call(caller, "context", query)
        yield self.call(caller, "profile")
        yield self.call(caller, "list", limit=200)
        yield self.call(caller, "search_items", query=query)


class TypeScript(Interface):
    def __init__(self, node, running, project):
        super().__init__(node, running)
        program = subprocess.Popen(
            ["node", "caller.mjs"],
            cwd=project,
            env=environment(MNEMESH_WORKSPACE=str(node.workspace)),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.program = running.enter_context(program)
        running.callback(program.kill)

    def call(self, caller, method, *arguments):
        line = {"method": method, "arguments": arguments, "is_general": caller.is_general}
        line["block"] = {} if caller.user_id is None else {"user_id": caller.login}
        print(json.dumps(line), file=self.program.stdin, flush=True)
        answer = self.program.stdout.readline()
        assert answer, f"the program has failed at {line}"
        return checked(answer)

    def writes(self):
        def note(caller, text, visibility):
            return self.call(caller, "remember", text, chosen(visibility))

        def turns(caller, text, visibility):
            options = chosen(visibility) | {"only_new": True}
            return self.call(caller, "appendTurns", SESSION, exchange(text), options)

        return [Way(note), Way(turns)]

    def reads(self, caller, query):
        yield self.call(caller, "recall", query)
        yield self.call(caller, "context", query)
        yield self.call(caller, "profile")
        yield self.call(caller, "list", {"limit": 200})


class Mcp(Interface):
    def tool(self, caller, name, arguments):
        connection = {"general": "true"} if caller.is_general else {}
        if caller.user_id is not None:
            connection = {"user": caller.user_id}
        params = {"name": name, "arguments": arguments}
        body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
        response = self.http.post("/mcp", params=connection, json=body, headers=HEADERS)
        return response.raise_for_status().text

    def writes(self):
        def note(caller, text, visibility):
            options = {} if visibility is None else {"private": True}
            return checked(self.tool(caller, "remember", {"content": text} | options))

        def turns(caller, text, _visibility):
            arguments = {"session": SESSION, "messages": exchange(text), "only_new": True}
            return checked(self.tool(caller, "save_conversation", arguments))

        return [Way(note, visibilities=("private",)), Way(turns, visibilities=())]

    def reads(self, caller, query):
        yield self.tool(caller, "recall", {"query": query})
        yield self.tool(caller, "recall", {"query": query, "user_id": "ada"})  # a curious model
        yield self.tool(caller, "context", {"query": query})
        yield self.tool(caller, "profile", {})
        yield self.tool(caller, "list_memories", {})
        yield self.tool(caller, "knowledge", {"entity": "Harbour"})


class A2a(Interface):
    def method(self, name, params):
        body = {"jsonrpc": "2.0", "id": 1, "method": name, "params": params}
        response = self.http.post("/a2a/jsonrpc", json=body, headers={"A2A-Version": "1.0"})
        return checked(response.raise_for_status().text)

    def skill(self, name, fields):
        part = {"data": {"skill": name} | fields}
        message = {"messageId": str(uuid4()), "role": "ROLE_USER", "parts": [part]}
        return self.method("SendMessage", {"message": message})

    def writes(self):
        def note(caller, text, visibility):
            return self.skill("remember", {"content": text} | caller.fields | chosen(visibility))

        return [Way(note)]

    def reads(self, caller, query):
        yield self.skill("recall", {"query": query} | caller.user)


class Commands(Interface):
    def run(self, *words):
        done = self.node.command(*words)
        output = done.stdout + done.stderr
        if re.search("this write names none|a visitor stores nothing", output):
            raise UserMissing(output)
        assert done.returncode == 0, output
        return output

    def file(self, suffix, text):
        path = self.node.workspace.parent / f"{uuid4()}{suffix}"
        path.write_text(text, encoding="utf-8")
        return str(path)

    @staticmethod
    def user(caller):
        return [] if caller.user_id is None else ["--user", caller.user_id]

    def writer(self, caller):
        return ["--general"] if caller.is_general else self.user(caller)

    def writes(self):
        def note(caller, text, visibility):
            options = [] if visibility is None else ["--visibility", visibility]
            return self.run("remember", text, *self.writer(caller), *options)

        def turns(caller, text, visibility):
            file = self.file(".json", json.dumps(exchange(text)))
            options = ["--only-new"] if visibility is None else ["--only-new", "--private"]
            return self.run("session", "append", SESSION, file, *self.writer(caller), *options)

        def document(caller, text, _visibility):
            return self.run("import", self.file(".md", text), *self.writer(caller))

        def chat(caller, text, _visibility):
            lines = "\n".join(json.dumps(each) for each in exchange(text))
            return self.run("import", self.file(".jsonl", lines), *self.writer(caller))

        return [
            Way(note),
            Way(turns, visibilities=("private",)),
            Way(document, visibilities=()),
            Way(chat, default="private", visibilities=()),
        ]

    def reads(self, caller, query):
        yield self.run("recall", query, "--json", *self.user(caller))
        yield self.run("context", query, *self.user(caller))
        yield self.run("list", "--json", *self.user(caller))
