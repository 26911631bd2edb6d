// Calls that have lost their user, and code that outlives its block, against the real node.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { cpSync, mkdtempSync, writeFileSync } from "node:fs";
import { Agent, createServer, type IncomingMessage, request, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { resolve } from "node:path";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { finished } from "node:stream/promises";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";

import { conversation, currentConversation, InvalidArgument, Mnemesh, UserRequired, withoutUser } from "mnemesh";

const NOBODY = { key: undefined, user_id: undefined };
const OUTLIVED = /outside the conversation that it came from/;
const lenient = await (await new Mnemesh().project("spa")).agent("sauna");
const strict = await (await new Mnemesh({ requireUser: true }).project("spa")).agent("sauna");
for (const user of ["ida", "jon"]) await strict.forUser(user).remember(`Secret of ${user}`);

async function secrets(client: Mnemesh): Promise<string[]> {
  const { memories } = await client.api.list();
  return memories.map((each) => each.content).filter((content) => content.startsWith("Secret"));
}

/** Runs `late` in the async context of a block, once that has ended. */
async function after<T>(block: (work: () => void) => unknown, late: () => T): Promise<Awaited<T>> {
  const events = new EventEmitter();
  let result: Promise<T>;
  await block(() => void (result = once(events, "ended").then(late)));
  events.emit("ended");
  return await result!;
}

const ofIda = (work: () => void) => conversation({ key: "ticket", user_id: "ida" }, async () => work());

/** A client that only records what it would send. */
function recording(requireUser: boolean, Client = Mnemesh) {
  const sent: string[] = [];
  const fetch = async (url: unknown, options?: RequestInit) => {
    sent.push(`${url} ${options?.body}`);
    return new Response("{}");
  };
  return { client: new Client({ url: "127.0.0.1:1", fetch, requireUser }), sent };
}

test("a call without a user is refused before it is sent", async () => {
  const { client, sent } = recording(true);
  const turns = [{ role: "user", content: "Hello" }];
  const calls = [
    () => client.remember("a"),
    () => client.remember("a", { user_id: "" }),
    () => client.recall("a"),
    () => client.recall("a", { all_users: true }),
    () => client.context("a"),
    () => client.profile(),
    () => client.forget("a"),
    () => client.appendTurns("s", turns),
    () => client.getSession("s"),
    () => client.listSessions(),
    () => client.api.list(),
    () => client.api.exportMemories(),
    () => client.api.searchItems({}),
    () => client.api.putItems({ items: [] }),
    () => client.api.importMemories({ lines: [{ content: "a", user_id: "ida" }, { content: "b" }] }),
    () => client.api.rememberBatch({ memories: [{ content: "a", user_id: "ida" }, { content: "b" }] }),
    async () => client.watch(),
    () => conversation({ key: "only a key" }, () => client.remember("a")),
    () => after(withoutUser, () => client.remember("a")),
    () => after((work) => withoutUser(async () => work()), () => client.remember("a")),
    () => after(ofIda, () => conversation({ key: "next" }, () => client.remember("a"))),
  ];
  for (const call of calls) await assert.rejects(call, UserRequired, String(call));
  assert.deepEqual(sent, []);
  assert.throws(() => new Mnemesh({ requireUser: "yes" as never }), InvalidArgument);
});

test("agents inherit the option, and each way to name a user counts", async () => {
  await assert.rejects(strict.recall("a"), UserRequired);
  await strict.remember("Likes steam", { user_id: "kim" });
  await conversation({ user_id: "kim" }, () => strict.api.importMemories({ lines: [{ content: "Likes ice" }] }));
  await strict.api.importMemories({ lines: [{ content: "Likes towels", user_id: "kim" }] });
  await strict.api.rememberBatch({ memories: [{ content: "Likes birch", user_id: "kim" }] });
  assert.equal((await strict.forUser("kim").api.list()).memories.length, 4);
  const general = await withoutUser(async () => {
    await sleep(1);
    return strict.api.list();
  });
  assert.deepEqual(general.memories, []);
  assert.equal((await strict.eraseUser("kim")).complete, true);
});

test("code that outlives its block cannot read, and stores for its user", async () => {
  await assert.rejects(after(ofIda, () => secrets(lenient)), OUTLIVED);
  assert.deepEqual(await after(ofIda, currentConversation), NOBODY);
  assert.deepEqual(await after(ofIda, () => secrets(strict.forUser("jon"))), ["Secret of jon"]);
  await assert.rejects(after(ofIda, () => secrets(strict)), OUTLIVED);
  await assert.rejects(after(ofIda, () => strict.watch()), UserRequired);
  await assert.rejects(after(ofIda, () => strict.api.forget({ query: "Secret", dry_run: true })), UserRequired);

  await after(ofIda, () => strict.remember("Late note"));
  await after(ofIda, () => lenient.api.importMemories({ lines: [{ content: "Late line" }] }));
  const { memories } = await strict.forUser("ida", { include_general: false }).api.list();
  assert.deepEqual(memories.map((each) => each.content).sort(), ["Late line", "Late note", "Secret of ida"]);
});

test("code that outlives its block does not overwrite an item that it could not read", async () => {
  const late = async () => {
    await lenient.api.searchItems({});
    await lenient.api.putItems({ items: [{ namespace: ["health"], key: "allergies", value: {} }] });
  };
  await assert.rejects(after(ofIda, late), OUTLIVED);
});

test("a block inherits only from open ones, and not with a `user_id` or `inherit: false`", async () => {
  assert.deepEqual(await after(ofIda, () => conversation({}, currentConversation)), NOBODY);
  const jon = await after(ofIda, () => conversation({ user_id: "jon" }, currentConversation));
  assert.deepEqual(jon, { key: undefined, user_id: "jon" });
  await conversation({ key: "outer", user_id: "ida" }, async () => {
    assert.deepEqual(await conversation({ inherit: false }, currentConversation), NOBODY);
    assert.deepEqual(await conversation({ user_id: undefined }, currentConversation), NOBODY);
    assert.deepEqual(await conversation({ user_id: "jon" }, () => secrets(strict)), ["Secret of jon"]);
    assert.deepEqual(await after(ofIda, () => secrets(strict)), ["Secret of ida"], "the outer block is still hers");
  });
  await assert.rejects(withoutUser(() => conversation({ inherit: false }, () => secrets(strict))), UserRequired);
  for (const given of [{ inherit: 0 }, { until: true }, { until: null }]) {
    await assert.rejects(conversation(given as object, () => 0), InvalidArgument);
  }
});

test("`until` keeps the block of a returned stream open", async () => {
  const stream = new Readable({ read() {} });
  let late: Promise<unknown>;
  const returned = await conversation({ user_id: "ida", until: finished(stream) }, () => {
    const pushed = sleep(5).then(async () => stream.push(String(await secrets(strict))) && stream.push(null));
    late = Promise.all([pushed, finished(stream)]).then(() => sleep(1)).then(currentConversation);
    return stream;
  });
  assert.equal(await text(returned), "Secret of ida");
  assert.deepEqual(await late!, NOBODY);
});

/** A server, and a function that asks it over one keep-alive connection. */
async function serve(t: TestContext, listener: RequestListener) {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  t.after(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  return async (user?: string) => {
    const headers = user ? { user } : {};
    const asked = request({ host: "127.0.0.1", port, agent, method: "POST", headers }).end("x".repeat(200_000));
    const [response] = (await once(asked, "response")) as [IncomingMessage];
    return { response, isReused: asked.reusedSocket };
  };
}

test("a middleware's block lasts for its request, and not for the next on the connection", async (t) => {
  const ask = await serve(t, (asked, response) => {
    const user_id = asked.headers.user as string | undefined;
    const next = () => void text(asked).then(() => secrets(lenient)).then((found) => response.end(String(found)));
    if (user_id === undefined) next();
    else void conversation({ user_id, until: finished(response) }, next);
  });
  const answers = [];
  for (const user of ["ida", undefined, "jon", undefined]) {
    const { response, isReused } = await ask(user);
    answers.push([await text(response), isReused]);
  }
  assert.deepEqual(answers, [["Secret of ida", false], ["", true], ["Secret of jon", true], ["", true]]);
});

test("a middleware without `until` still acts for its user", async (t) => {
  const ask = await serve(t, (asked, response) => {
    const answer = () => conversation({ key: "inner" }, () => secrets(strict));
    const next = () => void text(asked).then(answer).then((found) => response.end(String(found)));
    void conversation({ user_id: asked.headers.user as string }, next);
  });
  for (const user of ["ida", "jon"]) assert.equal(await text((await ask(user)).response), `Secret of ${user}`);
});

test("code that outlives its block does not get the summary of her session", async () => {
  await strict.forUser("ida").api.startSession({ session: "ticket" });
  await strict.forUser("ida").api.endSession({ session: "ticket", summary: "Ida's summary" });
  assert.equal((await after(ofIda, () => strict.api.endSession({ session: "ticket" }))).summary, null);
  assert.equal((await strict.forUser("ida").getSession("ticket")).summary, "Ida's summary");
});

test("a server that was started inside a block cannot read for its user", async (t) => {
  const listener: RequestListener = (asked, response) =>
    void text(asked).then(() => secrets(lenient)).catch((error) => error.name).then((found) => response.end(String(found)));
  const ask = await conversation({ user_id: "ida" }, () => serve(t, listener));
  for (const _ of [1, 2]) assert.equal(await text((await ask()).response), "UserRequired");
});

test("a visitor who hangs up ends the block", async (t) => {
  let late: Promise<unknown>;
  const ask = await serve(t, (asked, response) =>
    conversation({ user_id: "ida", until: finished(response) }, () => {
      late = once(response, "close").then(() => sleep(1)).then(currentConversation);
      asked.resume().on("end", () => response.write("The beginning"));
    }),
  );
  (await ask()).response.destroy();
  assert.deepEqual(await late!, NOBODY);
});

test("a process that has had a user refuses a memory for nobody, and a late read", async () => {
  const program = `
    import { conversation, Mnemesh, withoutUser } from "mnemesh";
    const report = (error) => console.log(error.name, error.message.split(". ")[0]);
    const client = new Mnemesh({ url: "127.0.0.1:1", fetch: async () => new Response("{}") });
    await client.remember("before any block");
    await conversation({ user_id: "ida" }, () => client.remember("hers"));
    await withoutUser(() => client.remember("on purpose"));
    await client.recall("a read");
    await client.remember("lost").catch(report);
    await conversation({ user_id: "ida" }, async () => void setTimeout(() => client.recall("late").catch(report)));`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
  assert.deepEqual(stdout.trim().split("\n"), [
    "UserRequired this call has no user, and this process serves users",
    "UserRequired this call is outside the conversation that it came from",
  ]);
});

test("a callback that has lost its block reads as a visitor", async () => {
  const program = `
    import { AsyncResource } from "node:async_hooks";
    import { conversation, Mnemesh, withoutUser } from "mnemesh";
    const fetch = async (url, { body }) => {
      if (String(url).includes("recall")) console.log(JSON.parse(body).user_id ?? "own");
      return new Response("{}");
    };
    const client = new Mnemesh({ url: "127.0.0.1:1", fetch });
    const onQueue = AsyncResource.bind((work) => work());
    await client.recall("before any block");
    await conversation({ user_id: "ida" }, async () => {
      await onQueue(() => client.recall("lost"));
      await onQueue(() => withoutUser(() => client.recall("on purpose")));
    });
    await client.recall("afterwards");`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
  assert.deepEqual(stdout.trim().split("\n"), ["own", "mnemesh:visitor", "own", "mnemesh:visitor"]);
});

test("without async context, `withoutUser` still permits a call", async () => {
  const folder = mkdtempSync(resolve("browser-"));
  cpSync("node_modules/mnemesh/dist", folder, { recursive: true });
  writeFileSync(`${folder}/package.json`, JSON.stringify({ type: "module", imports: { "#local": "./not-local.js" } }));
  const browser: typeof import("mnemesh") = await import(pathToFileURL(`${folder}/index.js`).href);
  const { client, sent } = recording(true, browser.Mnemesh);
  await browser.withoutUser(() => client.remember("on purpose"));
  await assert.rejects(client.remember("lost"), browser.UserRequired);
  await assert.rejects(browser.conversation({ user_id: "ida" }, () => 0), /no AsyncLocalStorage/);
  assert.equal(sent.filter((each) => each.includes("/api/")).length, 1);
});
