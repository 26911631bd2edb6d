"""Two nodes of one project, for tests of an adapter with its real framework and a scripted model.

Each framework needs its own environment, in which `ops/dev conformance adapters` runs its tests.
They therefore use only the installed package, and nothing from tests/support.
"""

from __future__ import annotations

import asyncio
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from importlib import import_module
from pathlib import Path

import asyncpg
import pytest
import tracers
import yaml
from drivers import Part

import mnemesh
from mnemesh.client import conversations
from storage.postgres.embedded import find_running

os.environ |= {
    "CREWAI_DISABLE_TELEMETRY": "true",
    "CREWAI_DISABLE_VERSION_CHECK": "true",
    "CREWAI_TRACING_ENABLED": "false",
    "CREWAI_TESTING": "true",  # no question whether to upload traces
    "OTEL_SDK_DISABLED": "true",
    "ANONYMIZED_TELEMETRY": "false",  # Chroma, which CrewAI imports
    "ORT_DISABLE_TELEMETRY": "1",
    "AGENT_FRAMEWORK_USER_AGENT_DISABLED": "true",
    "ENABLE_INSTRUMENTATION": "false",
    "OPENAI_AGENTS_DISABLE_TRACING": "true",
    "LANGSMITH_TRACING": "false",
}
for name in [name for name in os.environ if name.endswith("_API_KEY")]:
    del os.environ[name]

GUIDES = Path(__file__).parents[2] / "docs/guides/developers"
WAIT_S = 120


class Team:
    """`researcher` and `colleague` are on one node, and `planner` is on another."""

    def __init__(self, here, there, careful, folder):
        self._here = here
        self._careful = careful
        self._folder = folder
        self._suffix = suffix = uuid.uuid4().hex[:8]  # the tests share the nodes
        self._project_name = f"launch-{suffix}"
        self.project = launch = here.project(self._project_name)
        self._researcher_name = f"researcher-{suffix}"
        self.researcher = launch.agent(self._researcher_name)
        self.colleague = launch.agent(f"colleague-{suffix}")
        self.planner = there.join(launch.invite()).agent(f"planner-{suffix}")

    def async_researcher(self):
        return mnemesh.AsyncClient(self._folder / "here", agent=self._researcher_name)

    def careful(self, name):
        """`researcher` or `colleague`, from a client with `require_user`."""
        return self._careful.project(self._project_name).agent(f"{name}-{self._suffix}")

    def in_new_process(self, function, *arguments, first=None):
        """Call a function of a test's module with the researcher, where no adapter exists yet.

        `first` is called before that module is imported. Returns the standard error.
        """
        where = [self._folder / "here", self._researcher_name]
        called = f"{function.__module__}:{function.__name__}"
        command = [sys.executable, "-E", Path(__file__).with_name("new_process.py"), *where]
        command += [first or "", called, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, timeout=600)
        assert done.returncode == 0, done.stderr[-6000:]
        return done.stderr

    def erase_researcher(self):
        assert self._here.erase_agent(self._researcher_name).state == "closed"

    def erase_user(self, user_id):
        assert self.researcher.erase_user(user_id).state == "closed"

    @staticmethod
    def texts(client, user_id=None):
        """The texts that a client can read, sorted."""
        memories = client.list(limit=200, user_id=user_id).memories
        return sorted(each.content for each in memories if each.type != "item")

    def await_copy(self, words, user_id=None, *, or_item=True):
        """Wait until the planner's node has a memory with these words."""

        def has_copy():
            memories = self.planner.list(user_id=user_id).memories
            return any(words in each.content for each in memories if or_item or each.type != "item")

        wait_until(has_copy, f"the planner has {words!r}")


class Visitors:
    """Two users who say a marker each, and the prompts that the team's models get for them."""

    def __init__(self, team, folder):
        self._team = team
        self._folder = folder
        self.markers = {f"{name}-{uuid.uuid4().hex}": uuid.uuid4().hex for name in ("ann", "ben")}
        self.prompts = []

    def serve(self, run):
        """Call `run(user_id, text)` for both users at once, each in a thread; then again."""
        for _ in range(2):
            with ThreadPoolExecutor() as threads:
                list(threads.map(run, self.markers, self._texts()))
        self._check()

    def serve_async(self, run):
        """As `serve`, with tasks of one event loop."""

        async def both_twice():
            for _ in range(2):
                await asyncio.gather(*map(run, self.markers, self._texts()))

        asyncio.run(both_twice())
        self._check()

    def _texts(self):
        return [f"My medicine is {marker}" for marker in self.markers.values()]

    def _check(self):
        """The planner has each marker for its user alone, until the project erases that user."""
        team = self._team
        (ann, hers), (ben, his) = self.markers.items()
        assert [each for each in self.prompts if hers in each and his in each] == []
        for user_id, own, other in ((ann, hers, his), (ben, his, hers)):
            stored = str(team.planner.api.export_memories(user_id=user_id))
            assert own in stored
            assert other not in stored
        for client in (team.researcher, team.colleague, team.planner):
            general = str(client.api.export_memories(all_users=False))
            assert hers not in general
            assert his not in general
        assert team.project.erase_user(ann).complete
        assert self.tables_with(hers) == []
        assert self.tables_with(ann) == []
        assert ("there", "memories") in self.tables_with(his)

    def tables_with(self, text):
        async def search(name):
            database = await asyncpg.connect(**find_running(self._folder / name / "memory" / "pg"))
            listed = "SELECT tablename FROM pg_tables WHERE schemaname = 'public'"
            has_text = "SELECT true FROM {} t WHERE strpos(t::text, $1) + strpos(t::text, $2) > 0"
            try:
                return [
                    (name, table)
                    for (table,) in await database.fetch(listed)
                    if await database.fetchval(has_text.format(table), text, text.encode().hex())
                ]
            finally:
                await database.close()

        return [*asyncio.run(search("here")), *asyncio.run(search("there"))]


