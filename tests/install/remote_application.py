"""An application that uses each part of the client: `python THIS ADDRESS FINGERPRINT TOKEN`.

It runs in an environment that has only mnemesh-client, and prints what the node has answered.
"""

import asyncio
import json
import sys
import uuid

import trio

import mnemesh
from mnemesh.adapters.openai_agents import MnemeshSession

ADDRESS = sys.argv[1]
ACCESS = {"fingerprint": sys.argv[2], "token": sys.argv[3], "agent": f"a{uuid.uuid4().hex}"}
NOTE = "Deploys run on Friday"
QUESTION = "when do we deploy?"


def blocking():
    with (
        mnemesh.BlockingClient(ADDRESS, **ACCESS | {"agent": None}) as owner,
        mnemesh.BlockingClient(ADDRESS, **ACCESS) as client,
    ):
        owner.api.put_agent(ACCESS["agent"])
        client.remember(NOTE)
        yield "blocking", client.recall(QUESTION).hits[0].content
        yield "api", ACCESS["agent"] in [each.name for each in owner.api.list_agents().agents]
        with owner.watch(after=0, everything=True, idle_s=30) as deliveries:
            yield "watch", next(deliveries).memory.content
        vector = [1.0] + [0.0] * 255  # the bundled model has 256 dimensions
        client.remember("The vector is my own", vector=vector)
        yield "vector", client.recall(vector=vector).hits[0].content
        user = client.for_user(ACCESS["agent"])
        user.append_turns("monday", [{"role": "user", "content": "My boat is called Petrel."}])
        yield "sessions", "Petrel" in user.context("What is my boat called?").text
        yield "erasure", client.erase_user(ACCESS["agent"]).state


async def with_asyncio():
    async with mnemesh.AsyncClient(ADDRESS, **ACCESS) as client:
        yield "asyncio", (await client.recall(QUESTION)).hits[0].content
        session = MnemeshSession("chat", client)
        with mnemesh.without_user():
            await session.add_items([{"role": "user", "content": NOTE}])
        yield "openai", (await session.get_items())[0]["content"]


async def with_trio():
    async with mnemesh.open_client(ADDRESS, **ACCESS) as client:
        yield "trio", (await client.recall(QUESTION)).hits[0].content


def with_extras():
    from mnemesh.adapters.langchain import MnemeshRetriever
    from mnemesh.adapters.langgraph import MnemeshStore

    with mnemesh.BlockingClient(ADDRESS, **ACCESS) as client:
        yield "langchain", MnemeshRetriever(client=client).invoke(QUESTION)[0].page_content
    with MnemeshStore(ADDRESS, **ACCESS) as store, mnemesh.without_user():
        store.put(("notes",), "deploys", {"text": NOTE})
        yield "langgraph", store.search(("notes",), query=QUESTION)[0].value["text"]


async def collect(answers):
    return [each async for each in answers]


answers = dict(blocking())
answers.update(asyncio.run(collect(with_asyncio())))
answers.update(trio.run(collect, with_trio()))
if "--extras" in sys.argv:
    answers.update(with_extras())
print(json.dumps(answers))
