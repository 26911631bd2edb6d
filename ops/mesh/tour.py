"""The short tour of `ops/dev mesh`: a few memories that a reader can follow across three nodes.

Each step prints what the nodes answered, and checks it. The first failed check ends the tour.
"""

from __future__ import annotations

import shlex
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

from rich.console import Console
from rich.markup import escape

from erasure.offline.glossary import TIERS
from ops.mesh import erasure_check, evidence, setup
from ops.mesh.evidence import EvidenceFault
from ops.mesh.forget_checks import reload_config
from ops.mesh.mesh_run import PROJECT, MeshRun, mesh_of
from ops.mesh.nodes import Node, create_nodes

CEILING: Final = 10  # memories in the RAM of node A
WAIT_S: Final = 90.0
AGENTS: Final = {"A": "manager", "B": "cook", "C": "admin"}
INTERESTS: Final = {
    "A": "running a restaurant",
    "B": "cooking, recipes, soup and dinner",
    "C": "servers, databases and backups",
}
SOUP: Final = "The soup recipe for dinner needs lentils and cumin."
TROUT: Final = "Cook the trout for dinner with fennel."
BACKUP: Final = "The database backup runs at two every night."
SERVER: Final = "The database server listens on port 5433."
WANTED_BY: Final = {SOUP: "B", TROUT: "B", BACKUP: "C", SERVER: "C"}
"""What the manager shares, and the one other node that should get each memory."""
OLD_CHAT: Final = "Which soup recipe shall we cook for dinner?"
NEW_CHAT: Final = "Is the terrace open on Sunday?"
BOOKINGS: Final = [f"Table {number} is booked for Friday." for number in range(1, 21)]
HOSTS: Final = [f"Host {number} stands in rack {number % 17}." for number in range(400)]
SHOWN_TIERS: Final = ("pg.memories", "pg.embeddings", "pg.diffs", "hnsw.slot")


def prepare(root: Path, console: Console) -> MeshRun:
    """The three nodes, not yet started. Their user needs no token, as in a new workspace."""
    nodes = create_nodes(root, "".join(AGENTS), CEILING, tuned=False)
    for node in nodes:
        node.config["auth"] = {"mode": "local"}
        node.config["erasure"] = {"backup_window": "auto"}
        node.config["search"] = {"index": "prefer_graph"}
        if node.name == "A":
            node.config["search"] = {"index": "graph"}  # so that its erasure has links to remove
        else:
            del node.config["eviction"]
        node.write_config()
    return MeshRun(root, nodes, [], console, CEILING, shows_seconds=False)


