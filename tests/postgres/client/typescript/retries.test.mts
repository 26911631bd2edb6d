// The installed package against servers that fail on cue.
import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";

import { Mnemesh, NodeUnavailable, ProtocolError } from "mnemesh";

type Step = (response: ServerResponse) => void;
const answer = (status: number, body: unknown): Step => (response) =>
  response.writeHead(status).end(typeof body === "string" ? body : JSON.stringify(body));
const fine = answer(200, { ok: true });
const broken: Step = (response) => response.destroy();
const silent: Step = () => {};
const refusal = (status: number, code: string) => answer(status, { error: "refused", code });
const TURN = [{ role: "user", content: "Hello" }];

/** Answers the calls with `steps` and then repeats the last one. `probe` answers /ready and /health. */
async function serve(t: TestContext, ...steps: Step[]) {
  const node = { url: "", calls: [] as (string | undefined)[], probe: fine };
  const server = createServer((request, response) => {
    if (!request.url?.startsWith("/api/")) return node.probe(response);
    node.calls.push(request.headers.authorization);
    request.resume().on("end", () => (steps[node.calls.length - 1] ?? steps.at(-1)!)(response));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  node.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return node;
}

test("a repeatable call is sent again until it is answered", async (t) => {
  const node = await serve(t, broken, refusal(503, "commit_unknown"), answer(502, "<html>"), fine);
  assert.deepEqual(await new Mnemesh({ url: node.url }).appendTurns("s", TURN, { position: 0 }), { ok: true });
  assert.deepEqual(node.calls, Array(4).fill(undefined), "and without the workspace's credential");
});

test("new turns are sent again, since they have a key", async (t) => {
  const node = await serve(t, broken, fine);
  assert.deepEqual(await new Mnemesh({ url: node.url }).appendTurns("s", TURN), { ok: true });
});

test("other calls are sent again only if they had no effect", async (t) => {
  const node = await serve(t, refusal(503, "not_active"), broken, broken, refusal(503, "unavailable"));
  const memory = new Mnemesh({ url: node.url });
  await assert.rejects(memory.api.appendTurns({ session: "s", messages: TURN }), { name: "NodeUnavailable", message: /may have taken effect/ });
  await assert.rejects(memory.api.modify({ id: "a", if_version: "1" }), /may have taken effect/);
  await assert.rejects(memory.eraseUser("ann"), { name: "Refused", code: "unavailable", retryable: true });
  assert.equal(node.calls.length, 4);
});

test("a late write begins again only if no attempt can have been stored", async (t) => {
  const times: unknown[] = [];
  const at = (time: string, step: Step): Step => (response) => {
    times.push(response.req.headers["mnemesh-time"]);
    step(response.setHeader("Mnemesh-Time", time));
  };
  const late = refusal(409, "late_write");
  const node = await serve(t, at("5", late), at("6", fine), at("7", refusal(503, "commit_unknown")), at("8", late));
  const memory = new Mnemesh({ url: node.url });
  await memory.appendTurns("s", TURN, { position: 0 });
  await assert.rejects(memory.appendTurns("s", TURN, { position: 1 }), { code: "late_write" });
  assert.deepEqual(times, ["0", "5", "6", "6"]);
});

test("a rate limit, a foreign server and a redirect are reported at once", async (t) => {
  const redirect: Step = (response) => response.writeHead(307, { Location: "/api/other" }).end();
  const node = await serve(t, refusal(429, "rate_limited"), answer(200, "<html>"), redirect);
  const memory = new Mnemesh({ url: node.url });
  await assert.rejects(memory.recall("a"), { code: "rate_limited", retryable: true, status: 429 });
  await assert.rejects(memory.recall("a"), ProtocolError);
  await assert.rejects(memory.recall("a"), ProtocolError);
  assert.equal(node.calls.length, 3);
});

test("the client changes to the address that is ready, or gives the reason for each", async (t) => {
  const standby = await serve(t, fine);
  standby.probe = refusal(503, "not_active");
  const active = await serve(t, fine, (response) => {
    [active.probe, standby.probe] = [broken, fine];
    broken(response);
  });
  const url = [standby.url, active.url];
  const memory = new Mnemesh({ url });
  await memory.recall("a");
  await memory.recall("a");
  assert.deepEqual([active.calls.length, standby.calls.length], [2, 1]);
  standby.probe = refusal(503, "not_active");
  const message = new RegExp(`${standby.url}: refused; ${active.url}: `);
  await assert.rejects(new Mnemesh({ url, connectTimeoutMs: 0 }).recall("a"), { code: "unavailable", message });
});

test("a waiting call leaves a process that stops answering its probes", async (t) => {
  const other = await serve(t, fine);
  other.probe = refusal(503, "not_active");
  const stuck = await serve(t, () => ([stuck.probe, other.probe] = [broken, fine]));
  assert.deepEqual(await new Mnemesh({ url: [stuck.url, other.url] }).recall("a"), { ok: true });
});

test("a signal cancels a call", async (t) => {
  const node = await serve(t, silent);
  const signal = AbortSignal.timeout(50);
  await assert.rejects(new Mnemesh({ url: node.url }).recall("a", { signal }), { name: "TimeoutError" });
});

test("a call waits for the workspace's node, and uses its new credential", async (t) => {
  const node = await serve(t, fine);
  const workspace = mkdtempSync("workspace");
  mkdirSync(`${workspace}/.daemon`);
  const write = (name: string, text: string) => writeFileSync(`${workspace}/.daemon/${name}`, text);
  write("http", node.url);
  write("credential", "old");
  await assert.rejects(new Mnemesh({ workspace, connectTimeoutMs: 0 }).recall("a"), NodeUnavailable);
  const waiting = new Mnemesh({ workspace }).appendTurns("s", TURN);
  write("credential", "new");
  write("pid", String(process.pid));
  await waiting;
  assert.deepEqual(node.calls, ["Bearer new"]);
});

test("the workspace's credential goes to loopback, not to the node's public name", async (t) => {
  const node = await serve(t, fine);
  const workspace = mkdtempSync("workspace");
  mkdirSync(`${workspace}/.daemon`);
  const files = { http: "http://memory.invalid", "http.bound": node.url, credential: "own", pid: String(process.pid) };
  for (const [name, text] of Object.entries(files)) writeFileSync(`${workspace}/.daemon/${name}`, text);
  await new Mnemesh({ workspace, connectTimeoutMs: 0 }).appendTurns("s", TURN);
  assert.deepEqual(node.calls, ["Bearer own"]);
});

test("a slow call outlasts the timeout of fetch", async (t) => {
  const other = await serve(t, silent);
  await (await fetch(other.url)).text(); // creates the global dispatcher
  for (const key of [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`))) {
    const usual = Reflect.get(globalThis, key);
    if (!usual) continue;
    const dispatch = (options: object, handler: object) => usual.dispatch({ headersTimeout: 1, ...options }, handler);
    Reflect.set(globalThis, key, { dispatch });
    t.after(() => Reflect.set(globalThis, key, usual));
  }
  // It answers when a plain request that began later has timed out.
  const node = await serve(t, (response) => void fetch(`${other.url}/api/slow`).catch(() => fine(response)));
  assert.deepEqual(await new Mnemesh({ url: node.url }).eraseUser("ann"), { ok: true });
});

test("many calls share one listener of their signal", async (t) => {
  const memory = new Mnemesh({ url: (await serve(t, silent)).url });
  const controller = new AbortController();
  const { signal } = controller;
  const calls = Array.from({ length: 12 }, () => assert.rejects(memory.recall("tea", { signal }), /enough/));
  const listeners = getEventListeners(signal, "abort").length;
  controller.abort(new Error("enough"));
  await Promise.all(calls);
  assert.deepEqual([listeners, getEventListeners(signal, "abort").length], [1, 0]);
});