class OwnNode:
    """A node that an operator runs, so that it stays down once it is stopped."""

    def __init__(self, path, closing):
        self._path = path
        self._closing = closing
        self._command("init", "--port", str(free_port()))
        file = path / "agent.yaml"
        items = {"source_type": "store-item", "ttl": "30d"}  # only a rule limits a LangGraph store
        retention = {"conversation_ttl": "30d", "rules": [items]}
        file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"retention": retention}))
        closing.callback(self._command, "down")
        self._command("up", "--detach")

    def client(self, **options):
        return self._closing.enter_context(mnemesh.BlockingClient(self._path, **options))

    @contextmanager
    def stopped(self):
        self._command("down")
        try:
            yield
        finally:
            self._command("up", "--detach")

    def await_spool(self):
        spool = self._path / "memory" / "spool"
        wait_until(lambda: not any(each.is_file() for each in spool.rglob("*")), "it is empty")

    def pass_ttl(self):
        """Make all memories older than the TTL, and enforce it."""

        async def backdate():
            database = await asyncpg.connect(**find_running(self._path / "memory" / "pg"))
            try:
                await database.execute(
                    "UPDATE memories SET created_at = created_at - interval '31 days',"
                    " updated_at = updated_at - interval '31 days'"
                )
            finally:
                await database.close()

        asyncio.run(backdate())
        self._command("retention", "run")

    def _command(self, *words):
        command = [sys.executable, "-I", "-m", "mnemesh", *words, "--path", self._path]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def pytest_addoption(parser):
    parser.addoption("--framework", help="the driver of test_scenarios.py")
    parser.addoption("--tracing", choices=["before", "after"], help="when OpenInference starts")


def wait_until(condition, what):
    deadline = time.monotonic() + WAIT_S
    while not condition():
        assert time.monotonic() < deadline, f"waited {WAIT_S} s until {what}"
        time.sleep(0.1)


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


@pytest.fixture(autouse=True)
def _process_without_users():
    """Each test is a new program, although an earlier one has opened a user's block."""
    conversations._has_had_user = False


@pytest.fixture(scope="session")
def folder():
    """A short path, which the database's user can enter."""
    with tempfile.TemporaryDirectory(prefix="mnf-") as name:
        Path(name).chmod(0o755)
        yield Path(name)


@pytest.fixture(scope="session")
def nodes(folder):
    with mnemesh.open(folder / "here") as here, mnemesh.open(folder / "there") as there:
        here.api.configure_gossip(name="here", listen=f"127.0.0.1:{free_port()}")
        there.api.configure_gossip(name="there")
        with mnemesh.open(folder / "here", require_user=True) as careful:
            yield here, there, careful


@pytest.fixture(scope="session")
def own_node(folder):
    with ExitStack() as closing:
        yield OwnNode(folder / "own", closing)


@pytest.fixture(scope="session")
def tracer(request, folder):
    """With `--tracing`, OpenInference, started before or after the first adapter is created."""
    framework, order = map(request.config.getoption, ("framework", "tracing"))
    if order is None:
        return None
    os.environ["XDG_DATA_HOME"] = str(folder)
    if order == "after":
        here, *_ = request.getfixturevalue("nodes")
        first = Part(here.project("first").agent("first"), user_id="ann")
        import_module(f"drivers.{framework}").run(first, "Hello")
    tracer = tracers.Tracer(framework)
    tracer.start()
    return tracer


@pytest.fixture
def driver(request, tracer, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))  # where CrewAI keeps the outputs of tasks
    return import_module(f"drivers.{request.config.getoption('framework')}")


@pytest.fixture
def team(nodes, folder):
    return Team(*nodes, folder)


@pytest.fixture
def visitors(team, folder):
    return Visitors(team, folder)


@pytest.fixture
def run_example(folder, monkeypatch, capsys):
    """Runs the examples of a guide, with a `model`, and checks what they print."""

    def run(guide, model=None):
        text = (GUIDES / f"{guide}.md").read_text("utf-8")
        examples = re.findall(r"(?ms)^```python\n(.*?)^```$", text)
        assert examples
        (folder / guide).mkdir(0o755)  # an agent that has served another guide's user would refuse
        monkeypatch.chdir(folder / guide)
        for example in examples:
            exec(example, {"model": model})
            printed = capsys.readouterr().out
            assert [each for each in re.findall(r"# → (.*)", example) if each not in printed] == []

    return run
