// The installed package against the real node of the workspace in MNEMESH_WORKSPACE.
import assert from "node:assert/strict";
import { test } from "node:test";

import { conversation, currentConversation, InvalidArgument, Mnemesh, withContext, withoutUser } from "mnemesh";

const memory = new Mnemesh();

export async function mistakesDoNotCompile() {
  // @ts-expect-error
  const found = await memory.recall("a", { limit: "many" });
  // @ts-expect-error
  found.results[0]?.no_such_field;
  // @ts-expect-error
  await memory.api.getAgent({});
  // @ts-expect-error
  await memory.remember("a", { visibility: "public" });
}

test("a user's client sees that user's memories and the general ones", async () => {
  const [cleo, dan] = [memory.forUser("cleo+1 & ü/?#"), memory.forUser("dan")];
  await memory.remember("The bicycle shop opens at nine", { general: true });
  const { id } = await cleo.remember("My bicycle is red", { created_at: new Date(1e12), pinned: true });
  const texts = async (client: Mnemesh) => (await client.recall("bicycle")).results.map((hit) => hit.content).sort();
  assert.deepEqual(await texts(cleo), ["My bicycle is red", "The bicycle shop opens at nine"]);
  assert.deepEqual(await texts(dan), ["The bicycle shop opens at nine"]);
  assert.deepEqual(await texts(memory.forUser("dan", { include_general: false })), []);
  assert.match(`${await cleo.profile({ as_of: new Date() })}`, /My bicycle is red/);
  assert.match((await cleo.api.get({ id })).created_at, /^2001-09-09T01:46:40/);
  await assert.rejects(dan.api.get({ id }), { name: "Refused", code: "not_found", retryable: false });
  await cleo.forget(id);
  assert.deepEqual(await texts(cleo), ["The bicycle shop opens at nine"]);
});

test("a user's client cannot act for anybody else", async () => {
  const dan = memory.forUser("dan");
  for (const id of [undefined, "", " ", 7]) assert.throws(() => memory.forUser(id as string), InvalidArgument);
  assert.throws(() => dan.forUser("cleo"), InvalidArgument);
  await assert.rejects(dan.recall("a", { user_id: "cleo" }), InvalidArgument);
  await assert.rejects(dan.recall("a", { all_users: true }), InvalidArgument);
  await assert.rejects(dan.eraseUser("cleo"), InvalidArgument);
  await assert.rejects(dan.api.importMemories({ lines: [] }), InvalidArgument);
  await dan.api.rememberBatch({ memories: [{ content: "Planted", user_id: "eve" }] });
  assert.deepEqual((await memory.forUser("eve", { include_general: false }).api.list()).memories, []);
});

test("a session takes a whole history with a large photo, once", async () => {
  const fay = memory.forUser("fay");
  const photo = { type: "image_url", image_url: { url: `data:image/png;base64,${"A".repeat(3e6)}` } };
  const history = [
    { role: "user", content: [{ type: "text", text: "What is this plant?" }, photo] },
    { role: "assistant", content: "A fern.", tool_calls: [] },
  ];
  await fay.startSession("a/b");
  await fay.appendTurns("a/b", history);
  await fay.appendTurns("a/b", [...history, { role: "user", content: "Thanks" }]);
  assert.notEqual((await fay.endSession("a/b")).ended_at, null);
  const { turns } = await fay.getSession("a/b");
  assert.deepEqual(turns.map((turn) => turn.content), ["What is this plant?", "A fern.", "Thanks"]);
  for (const position of [5, 7]) {
    assert.equal((await fay.appendTurns("a/b", history, { only_new: true })).next_position, position);
  }
  await fay.forgetSession("a/b");
  assert.deepEqual((await fay.listSessions()).sessions, []);
});

test("the lines of an export are memories, and carry the graph", async () => {
  for (const name of ["giver", "taker"]) await memory.api.putAgent({ name });
  const giver = new Mnemesh({ agent: "giver" });
  const taker = new Mnemesh({ agent: "taker" });
  await giver.remember("The harbour closes at six");
  await giver.api.changeOntology({ operation: "create_entity", payload: { name: "Lighthouse" } });
  const lines = await giver.api.exportMemories();
  assert.deepEqual(lines.map((line) => line.content), ["The harbour closes at six"]);
  await taker.api.importMemories({ lines: lines.map((line) => ({ ...line, to_agent: "taker", adopt: true })) });
  assert.deepEqual((await taker.api.listEntities()).items.map((each) => each.entity.name), ["Lighthouse"]);
});

