"""The program that Claude Code and Codex run at each hook event; see `mnemesh hooks install`.

The user waits for it before each prompt, so it runs as a script with `python -I -S` and imports
little. It writes each turn to the spool folder of the workspace, from which the node stores it, now
or after its next start. Then it asks the node for a context.

With `--url` the node is on other machines. The spool is then a private folder, which the hook
empties itself, oldest event first, through whichever address is ready.

It always exits with status 0: the harness takes 2 as an order to block the prompt.
"""

from __future__ import annotations

import fcntl
import json
import os
import sys
import time

if __name__ == "__main__":
    sys.path.append(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from mnemesh.assistants import autostart
from mnemesh.assistants.forgetting import speaks_of_forgetting
from mnemesh.assistants.http import loopback_url, request
from mnemesh.assistants.live_transcript import prompter
from mnemesh.assistants.progress import Progress
from mnemesh.assistants.repository import off_marker, repository
from mnemesh.assistants.speakers import SCRIPT, cleaned, prompt_steps, summary_of
from mnemesh.assistants.steps import ASSISTANT, PROMPT
from mnemesh.repeats import MAX_HIDDEN
from mnemesh.spool import FOLDER, REJECTED, write_file
from mnemesh.versions import restart_notice, upgrade_notice

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

WAIT_S = 1.0
"""The longest time that a prompt waits for the node."""
SEARCH_MS = 500
QUERY = 1_000
"""Characters from each end of a long prompt that are searched for."""
MAX_TOKENS = 2_500
"""Harnesses cut a context at 10,000 characters, and a token counts for at most four."""
PIECE = 2_000
"""Characters above which a message is stored as several turns, so that each fits a context."""
READY_S = 0.5
FORWARD_S = 1.0
"""With `--url`: the longest waits for an address, and for storing the spooled events."""
FUTILE = (("end", "not_found"), ("retract", "forbidden"))
"""As REJECTED, for one kind of event: the session is unknown, or the token may not forget."""
AT_PROMPTS = ["constraints", "profile", "memories"]
ADVICE = (
    "When the user states a rule or a correction that should outlast this task, store it with "
    "mnemesh's `remember` tool. `recall` searches earlier sessions, and `get_memory` opens one."
)
"""For the start of a session. It stands outside the context, which is data."""
MAX_EVENT_BYTES = 16 << 20
NOT_ASKED = "mesh: not asked"
INCOMPLETE = (
    "mnemesh: this node may lack some of the team's notes. Your prompts stay here, unless you "
    "install the hooks with `--reach mesh`."
)


def main(arguments: list[str]) -> None:
    """Handle the event on standard input. `arguments` have the form `--name=value`."""
    try:
        parts = (each.removeprefix("--").partition("=") for each in arguments)
        options = {name: value for name, _, value in parts}
        raw = sys.stdin.buffer.read(MAX_EVENT_BYTES + 1)
        if len(raw) > MAX_EVENT_BYTES:
            raise OSError(f"the event is larger than the limit of {MAX_EVENT_BYTES >> 20} MiB")
        event = json.loads(raw.decode(errors="replace"))
        answer = handle(event, options)
    except Exception as error:  # noqa: BLE001 - shown to the user, whose prompt must go on
        cause = error if isinstance(error, OSError) else type(error).__name__
        answer = {"systemMessage": f"mnemesh: the hook failed: {cause}"}
    if answer:
        sys.stdout.write(json.dumps(answer) + "\n")


def handle(event: dict[str, Any], options: dict[str, str]) -> dict[str, Any]:
    """Record an event; returns the output for the harness."""
    name = event["hook_event_name"]
    folder = event.get("cwd") or os.getcwd()
    owner = {
        "session": event["session_id"],
        "agent_id": options.get("agent"),
        "user_id": options.get("user"),
    }
    project = os.environ.get("CLAUDE_PROJECT_DIR") if options["harness"] != "codex" else None
    # An event with an `agent_id` is a subagent's, and has the session of its parent.
    if event.get("agent_id") or off_marker(folder) or (project and off_marker(project)):
        return {}
    if not os.path.isdir(options["path"]):
        raise FileNotFoundError(f"there is no workspace at {options['path']}")
    progress = Progress(options["path"], owner)
    if name == "SessionStart" and event.get("source") in ("startup", "resume"):
        progress.folder = None
    # The model may have changed into a nested clone since, or renamed the folder.
    candidates = [each for each in (project, progress.folder) if each and os.path.isdir(each)]
    if candidates:
        folder = candidates[0]
    progress.folder = folder
    here = repository(folder, keep=True)
    try:
        query = record_event(event, options, owner | {"repository": here}, progress)
        url = None
        if "url" in options:
            try:
                url = first_ready(options["url"].split(","))
                problem = forward(options["path"], url)
            except OSError as error:
                problem = f"{error.strerror or error}; turns are stored later"
            if problem and name == "SessionStart":
                return {"systemMessage": f"mnemesh: {problem}"}
            if url is None:
                return {}
        if query is None:
            return {}
        asked = owner | {"folder": folder, "repository": None if "everywhere" in options else here}
        return inject(name, asked, query, options, url, progress)
    finally:
        progress.save()


def record_event(
    event: dict[str, Any], options: dict[str, str], owner: dict[str, Any], progress: Progress
) -> str | None:
    """Write an event to the spool; returns the query for its context, if it gets one."""
    name = event["hook_event_name"]
    harness = options["harness"]
    transcript = event.get("transcript_path")

    def record(kind: str, text: str = "", **more: object) -> None:
        more |= {"harness": harness, "share": "share" in options}
        spool(options["path"], owner | more | {"kind": kind, "text": text})

    turn_id = event.get("prompt_id") or event.get("turn_id")
    is_new_prompt = name == "UserPromptSubmit" and (
        turn_id is None
        or turn_id != progress.turn_id
        or (not progress.may_forget and speaks_of_forgetting(event["prompt"]))
    )
    # No Stop comes after an answer that the user interrupts.
    if name == "Stop" or (progress.is_answering and (is_new_prompt or name == "SessionEnd")):
        last = event.get("last_assistant_message")
        turns = progress.new_turns(transcript, harness, last)
        for who, text, said_at in turns or ():
            record(who, text, said_ms=progress.after_prompt(milliseconds(said_at)))
        if turns is None and progress.exchange_ms is not None:
            record("retract", since_ms=progress.exchange_ms)  # the request names the fact, too
        progress.is_answering = False
    if name == "SessionStart":
        progress.delete_old()
        progress.needs_opening = True
        if event.get("source") == "clear":  # an approved plan may follow, without a prompt
            progress.is_answering = True
        progress.is_compacted = event.get("source") == "compact"
        if event.get("source") in ("compact", "clear"):
            progress.shown = []
        if event.get("source") == "fork":  # no event says of which conversation
            progress.has_forgotten = True
            progress.skip_earlier_lines(transcript)
        record("summary" if progress.is_compacted else "start")
        return ""
    if name == "UserPromptSubmit":
        progress.is_answering = True
        progress.is_compacted = False
        steps = prompt_steps([event["prompt"]], prompter(transcript, harness))
        texts = [
            cleaned(each.text, progress.scrubber, is_reply=each.who == ASSISTANT) for each in steps
        ]
        said = [(each.who, text) for each, text in zip(steps, texts, strict=True) if text]
        prompt = "\n".join(text for _, text in said)
        if is_new_prompt and steps and steps[0].kind == PROMPT:
            progress.begin_exchange(prompt, turn_id, transcript)
        for who, text in said:
            record(who, text)
        if prompt:
            return query_of(prompt)
    elif name == "PostCompact":
        if not progress.is_compacted:  # else SessionStart came first, and its context is new
            progress.shown = []
        is_unsafe = progress.has_forgotten or has_private_text(transcript)
        summary = "" if is_unsafe else event.get("compact_summary") or ""
        record("summary", cleaned(summary_of(summary), progress.scrubber, is_reply=True))
    elif name == "SessionEnd":
        record("end")
    return None


def query_of(prompt: str) -> str:
    """What is searched for with a prompt."""
    return prompt if len(prompt) <= 2 * QUERY else f"{prompt[:QUERY]} {prompt[-QUERY:]}"


def pieces(text: str) -> Iterator[str]:
    """A text in parts of at most PIECE characters, divided between paragraphs where possible."""
    start = 0
    while len(text) - start > PIECE:
        ends = (
            text.rfind(mark, start + PIECE // 4, start + PIECE)
            for mark in ("\n\n", "\n", ". ", " ")
        )
        end = next((each + 1 for each in ends if each > 0), start + PIECE)
        yield text[start:end].strip("\n")
        start = end
    yield text[start:].strip("\n")


def milliseconds(timestamp: object) -> int | None:
    """The time of a transcript's line; None if it has none."""
    from datetime import datetime  # most prompts do not need it

    try:
        return int(datetime.fromisoformat(str(timestamp)).timestamp() * 1_000)
    except ValueError:
        return None


def has_private_text(transcript: str | None) -> bool:
    """Whether a summary of the conversation could repeat text that the user marked as private."""
    if not transcript or not os.path.isfile(transcript):
        return False
    with open(transcript, "rb") as file:
        return any(b"<private" in line.lower() for line in file)


def spool(workspace: str, event: dict[str, Any]) -> None:
    """Write an event durably. The names of the files sort by time."""
    name = f"{time.time_ns():020}-{os.getpid()}"
    write_file(os.path.join(workspace, FOLDER), name, json.dumps(event).encode())


def inject(
    name: str,
    asked: dict[str, Any],
    query: str,
    options: dict[str, str],
    url: str | None,
    progress: Progress,
) -> dict[str, Any]:
    """The output with the context. A problem is shown once, when the session starts.

    If the node missed the start of the session, a prompt also gets the context for the start.
    """
    wanted: list[dict[str, Any]] = [{}] if progress.needs_opening else []
    wanted += [{"query": query, "sections": AT_PROMPTS}] if query else []
    asked = (
        asked
        | {
            "own_turns": False,
            "max_tokens": min(int(options.get("max-tokens", 1_000)), MAX_TOKENS // len(wanted)),
            "reach": options.get("reach", "local"),  # other nodes must not read a private prompt
            "deadline_ms": SEARCH_MS,
            "hidden": [*progress.scrubber.hidden][:MAX_HIDDEN] or None,  # for the model's notes
            "now": time.strftime("%Y-%m-%dT%H:%M:%S%z"),
        }
    )
    texts = []
    problem = None
    deadline = time.monotonic() + WAIT_S
    for each in wanted:
        body = asked | each | {"exclude": progress.shown or None}
        try:
            if url is None:
                answer = ask_workspace(options["path"], body, deadline)
            else:
                answer = ask_remote(url, "/api/context", body, deadline)
        except OSError as error:
            answer = {"error": f"the node did not answer ({error.strerror or error})"}
        if "error" in answer:
            if name == "SessionStart":
                problem = f"mnemesh has no context yet: {answer['error']}"
            break
        progress.shown += [part["key"] for part in answer["parts"] if "key" in part]
        texts += [answer["text"]] if answer["text"] else []
        if NOT_ASKED in answer["degraded"] and name == "SessionStart":
            problem = INCOMPLETE
        if progress.needs_opening and "no-mcp" not in options:
            texts.append(ADVICE)
        progress.needs_opening = False
    daemon = os.path.join(options["path"], ".daemon")
    if (notice := restart_notice(daemon)) and is_locked(os.path.join(daemon, "lock")):
        problem = f"mnemesh: {notice}"  # with every prompt, until the node is restarted
    output: dict[str, Any] = {"systemMessage": problem} if problem else {}
    if texts:
        context = {"hookEventName": name, "additionalContext": "\n".join(texts)}
        output["hookSpecificOutput"] = context
    return output


def ask_workspace(workspace: str, body: dict[str, Any], deadline: float) -> dict[str, Any]:
    """The answer of the workspace's node to a request for a context. Raises OSError."""
    daemon = os.path.join(workspace, ".daemon")

    def read(name: str) -> str:
        with open(os.path.join(daemon, name), encoding="ascii") as file:
            return file.read().strip()

    if not is_locked(os.path.join(daemon, "lock")):  # another program may have its port by now
        return {"error": autostart.start(workspace)}
    if not os.path.exists(os.path.join(daemon, "http")):
        return {"error": "the node is starting"}
    url = read("http")
    token = os.environ.get("MNEMESH_TOKEN")
    if not token:
        url = loopback_url(daemon) or url
        token = read("credential")
    certificate = read("http.crt") if url.startswith("https:") else None
    return request(url, "/api/context", body, deadline, token, certificate)


def ask_remote(url: str, path: str, body: dict[str, Any], deadline: float) -> dict[str, Any]:
    """The answer of a node on another machine. Raises OSError.

    If a node of another version refuses the request, the error says what to upgrade. It then has no
    code, so that a spooled event waits for the upgrade instead of counting as rejected.
    """
    answer = request(url, path, body, deadline)
    if "error" not in answer:
        return answer
    health = request(url, "/health", None, deadline)
    if "error" in health:
        return {"error": health["error"]}
    notice = upgrade_notice(health.get("version"))
    return answer if notice is None else {"error": notice}


def first_ready(urls: list[str]) -> str:
    """The address that first says it is ready; all are asked at once. Raises OSError."""
    import queue
    import threading

    answers: queue.SimpleQueue[tuple[str, object]] = queue.SimpleQueue()
    deadline = time.monotonic() + READY_S

    def ask(url: str) -> None:
        try:
            answer = request(url, "/ready", None, deadline)
            answers.put((url, None if answer.get("ready") else answer.get("error", "not ready")))
        except OSError as error:
            answers.put((url, error.strerror or error))

    for url in urls:
        threading.Thread(target=ask, args=(url,), daemon=True).start()
    faults: dict[str, object] = dict.fromkeys(urls, "no answer")
    for _ in urls:
        try:
            url, fault = answers.get(timeout=max(deadline - time.monotonic(), 0))
        except queue.Empty:
            break
        if fault is None:
            return url
        faults[url] = fault
    reasons = "; ".join(f"{url}: {fault}" for url, fault in faults.items())
    raise ConnectionError(f"no node is ready ({reasons})")


def forward(state: str, url: str) -> str:
    """Store the spooled events; returns why some have to wait, if so. Raises OSError.

    One hook at a time sends them, in order and each with its time, so the node recognises a turn
    that is sent again after a lost answer.
    """
    folder = os.path.join(state, FOLDER)
    deadline = time.monotonic() + FORWARD_S
    waiting: dict[str, str] = {}  # why, by session
    with open(os.path.join(state, "lock"), "wb") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return ""
        for name in sorted(os.listdir(folder)) if os.path.isdir(folder) else ():
            if not name.endswith(".json") or time.monotonic() > deadline:
                continue
            with open(os.path.join(folder, name), "rb") as file:
                event = json.load(file)
            if event["session"] in waiting:
                continue
            spooled_ns = int(name.partition("-")[0])
            answer = store(url, event, spooled_ns // 1_000_000, deadline)
            code = answer.get("code")
            is_rejected = code in REJECTED or (event["kind"], code) in FUTILE
            if "error" in answer and not is_rejected:
                waiting[event["session"]] = f"turns wait in {folder}: {answer['error']}"
            else:
                os.unlink(os.path.join(folder, name))
    return next(iter(waiting.values()), "")


def store(url: str, event: dict[str, Any], at_ms: int, deadline: float) -> dict[str, Any]:
    """Send one spooled event; of a compaction, only the session's start."""
    kind = event["kind"]
    body = {name: event[name] for name in ("session", "agent_id", "user_id")}
    at = time_text(at_ms)
    if kind == "retract":
        body["filters"] = {"sequence": body.pop("session"), "since": time_text(event["since_ms"])}
        return ask_remote(url, "/api/memory/forget", body, deadline)
    if kind == "end":
        return ask_remote(url, "/api/sessions/end", body | {"captured_at": at}, deadline)
    body["harness"] = event["harness"]
    if kind not in ("user", SCRIPT, ASSISTANT):
        return ask_remote(url, "/api/sessions/start", body | {"captured_at": at}, deadline)
    if event.get("repository"):
        body["metadata"] = {"repository": event["repository"]}
    body["scrub"] = False  # it was scrubbed whole, before it went to the spool
    body["general"] = event["user_id"] is None  # the hooks were installed without a user
    body["visibility"] = "global" if event["share"] else "private"
    said_at = time_text(min(event.get("said_ms") or at_ms, at_ms))
    body["messages"] = [
        {"role": kind, "content": piece, "created_at": said_at} for piece in pieces(event["text"])
    ]
    return ask_remote(url, "/api/sessions/append", body | {"by_time": True}, deadline)


def time_text(at_ms: int) -> str:
    """A time as the node's API takes it."""
    return time.strftime(f"%Y-%m-%dT%H:%M:%S.{at_ms % 1000:03}Z", time.gmtime(at_ms // 1000))


def is_locked(path: str) -> bool:
    """Whether a process holds the lock of the workspace."""
    try:
        with open(path, "rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        return False
    return False


if __name__ == "__main__":
    main(sys.argv[1:])
