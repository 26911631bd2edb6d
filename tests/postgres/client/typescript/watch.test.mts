// The watch of the installed package against servers that stream and fail on cue.
import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { test as testWithoutDeadline, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { conversation, type Delivery, InvalidArgument, Mnemesh, type Seq, type Watch } from "mnemesh";

type Body = (t: TestContext) => Promise<void>;
const testInRealTime = (name: string, body: Body) => testWithoutDeadline(name, { timeout: 30_000 }, body);
/** The date stands still, so that a slow machine causes no reconnections beyond those of the script. */
const test = (name: string, body: Body) =>
  testInRealTime(name, (t) => {
    t.mock.method(Date, "now", () => 0);
    return body(t);
  });
/** Longer than a delivery may wait in the client. */
const BUSY_MS = 1_100;

type Step = (response: ServerResponse, after: number) => void;
const HEADERS = { "Content-Type": "application/x-ndjson" };
const line = (value: object) => `${JSON.stringify(value)}\n`;
const delivery = (seq: number, content = `text ${seq}`) => line({ seq, memory: { id: `id${seq}`, content } });
const broken: Step = (response) => response.destroy();
const refusal = (status: number, code: string, error = "refused"): Step => (response) =>
  response.writeHead(status).end(JSON.stringify({ error, code }));
const raw = (text: string): Step => (response) => response.writeHead(200, HEADERS).write(text);

/** Confirms the watch, sends those of the deliveries that it has not had, and stays open. */
function feed(numbers: number[], { first = {}, tail = "" } = {}): Step {
  return (response, after) => {
    const due = numbers.filter((seq) => seq > after).map((seq) => delivery(seq));
    raw(line({ watching: true, after, ...first }) + due.join("") + tail)(response, after);
  };
}

const ending = (step: Step): Step => (response, after) => {
  step(response, after);
  response.end();
};

/** Answers the watches with `steps`, and then repeats the last one. */
async function serve(t: TestContext, ...steps: Step[]) {
  const calls: { query: Record<string, string>; token?: string; response: ServerResponse; closed: Promise<unknown> }[] = [];
  const node = { url: "", calls, isReady: true };
  const server = createServer((request, response) => {
    const url = new URL(request.url!, node.url);
    if (url.pathname !== "/api/memory/watch") return node.isReady ? response.end("{}") : response.destroy();
    const query = Object.fromEntries(url.searchParams);
    calls.push({ query, token: request.headers.authorization, response, closed: once(response, "close") });
    (steps[calls.length - 1] ?? steps.at(-1)!)(response, Number(query.after ?? 0));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  node.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return node;
}

async function take<T>(watch: AsyncIterable<T>, count: number): Promise<T[]> {
  const taken = [];
  for await (const each of watch) {
    if (taken.push(each) === count) break;
  }
  return taken;
}

const numbers = async (watch: Watch, count: number) => (await take(watch, count)).map((each) => each.seq);

export async function onlyAWatchWithRemovalsHasNotices(client: Mnemesh, removals: boolean) {
  for await (const each of client.watch({ removals: false })) each satisfies Delivery;
  for await (const each of client.watch()) each.memory.content satisfies string;
  for await (const each of client.watch({ removals: true })) {
    [each.seq, each.id] satisfies [Seq, string];
    // @ts-expect-error
    each.memory.content;
    if (each.memory) each satisfies Delivery;
  }
  // @ts-expect-error
  for await (const each of client.watch({ removals })) each.memory.content;
  // @ts-expect-error
  client.watch({ tag: "urgent" });
}

test("a watch sends its subjects, filters, agent and user, and the same ones when it resumes", async (t) => {
  const node = await serve(t, ending(feed([4])), feed([5]));
  const client = new Mnemesh({ url: node.url, agent: "buyer" }).forUser("ann", { include_general: false });
  const tags = ["a", "b"];
  const watch = client.watch({ about: ["cells", "motors"], tags, since: new Date(0), after: 3, removals: false });
  tags.push("later");
  assert.deepEqual(await numbers(watch, 2), [4, 5]);
  const asked = { about: '["cells","motors"]', tags: "a,b", since: "1970-01-01T00:00:00.000Z" };
  const same = { ...asked, agent_id: "buyer", user_id: "ann", include_general: "false", removals: "false" };
  assert.deepEqual(node.calls[0].query, { ...same, after: "3" });
  assert.deepEqual(node.calls.at(-1)!.query, { ...same, after: "4" });
});

test("a watch keeps the user of the conversation in which it was created", async (t) => {
  const node = await serve(t, feed([1]));
  const watch = await conversation({ user_id: "ann" }, () => new Mnemesh({ url: node.url }).watch());
  await conversation({ user_id: "ben" }, () => take(watch, 1));
  assert.equal(node.calls[0].query.user_id, "ann");
});

test("invalid options are refused at once", async () => {
  const client = new Mnemesh({ url: "127.0.0.1:1" }).forUser("ann");
  const afters = [-1, 1.5, 2 ** 53, "7"].map((after) => ({ after }));
  const others = [{ about: [] }, { about: [7] }, { removals: "yes" }, { importance_min: NaN }, { user_id: "ben" }];
  for (const options of [...afters, ...others, "cells", null]) {
    assert.throws(() => client.watch(options as object), InvalidArgument);
  }
});

test("a watch resumes after its last delivery, whatever breaks", async (t) => {
  const cutOff = ending(feed([8, 9], { tail: delivery(10).slice(0, 20) }));
  const repeating = raw(line({ watching: true, after: 9 }) + "\n" + delivery(9) + delivery(10) + "\n" + delivery(12));
  const starting = refusal(503, "unavailable");
  const limits = [refusal(429, "rate_limited"), refusal(429, "too_many_watches")];
  const node = await serve(t, starting, ending(feed([], { first: { after: 7 } })), cutOff, broken, ...limits, repeating);
  const watch = new Mnemesh({ url: node.url }).watch();
  assert.equal(await watch.ready(), 7);
  assert.deepEqual(await numbers(watch, 4), [8, 9, 10, 12]);
  assert.deepEqual(node.calls.slice(0, 3).map((call) => call.query.after), [undefined, undefined, "7"]);
});

test("a watch leaves a silent connection", async (t) => {
  const real = setTimeout;
  t.mock.method(globalThis, "setTimeout", (work: () => void, ms: number) => real(work, ms === 45_000 ? 200 : ms));
  const unanswered: Step = () => {};
  const node = await serve(t, feed([1]), unanswered, feed([1, 2]));
  assert.deepEqual(await numbers(new Mnemesh({ url: node.url }).watch(), 2), [1, 2]);
  await Promise.all(node.calls.map((call) => call.closed));
});

test("a watch changes to another address when its process stops answering", async (t) => {
  const [active, standby] = [await serve(t, feed([1])), await serve(t, feed([1, 2]))];
  standby.isReady = false;
  const watch = new Mnemesh({ url: [standby.url, active.url] }).watch();
  assert.equal((await watch.next()).value?.seq, 1);
  [active.isReady, standby.isReady] = [false, true];
  assert.deepEqual(await numbers(watch, 1), [2]);
  assert.equal(standby.calls[0].query.after, "1");
});

test("a watch reads the workspace's address and credential again", async (t) => {
  const [before, after] = [await serve(t, ending(feed([1]))), await serve(t, feed([1, 2]))];
  const workspace = mkdtempSync("workspace");
  mkdirSync(`${workspace}/.daemon`);
  const announce = (http: string, credential: string) => {
    for (const [name, text] of Object.entries({ http, credential, pid: String(process.pid) })) {
      writeFileSync(`${workspace}/.daemon/${name}`, text);
    }
  };
  announce(before.url, "old");
  const watch = new Mnemesh({ workspace }).watch();
  await watch.next();
  announce(after.url, "new");
  assert.deepEqual(await numbers(watch, 1), [2]);
  assert.deepEqual([before.calls[0].token, after.calls[0].token], ["Bearer old", "Bearer new"]);
});

test("a watch throws refusals, foreign answers, and the absence of the node", async (t) => {
  const page: Step = (response) => response.end("<html>");
  const cases: [Step[], object][] = [
    [[refusal(429, "rate_limited")], { name: "Refused", code: "rate_limited" }],
    [[ending(feed([])), refusal(401, "unauthenticated")], { name: "Refused", status: 401 }],
    [[ending(feed([])), broken], { name: "NodeUnavailable" }],
    [[ending(feed([]))], { name: "NodeUnavailable" }],
    [[page], { name: "ProtocolError" }],
    [[raw("{}\n")], { name: "ProtocolError" }],
    [[feed([], { tail: "a secret\n" })], { name: "ProtocolError", message: "a line of the watch is not JSON" }],
    [[feed([], { tail: "{}\n" })], { name: "ProtocolError" }],
  ];
  for (const [steps, error] of cases) {
    const node = await serve(t, ...steps);
    await assert.rejects(take(new Mnemesh({ url: node.url, connectTimeoutMs: 0 }).watch(), 1), error);
    await Promise.all(node.calls.map((call) => call.closed));
  }
});

test("a refusal reaches both `ready` and the loop", async (t) => {
  const watch = new Mnemesh({ url: (await serve(t, refusal(403, "forbidden"))).url }).watch();
  await assert.rejects(watch.ready(), { code: "forbidden" });
  await assert.rejects(take(watch, 1), { code: "forbidden" });
});

test("each way to end a watch closes its connection and frees its signal", async (t) => {
  for (const way of ["break", "abort", "close", "return"]) {
    const node = await serve(t, feed([1]));
    const controller = new AbortController();
    const watch = new Mnemesh({ url: node.url }).watch({ signal: controller.signal });
    const seen = [];
    for await (const { seq } of watch) {
      seen.push(seq);
      if (way === "break") break;
      setImmediate(() => (way === "abort" ? controller.abort() : way === "close" ? watch.close() : watch.return()));
    }
    await Promise.all(node.calls.map((call) => call.closed));
    assert.deepEqual([seen, getEventListeners(controller.signal, "abort")], [[1], []]);
  }
});

test("a signal ends a watch that has not begun, has unread deliveries or waits for its node", async (t) => {
  const node = await serve(t, feed([1, 2]));
  const client = new Mnemesh({ url: node.url });
  assert.deepEqual(await take(client.watch({ signal: AbortSignal.abort() }), 1), []);
  await assert.rejects(client.watch({ signal: AbortSignal.abort(new Error("enough")) }).ready(), /enough/);
  assert.equal(node.calls.length, 0);

  const controller = new AbortController();
  const watch = client.watch({ signal: controller.signal });
  await watch.next();
  controller.abort();
  await node.calls[0].closed;
  assert.deepEqual(await take(watch, 1), []);

  const patient = new Mnemesh({ url: (await serve(t, broken)).url, connectTimeoutMs: Infinity });
  assert.deepEqual(await take(patient.watch({ signal: AbortSignal.timeout(200) }), 1), []);
});

test("characters that are split between chunks arrive whole", async () => {
  const content = "Grüße 日本 🚲 \u2028";
  const bytes = new TextEncoder().encode(line({ watching: true, after: 0 }) + delivery(1, content));
  const byteByByte = async () => {
    const body = new ReadableStream({ start: (stream) => bytes.forEach((byte) => stream.enqueue(Uint8Array.of(byte))) });
    return new Response(body, { headers: HEADERS });
  };
  const [found] = await take(new Mnemesh({ url: "127.0.0.1:1", fetch: byteByByte }).watch(), 1);
  assert.deepEqual(found, { seq: 1, id: "id1", memory: { id: "id1", content } });
});

test("64-bit numbers stay exact, also when the watch resumes", async (t) => {
  const metadata = String.raw`{"ids":[-9223372036854775807,7,0.12345678901234567,1e21],"text":"\" 12345678901234567890"}`;
  const first = `{"watching":true,"after":9007199254740993}\n{"seq":9007199254740995,"memory":{"metadata":${metadata}}}\n`;
  const second = '{"watching":true,"after":9007199254740995}\n{"seq":9223372036854775807,"memory":{}}\n';
  const node = await serve(t, ending(raw(first)), raw(second));
  const found = await take(new Mnemesh({ url: node.url }).watch({ after: 9007199254740993n }), 2);
  assert.deepEqual(found.map((each) => each.seq), [9007199254740995n, 9223372036854775807n]);
  const ids = [-9223372036854775807n, 7, 0.12345678901234567, 1e21];
  assert.deepEqual(found[0].memory.metadata, { ids, text: '" 12345678901234567890' });
  assert.deepEqual(node.calls.slice(0, 2).map((call) => call.query.after), ["9007199254740993", "9007199254740995"]);
});

test("each missed delivery is counted once", async (t) => {
  const kept = (deliveries: number[], missed: number) => feed(deliveries, { first: { missed } });
  const node = await serve(t, ending(kept([], 3)), ending(kept([3], 3)), kept([6], 2));
  const watch = new Mnemesh({ url: node.url }).watch({ after: 0 });
  await watch.ready();
  assert.equal(watch.missed, 3); // numbers 1, 2 and 4
  assert.deepEqual(await numbers(watch, 2), [3, 6]);
  assert.equal(watch.missed, 4); // and then number 5
});

testInRealTime("a busy loop does not get what has waited in the client or in the socket", async (t) => {
  for (const place of ["client", "socket"]) {
    let stored = place === "client" ? [1, 2] : [1];
    const node = await serve(t, (response, after) => feed(stored)(response, after));
    const watch = new Mnemesh({ url: node.url }).watch();
    await watch.next();
    if (place === "socket") node.calls.at(-1)!.response.write(delivery(2));
    stored = [1, 3];
    await sleep(BUSY_MS);
    assert.deepEqual(await numbers(watch, 1), [3]);
  }
});

testInRealTime("a waiting loop does not get what arrived while the event loop was blocked", async (t) => {
  const node = await serve(t, feed([]), feed([2]));
  const watch = new Mnemesh({ url: node.url }).watch();
  await watch.ready();
  const waiting = numbers(watch, 1);
  await sleep(20);
  await new Promise((sent) => node.calls[0].response.write(delivery(1), sent));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BUSY_MS);
  assert.deepEqual(await waiting, [2]);
});

testInRealTime("many short steps do not add up to a long wait", async (t) => {
  let stored = Array.from({ length: 30 }, (_, index) => index + 1);
  const node = await serve(t, (response, after) => feed(stored)(response, after));
  const seen: Seq[] = [];
  for await (const { seq } of new Mnemesh({ url: node.url }).watch()) {
    seen.push(seq);
    if (seq === 31) break;
    stored = [31];
    await sleep(BUSY_MS / 10);
  }
  assert.deepEqual(seen.filter((seq) => seq > 11), [31]);
});

testInRealTime("a watch makes progress on a node that is slow to answer", async (t) => {
  const node = await serve(t, (response, after) => void sleep(BUSY_MS).then(() => feed([1])(response, after)));
  assert.deepEqual(await numbers(new Mnemesh({ url: node.url }).watch(), 1), [1]);
});

test("removal notices are yielded on request, and resumed like deliveries", async (t) => {
  const first = { removals: true };
  const node = await serve(t, ending(feed([6], { first, tail: line({ seq: 7, removed: "id6" }) })), feed([8], { first }));
  const found = await take(new Mnemesh({ url: node.url }).watch({ removals: true }), 3);
  assert.deepEqual(found.map((each) => [each.seq, each.id]), [[6, "id6"], [7, "id6"], [8, "id8"]]);
  assert.deepEqual(found[1], { seq: 7, id: "id6" });
  assert.deepEqual(node.calls.at(-1)!.query, { removals: "true", after: "7" });

  const unasked = await serve(t, feed([], { tail: line({ seq: 1, removed: "id0" }) + delivery(2) }));
  assert.deepEqual(await numbers(new Mnemesh({ url: unasked.url }).watch(), 1), [2]);
});