test("lines, lists, objects and texts travel in the form of their route", async () => {
  await memory.api.putAgent({ name: "archive" });
  const archive = new Mnemesh({ agent: "archive" });
  const lines = [{ content: "One\ntwo", tags: ["a", "b"], metadata: { page: 1 } }, { content: "Three", tags: ["a,b"] }];
  await archive.api.importMemories({ lines });
  const { memories } = await archive.api.list({ tags: ["a", "b"], metadata: { page: 1 }, type: [], cursor: null });
  assert.deepEqual(memories.map((each) => each.content), ["One\ntwo"]);
  const withComma = await archive.api.list({ tags: ["a,b"] });
  assert.deepEqual(withComma.memories.map((each) => each.content), ["Three"]);
  assert.equal((await archive.api.exportMemories()).length, 2);
  assert.match(await memory.api.metrics(), /^# HELP/);
  const erasure = await archive.eraseUser("nobody", { all_agents: true });
  assert.equal(erasure.state, "closed");
  const evidence = await archive.api.erasureEvidence({ id: erasure.erasure_id! });
  assert.deepEqual([...evidence.slice(0, 4)], [0x50, 0x4b, 3, 4]); // the start of a ZIP file
});

test("a value that would be changed on its way is refused", async () => {
  await assert.rejects(memory.remember("a", { importance: NaN }), /importance: NaN/);
  await assert.rejects(memory.remember("a", { created_at: new Date("soon") }), /created_at: the date is invalid/);
  await assert.rejects(memory.profile({ user_id: "\ud800" }), /user_id: the text is not valid Unicode/);
  await assert.rejects(memory.api.getAgent({ name: ".." }), /name: expected/);
  await assert.rejects(memory.recall("a", { userId: "ann" } as object), /unknown field: userId/);
  await assert.rejects(new Mnemesh({ token: "wrong" }).recall("a"), { status: 401 });
  await assert.rejects(new Mnemesh({ workspace: "missing" }).recall("a"), /no workspace at .*mnemesh init/);
});

test("a team shares, retires and erases", async () => {
  await (await memory.project("Launch")).agent("ann");
  const launch = await memory.project("launch");
  const [ann, worker] = [await launch.agent("ann"), await launch.agent("worker", { description: "cells" })];
  await worker.remember("Lumo has closed its plant");
  await worker.forUser("uma").remember("Uma distrusts Lumo");
  assert.equal((await worker.retire()).forgotten, 1);
  await assert.rejects(worker.remember("Too late"), { message: "the agent worker has retired" });
  const texts = async () => (await ann.recall("Lumo plant")).results.map((hit) => hit.content);
  assert.deepEqual(await texts(), ["Lumo has closed its plant"]);
  assert.equal((await memory.eraseAgent("worker")).state, "closed");
  assert.deepEqual(await texts(), []);
  await assert.rejects((await memory.project("other")).agent("ann"), { code: "conflict" });
  await assert.rejects(launch.invite(), { code: "not_listening" });
  await assert.rejects(memory.join("no ticket"), { name: "Refused", message: /ticket/ });
});

test("inside a conversation every client acts for its user, until the project erases her", async () => {
  const hotel = await memory.project("hotel");
  const [lobby, kitchen] = [await hotel.agent("lobby"), await hotel.agent("kitchen")];
  const serve = (user_id: string) =>
    conversation({ key: `ticket of ${user_id}`, user_id }, async () => {
      await new Promise((resolve) => setTimeout(resolve, 10));
      await Promise.all([kitchen.remember(`Note of ${user_id}`), kitchen.api.importMemories({ lines: [{ content: "Line" }] })]);
      await lobby.appendTurns(currentConversation().key!, [{ role: "user", content: `I am ${user_id}` }]);
      await withoutUser(() => lobby.remember("The hotel opens at nine"));
      return (await memory.api.getAgent({ name: "lobby" })).name; // which concerns no user
    });
  assert.deepEqual(await Promise.all([serve("gus"), serve("hal")]), ["lobby", "lobby"]);
  const texts = async (client: Mnemesh) => (await client.api.list()).memories.map((each) => each.content).sort();
  assert.deepEqual(await texts(kitchen), ["The hotel opens at nine"]);
  assert.deepEqual(await texts(kitchen.forUser("gus", { include_general: false })), ["Line", "Note of gus"]);
  assert.equal((await lobby.getSession("ticket of hal", { user_id: "hal" })).turns[0]?.content, "I am hal");

  const narrow = await lobby.eraseUser("gus");
  assert.deepEqual([narrow.complete, narrow.leftovers?.map((each) => each.agent)], [false, ["kitchen"]]);
  assert.equal((await hotel.eraseUser("gus")).complete, true);
  assert.deepEqual(await texts(kitchen.forUser("gus", { include_general: false })), []);
});

test("inside a conversation a call for another user is refused", async () => {
  const hal = memory.forUser("hal");
  await conversation({ key: "outer", user_id: "gus" }, async () => {
    await assert.rejects(memory.remember("a", { user_id: "hal" }), /inside a conversation of one user/);
    await assert.rejects(memory.recall("a", { all_users: true }), InvalidArgument);
    await assert.rejects(hal.recall("a"), InvalidArgument);
    await assert.rejects(memory.api.importMemories({ lines: [{ content: "a", user_id: "hal" }] }), InvalidArgument);
    assert.deepEqual(await conversation({ user_id: "hal" }, currentConversation), { key: undefined, user_id: "hal" });
    assert.deepEqual(await conversation({ key: "inner" }, currentConversation), { key: "inner", user_id: "gus" });
  });
  assert.deepEqual(currentConversation(), { key: undefined, user_id: undefined });
  for (const given of [{ user_id: "" }, { user_id: 7 }, { key: 7 }, { userId: "gus" }, "key"]) {
    await assert.rejects(conversation(given as object, () => 0), InvalidArgument);
  }
});

test("a date is a local day, whatever the season", async (context) => {
  const zone = process.env.TZ;
  context.after(() => (zone === undefined ? delete process.env.TZ : (process.env.TZ = zone)));
  process.env.TZ = "America/Los_Angeles";
  const eli = memory.forUser("eli", { include_general: false });
  const times = ["2025-03-08T23:30", "2025-03-09T00:30", "2025-03-09T23:30", "2025-03-10T00:30"];
  for (const time of times) await eli.remember(time, { created_at: new Date(time) });
  const day = { since: "2025-03-09", until: "2025-03-10" };
  const listed = async (fields = {}) => (await eli.api.list(fields)).memories.map((each) => each.content).sort();
  assert.deepEqual(await listed(day), times.slice(1, 3));
  await eli.api.forget({ filters: day });
  assert.deepEqual(await listed(), [times[0], times[3]]);
});

test("an item is put only if it has the version that was read", async () => {
  const { api } = memory.forUser("eli");
  const key = { namespace: ["plans"], key: "launch" };
  const put = (if_version: string) => api.putItems({ items: [{ ...key, value: { if_version } }], if_version });
  await put("absent");
  const { version } = (await api.getItems({ keys: [key] })).items[0]!;
  await put(version);
  await assert.rejects(put(version), { name: "Refused", code: "version_conflict" });
});

test("a context goes into the user's message, and Claude's earlier thinking is left out", () => {
  const text = (words: string) => ({ type: "text", text: words });
  const thought = { type: "reasoning", text: "Hmm", providerOptions: { anthropic: { signature: "bound" } } };
  const ofOpenAI = { type: "reasoning", text: "", providerOptions: { openai: { itemId: "rs_1" } } };
  const cached = { ...text("Why?"), cache_control: { type: "ephemeral" } };
  const step = { role: "assistant", content: [thought, text("Let me look")] };
  const chat = [
    { role: "user", content: "Hi" },
    { role: "assistant", content: [{ type: "thinking" }, thought, ofOpenAI, text("Hello")] },
    { role: "user", content: [cached] },
    step,
  ];
  const earlier = [chat[0], { role: "assistant", content: [ofOpenAI, text("Hello")] }];
  const prompt = { role: "user", content: [cached, text("Known")] };
  assert.deepEqual(withContext(chat, "Known"), [...earlier, prompt, step]);
  assert.deepEqual(withContext(chat, "Known", 4).at(-1)?.content, [text("Let me look")]);
  assert.deepEqual(withContext(chat.slice(0, 1), "Known"), [{ role: "user", content: "Known\n\nHi" }]);
  assert.throws(() => withContext([step], "Known"), InvalidArgument);
});
