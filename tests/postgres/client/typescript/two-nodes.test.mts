// The installed package against the real nodes of the workspaces HERE and THERE. The first accepts peers at LISTEN.
// tests/e2e/client/test_typescript_team.py runs this file, and kills and starts the second node when it is asked to.
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, test as testWithoutDeadline } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Mnemesh, Project, type Watch } from "mnemesh";

const DEADLINE_MS = 120_000;
const test = (name: string, body: () => Promise<void>) => testWithoutDeadline(name, { timeout: DEADLINE_MS }, body);
const here = new Mnemesh({ workspace: process.env.HERE });
const there = new Mnemesh({ workspace: process.env.THERE, connectTimeoutMs: DEADLINE_MS });

const launch: Project = await here.project("launch");
const ticket = await launch.invite({ listen: process.env.LISTEN });
const joined = await there.join(ticket, { name: "laptop" });
const [scout, buyer, clerk] = [await launch.agent("scout"), await joined.agent("buyer"), await joined.agent("clerk")];

// A watch that a failed test has left open would keep this program running.
const ending = new AbortController();
const { signal } = ending;
after(() => {
  ending.abort();
  process.stdin.destroy();
});

async function ask(action: "kill" | "start"): Promise<void> {
  console.log(`please ${action} the node`);
  await once(process.stdin, "data");
}

/** The next texts of a watch, which stays open. */
async function texts(watch: Watch, count: number): Promise<string[]> {
  const found = [];
  while (found.length < count) found.push((await watch.next()).value!.memory.content);
  return found;
}

async function subscribed<T extends Pick<Watch, "ready">>(watch: T): Promise<T> {
  await watch.ready();
  return watch;
}

test("a ticket brings the project to another node, and memories travel both ways", async () => {
  assert.ok(joined instanceof Project);
  assert.deepEqual([joined.id, joined.name], [launch.id, "launch"]);
  assert.equal((await there.join(ticket)).id, launch.id);
  const atLaptop = await subscribed(buyer.watch({ everything: true, signal }));
  const atHome = await subscribed(scout.watch({ everything: true, signal }));
  const { id } = await scout.remember("Grüße from 日本 🚲");
  await buyer.remember("The order has gone out");
  const delivery = (await atLaptop.next()).value!;
  assert.deepEqual([delivery.id, delivery.memory.agent, delivery.memory.content], [id, "scout", "Grüße from 日本 🚲"]);
  assert.deepEqual(await texts(atHome, 1), ["The order has gone out"]);
});

test("subjects, filters, interests and users choose the deliveries", async () => {
  const [cells, ships] = ["battery cells catch fire", "ships sail the sea past the harbour"];
  const sailor = await joined.agent("sailor", { description: ships });
  const byInterest = await subscribed(sailor.watch({ signal }));
  const bySubject = await subscribed(buyer.watch({ about: [cells, "prices of motors"], signal }));
  const byTag = await subscribed(buyer.watch({ tags: ["choice"], signal }));
  const ofAnn = await subscribed(buyer.forUser("ann", { include_general: false }).watch({ tags: ["choice"], signal }));
  await scout.forUser("ben").remember("Ben likes green", { tags: ["choice"], visibility: "global" });
  await scout.forUser("ann").remember("Ann likes blue", { tags: ["choice"], visibility: "global" });
  await scout.remember("Everyone likes red", { tags: ["choice"], general: true });
  await scout.remember(cells, { general: true });
  await scout.remember(ships, { general: true });
  const found = await Promise.all([byInterest, bySubject, byTag, ofAnn].map((watch) => texts(watch, 1)));
  assert.deepEqual(found.flat(), [ships, cells, "Everyone likes red", "Ann likes blue"]);
});

test("a busy loop does not get a text that was forgotten meanwhile", async () => {
  const watch = await subscribed(buyer.watch({ tags: ["busy"], signal }));
  const witness = await subscribed(buyer.watch({ tags: ["busy"], signal }));
  const { id } = await clerk.remember("The door code is 4711", { tags: ["busy"] });
  assert.deepEqual(await texts(witness, 1), ["The door code is 4711"]);
  await clerk.forget(id);
  await clerk.remember("The door has a new lock", { tags: ["busy"] });
  await sleep(1_100); // longer than a delivery may wait in the client
  assert.deepEqual(await texts(watch, 1), ["The door has a new lock"]);
});

test("notices of removals come from the other node, and resume like deliveries", async () => {
  const wish = { tags: ["mirror"], removals: true, signal } as const;
  const watch = await subscribed(buyer.watch(wish));
  const { id } = await scout.remember("Van 9 leaks oil", { tags: ["mirror"], general: true });
  const delivery = (await watch.next()).value!;
  assert.equal(delivery.memory?.content, "Van 9 leaks oil");
  await scout.forget(id);
  const notice = (await watch.next()).value!;
  assert.deepEqual([notice.id, notice.memory], [id, undefined]);
  assert.deepEqual((await buyer.watch({ ...wish, after: delivery.seq }).next()).value, notice);
});

test("the node's refusals are thrown, also when a token is revoked during a watch", async () => {
  await assert.rejects(buyer.watch({ after: 1_000_000 }).ready(), { name: "Refused", code: "unnumbered" });
  await assert.rejects(buyer.watch({ about: "cells", everything: true }).ready(), { status: 400 });
  await assert.rejects(buyer.watch({ tag: "urgent" } as object).ready(), /unknown filter: tag/);
  const issued = await there.api.issueToken({ role: "agent", scope: { agent: "buyer" } });
  const holder = new Mnemesh({ workspace: process.env.THERE, token: issued.token });
  // A token may have 64 open watches, so this fails unless each one is closed.
  for (let count = 0; count < 100; count++) (await subscribed(holder.watch({ tags: ["revoked"] }))).close();
  const watch = await subscribed(holder.watch({ tags: ["revoked"], signal }));
  await there.api.revokeToken({ id: issued.id });
  await assert.rejects(watch.next(), { name: "Refused", status: 401 });
});

test("a watch loses and repeats nothing when its node is killed", async () => {
  const notes = Array.from({ length: 30 }, (_, index) => `Crate ${index} has arrived`);
  const share = async (from: number, to: number) => {
    for (const note of notes.slice(from, to)) await scout.remember(note, { tags: ["crash"], general: true });
  };
  const watch = await subscribed(buyer.watch({ tags: ["crash"], signal }));
  await share(0, 10);
  const before = await texts(watch, 5);
  const rest = texts(watch, 25);
  await ask("kill");
  await share(10, 20);
  await ask("start");
  await share(20, 30);
  const found = [...before, ...(await rest)];
  assert.deepEqual([...found].sort(), [...notes].sort());
  assert.deepEqual(await texts(buyer.watch({ tags: ["crash"], after: 0, signal }), 30), found);
  await scout.remember("That was all", { tags: ["crash"], general: true });
  assert.deepEqual([await texts(watch, 1), watch.missed], [["That was all"], 0]);
});