class Tour:
    """The steps of the tour. Node A writes, and the other two receive."""

    def __init__(self, mesh: MeshRun) -> None:
        self.mesh = mesh
        self.home = mesh.node("A")
        self.author = AGENTS["A"]
        self.ids: dict[str, str] = {}  # by text
        self.erasure_id = ""

    def run(self) -> None:
        """Take all steps. Raises EvidenceFault or NotInTime for a failed check."""
        steps = {
            "Start three nodes, each with its own PostgreSQL": self.start,
            "Remember on node A": self.remember,
            "Gossip takes each memory to the interested node": self.gossip,
            "Recall on the other nodes": self.recall,
            "Search through the HNSW graph": self.search_graph,
            "Evict to the cold tier, and reload": self.evict_and_reload,
            "Forget a memory on every node": self.forget,
            "Reload a TTL with SIGHUP": self.reload_ttl,
            "Erase the manager, and get a certificate": self.erase,
            "Verify the certificate offline": self.verify,
        }
        for title, step in steps.items():
            with self.mesh.phase(title):
                step()

    def start(self) -> None:
        mesh = self.mesh
        mesh.each(Node.start)
        setup.create_project(mesh.nodes, PROJECT)
        for node in mesh.nodes:
            name = AGENTS[node.name]
            interest = INTERESTS[node.name]
            agent = {"name": name, "description": interest, "read_policy": "shared"}
            node.agent_ids[name] = node.api.post("/api/agents", agent | {"project": PROJECT})["id"]
            self._say(f'Node {node.name} has the agent "{name}", who cares about {interest}.')
        mesh.wait(lambda: setup.linked(mesh), WAIT_S, "links between all nodes")
        self._say("The nodes have joined one project, and are linked by mutual TLS.")

    def remember(self) -> None:
        for text in WANTED_BY:
            self.ids[text] = self.home.api.remember(self.author, PROJECT, text)["id"]
        stored = [text for text in WANTED_BY if "A" in self._holders(text)]
        self._expect("the memories on A", stored, list(WANTED_BY))
        self._say(f"The manager stores {len(stored)} memories, and shares them with the project.")

    def gossip(self) -> None:
        def has_settled() -> bool:
            states = [mesh_of(node) for node in self.mesh.nodes]
            is_sending = any(each["backlog"] or each["unanswered_copies"] for each in states)
            has_arrived = all(name in self._holders(text) for text, name in WANTED_BY.items())
            return has_arrived and not is_sending

        self.mesh.wait(has_settled, WAIT_S, "a copy on each interested node")
        for text, name in WANTED_BY.items():
            holders = self._holders(text)
            self._say(f"on {' and '.join(holders)}: {text}")
            self._expect(f"the nodes with {text!r}", holders, ["A", name])

    def recall(self) -> None:
        for question, answer in (
            ("What goes into the soup?", SOUP),
            ("When is the backup?", BACKUP),
        ):
            node = self.mesh.node(WANTED_BY[answer])
            found = self._best_hit(node, question)["content"]
            self._say(f"The {AGENTS[node.name]} asks node {node.name}: {question}")
            self._say(f"  -> {found}")
            self._expect(f"the answer to {question!r}", found, answer)

    def search_graph(self) -> None:
        node = self.mesh.node("C")
        notes = [{"content": text, "visibility": "private"} for text in HOSTS]
        node.api.post("/api/memory/remember/batch", {"agent_id": AGENTS["C"], "memories": notes})
        self._say(f"The admin adds {len(HOSTS)} private notes, so node C links its vectors.")
        before = node.api.get("/api/status")["hot"]["graph_searches"]
        question = "At what time do we save a copy of our data each night?"
        found = [hit["content"] for hit in node.api.recall(AGENTS["C"], question, 1, fast=True)]
        self._expect(f"the answer to {question!r}", found, [BACKUP])
        self._say(f"The admin asks by meaning alone: {question}")
        self._say(f"  -> {found[0]}")
        hot = node.api.get("/api/status")["hot"]
        served = (hot["index"], hot["graph_searches"] > before)
        self._expect("that the graph answered", served, ("graph", True))
        self._say("The status of node C confirms that the graph answered.")

    def evict_and_reload(self) -> None:
        api = self.home.api
        for text in BOOKINGS:
            note = {"agent_id": self.author, "content": text, "visibility": "private"}
            self.ids[text] = api.post("/api/memory/remember", note)["id"]
        resident = api.get("/api/status")["resident"]
        self._say(
            f"The manager adds {len(BOOKINGS)} private notes, but A may keep only {CEILING} in RAM."
        )
        self._say(
            f"Of {len(self.ids)} memories, {resident} are in RAM. The others are cold, on disk."
        )
        self._expect("that A stays within its ceiling", resident <= CEILING, True)

        question = "How do we cook the trout?"
        hit = self._best_hit(self.home, question)
        self._say(f"The manager asks: {question}")
        self._say(f"  -> {hit['content']} ({hit['tier']})")
        self._expect("the evicted memory", (hit["content"], hit["tier"]), (TROUT, "cold"))
        self.mesh.wait(
            lambda: self._best_hit(self.home, question)["tier"] == "hot", WAIT_S, "its reload"
        )
        self._say("That recall has brought the memory back into RAM.")

    def forget(self) -> None:
        self._say(f"The manager forgets: {SERVER}")
        self.home.api.forget(self.author, [self.ids[SERVER]])
        self.mesh.wait(lambda: not self._holders(SERVER), WAIT_S, "the deletion of its copy")
        self.mesh.wait(lambda: not self._tables_with(SERVER), WAIT_S, "the deletion of its rows")
        self._say("A tombstone has deleted the copy on C. No table on any node has the text.")

    def reload_ttl(self) -> None:
        api = self.home.api
        for text, age_days in ((OLD_CHAT, 100), (NEW_CHAT, 1)):
            said_at = datetime.now(UTC) - timedelta(days=age_days)
            message = {"role": "user", "content": text, "created_at": said_at.isoformat()}
            chat = {"agent_id": self.author, "session": f"chat-{age_days}", "messages": [message]}
            (self.ids[text],) = api.post("/api/sessions/append", chat)["ids"]
        self.mesh.wait(lambda: "B" in self._holders(OLD_CHAT), WAIT_S, "a copy of the old chat")
        self._say(
            "The manager has a chat from yesterday, and one from 100 days ago with a copy on B."
        )

        reload_config(self.mesh, self.home, "applied", {"retention": {"conversation_ttl": "90d"}})
        self._say("We set retention.conversation_ttl to 90d in A's agent.yaml, and send SIGHUP.")
        rule, *_ = api.get("/api/retention")["retention"]
        self._expect("the rule and its due turns", (rule["kept"], rule["due"]), ("90d", 1))
        self._say("One turn is due. We have a minute to take that back, but run retention now.")
        api.post("/api/repair/retention-sweep", {})
        self.mesh.wait(lambda: not self._holders(OLD_CHAT), WAIT_S, "the end of the old chat")
        self._expect("that the new chat stays", "A" in self._holders(NEW_CHAT), True)
        self._say("The old chat is deleted on A and B, and the new one stays.")

    def erase(self) -> None:
        erased = erasure_check.run_erase(self.home, self.home.agent_ids[self.author])
        self.erasure_id = erased.erasure_id
        tiers = erased.statement["tiers"]
        self._say(f"certificate {erased.erasure_id}")
        self._say(
            f"Node A searched {len(tiers)} tiers and removed {erased.removed} records, among them:"
        )
        for name in SHOWN_TIERS:
            self._say(f"{tiers[name]['removed']:5}  {TIERS[name]}")
        self._say(f"digest {erased.statement['removal_root']}")
        counted = all(tiers[name]["removed"] for name in SHOWN_TIERS)
        self._expect("that the certificate counts records in those tiers", counted, True)

        receipts = erasure_check.receipts(self.home, erased.erasure_id)
        self._expect("the state and the receipts", (erased.state, receipts), ("closed", 2))
        self._say("B and C have deleted their copies, and signed receipts.")
        residue = self._tables_with(*self.ids)
        for node in self.mesh.nodes:
            residue += evidence.files_with(node, [], list(self.ids))
        self._expect("the remains of the manager's texts", residue, [])
        self._say("Our own search finds none of the texts in any node's tables, indexes or logs.")

    def verify(self) -> None:
        folder = erasure_check.export(self.mesh, self.home, self.erasure_id)
        report, code = erasure_check.offline(folder)
        pending = {item["kind"] for item in report.get("pending", [])}
        self._expect(
            "the verifier's exit code and pending items", (code, pending), (2, {"physical"})
        )
        self._say("Another process reads only the exported files, and finds the signatures valid.")
        self._say("It reports one step as pending: the rewrite of PostgreSQL's own files.")
        self._expect("the exit code for a changed count", erasure_check.tampered(folder), 1)
        self._say("With one count changed, it rejects the certificate.")

    def _holders(self, text: str) -> list[str]:
        """The names of the nodes whose agent can read a memory."""
        nodes = self.mesh.nodes
        return [node.name for node in nodes if node.api.has(AGENTS[node.name], self.ids[text])]

    def _best_hit(self, node: Node, question: str) -> dict[str, Any]:
        hits = node.api.recall(AGENTS[node.name], question, limit=1)
        if not hits:
            raise EvidenceFault(f"node {node.name} found nothing for {question!r}")
        return hits[0]

    def _tables_with(self, *texts: str) -> list[evidence.Residue]:
        return [each for node in self.mesh.nodes for each in evidence.rows_with(node, [], texts)]

    def _expect(self, what: str, found: object, expected: object) -> None:
        if found != expected:
            raise EvidenceFault(f"checking {what}: expected {expected}, but found {found}")
        name = f"tour.{len(self.mesh.findings.checks)}"
        self.mesh.findings.check(name, what, found == expected, "==", True)

    def _say(self, text: str) -> None:
        self.mesh.console.print(f"    {escape(text)}", highlight=False, soft_wrap=True)


def show_next_steps(mesh: MeshRun, *, is_running: bool) -> None:
    """Say what to try after the tour; with its nodes, if they are still running."""
    if is_running:
        program = shlex.quote(str(Path(sys.executable).with_name("mnemesh")))
        on_b, on_c = (f"--path {shlex.quote(str(mesh.node(name).workspace))}" for name in "BC")
        pids = " ".join(str(node.process.pid) for node in mesh.nodes if node.process)
        lines = [
            "The nodes keep running. Try this:",
            f'  {program} remember "The backup server is full" --agent cook {on_b}',
            f'  {program} recall "Is there room for backups?" --agent admin {on_c}',
            f"  {program} ui {on_c}",
            f"To stop the nodes, run `kill {pids}`. Their files are in {mesh.root}.",
        ]
    else:
        lines = [
            "What to try next:",
            "  ops/dev mesh --keep   leaves these nodes running, with commands to try",
            "  ops/dev mesh --full   checks 3,300 texts, and kills nodes while they write",
            "  README.md             builds a team of agents in a few lines of Python",
            "  docs/README.md        has a guide for each task, such as connecting your machines",
        ]
    mesh.console.print("", *lines, sep="\n", markup=False, highlight=False, soft_wrap=True)
