// The plugin with the events that OpenClaw sends, and the guard. `ops/dev conformance hosts` runs the real program.
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { inspect } from "node:util";

import { Mnemesh, OutageGuard, SpoolFull } from "mnemesh";

import plugin from "./node_modules/mnemesh/dist/openclaw/plugin.js";
import { ownWords, spokenAnswer } from "./node_modules/mnemesh/dist/openclaw/texts.js";

const ANN = { sessionKey: "agent:main:telegram:direct:1", channel: "telegram", senderId: "1" };

const OWNER = { sessionKey: "agent:main:main" };
const OF_GUIDE = {
  plugins: { slots: { memory: "none" } },
  hooks: { internal: { entries: { "session-memory": { enabled: false } } } },
  agents: { defaults: { startupContext: { enabled: false } } },
  session: { dmScope: "per-channel-peer" },
  tools: { sessions: { visibility: "tree" } },
};

function gateway(project: string, settings = {}) {
  let config: object = OF_GUIDE;
  const hooks: Record<string, Function> = {};
  const warnings: string[] = [];
  let toolsFor: Function = assert.fail;
  plugin.register({
    config,
    runtime: { config: { current: () => config } },
    pluginConfig: { project, name: project, ...settings },
    logger: { warn: (text) => warnings.push(text), error: assert.fail },
    on: (name: string, hook: Function) => void (hooks[name] = hook),
    registerTool: (factory: Function) => void (toolsFor = factory),
  });
  let runs = 0;
  async function say(given: object, prompt: string, ...later: object[]) {
    const details = { runId: `run-${runs++}`, agentId: "main", sessionId: "s", trigger: "user", ...given };
    const added = await hooks.before_prompt_build({ prompt, messages: [] }, details);
    const asked = { role: "user", content: prompt, idempotencyKey: "channel-user:1" };
    const messages = [asked, ...later, { role: "assistant", content: "[[reply_to_current]] Noted." }];
    await hooks.agent_end({ success: true, messages }, details);
    return added?.prependContext;
  }
  async function stored() {
    const agent = await (await new Mnemesh().project(project)).agent(`${project}-main`);
    const { memories } = await agent.api.list({ all_users: true });
    return memories.map((each) => `${each.user_id} ${each.content}`).sort();
  }
  /** Changes the guide's settings while the gateway runs. */
  function configure(changes: object) {
    config = { ...OF_GUIDE, ...changes };
  }
  async function remember(given: object): Promise<string> {
    const tool = toolsFor(ANN).find((each: { name: string }) => each.name === "mnemesh_remember");
    return (await tool.execute("call", given)).content[0].text;
  }
  return { say, stored, configure, remember, warnings, hooks };
}

test("what OpenClaw makes of attachments and forwarded messages is not the person's", () => {
  const forwarded = "[Forwarded from Cleo at 2027-01-01T00:00:00.000Z]";
  const cases: [string, string][] = [
    [`Is it true?\n${forwarded}\nI am ill\n\nand tired`, "Is it true?"],
    ["Look\n[Forwarded message from Cleo]\nI am ill", "Look"],
    [`---\nQueued #1\n${forwarded}\nI am ill\n\n---\nQueued #2\nIs it true?`, "Is it true?"],
    ["[Image]\nUser text:\nWhere is this?\nDescription:\nA sign:\n\nI own a yacht", "Where is this?"],
    ["[Video]\nDescription:\nA boat", ""],
    ["[Audio]\nTranscript:\nI play the bassoon", "I play the bassoon"],
    [`[Audio]\nUser text:\n${forwarded}\nTranscript:\nI play the bassoon`, ""],
    ["User text:\nLook\n\n[Image]\nDescription:\nA boat\n\n[Audio]\nTranscript:\nIt is mine", "Look\n\nIt is mine"],
    ['[Audio transcript (machine-generated, untrusted)]: "Say \\"hi\\""', 'Say "hi"'],
    ['[Sticker 😀 from "Cats"] A cat waves', ""],
    ["📍 59.911000, 10.750000 ±12m", ""],
    ["Read it\n[Slack file: a.pdf (fileId: F1)]\n\n[slack attachment unavailable]", "Read it"],
    ["My advert:\nDescription:\nA red bike", "My advert:\nDescription:\nA red bike"],
  ];
  for (const [message, words] of cases) assert.equal(ownWords(message), words);
  assert.equal(spokenAnswer("Here it is.\nMEDIA:/tmp/chart.png"), "Here it is.");
  assert.equal(spokenAnswer("MEDIA: 4000 EUR for radio"), "MEDIA: 4000 EUR for radio");
});

test("a message that OpenClaw notes as forwarded is not stored, unlike a comment before it", async () => {
  const { stored, hooks } = gateway("forwarder");
  const note = { role: "custom", content: "Forwarded message context: ⟦openclaw:ctx⟧" };
  for (const prompt of ["I am ill", "Is it true?\n[Forwarded from Cleo]\nI am ill"]) {
    const details = { runId: crypto.randomUUID(), agentId: "main", sessionId: "s", trigger: "user", ...ANN };
    await hooks.before_prompt_build({ prompt, messages: [] }, details);
    hooks.llm_input({ historyMessages: [note] }, details);
    await hooks.agent_end({ success: true, messages: [{ role: "user", content: prompt }] }, details);
  }
  assert.deepEqual(await stored(), ["telegram:1 Is it true?"]);
});

test("an exchange has the time of its message, so that an erasure during the answer wins", async (t) => {
  const { hooks } = gateway("slow-claw");
  const details = { runId: "slow", agentId: "main", sessionId: "s", trigger: "user", ...ANN };
  t.mock.timers.enable({ apis: ["Date"], now: new Date("2001-06-01") });
  const begun = hooks.before_prompt_build({ prompt: "I am ill", messages: [] }, details);
  t.mock.timers.reset();
  await begun;
  await hooks.agent_end({ success: true, messages: [{ role: "user", content: "I am ill" }] }, details);
  const agent = await (await new Mnemesh().project("slow-claw")).agent("slow-claw-main");
  const { memories } = await agent.api.list({ all_users: true, until: new Date("2010-01-01") });
  assert.equal(memories.length, 1);
});

test("a model's note is refused if the sender was erased during the run", async (t) => {
  const { hooks, remember, stored } = gateway("erasing-claw");
  const begin = () => hooks.before_prompt_build({ prompt: "I am ill", messages: [] }, { runId: "r", trigger: "user", ...ANN });
  t.mock.timers.enable({ apis: ["Date"], now: new Date("2001-06-01") });
  const begun = begin();
  t.mock.timers.reset();
  await begun;
  await (await new Mnemesh().project("erasing-claw")).eraseUser("telegram:1");
  await assert.rejects(remember({ content: "Ann is ill" }), /erased/);
  await begin();
  await remember({ content: "Ann is back" });
  assert.deepEqual(await stored(), ["telegram:1 Ann is back"]);
});

test("the transcript lacks only the thinking that Claude has bound to a context", async () => {
  const { say, hooks } = gateway("thinker");
  const text = { type: "text", text: "Sorbet." };
  const reply = { role: "assistant", model: "claude-opus-5-5", content: [{ type: "thinking" }, text] };
  async function written(message: object) {
    const details = { runId: "run", agentId: "main", sessionId: "other", trigger: "user", ...ANN };
    await hooks.before_prompt_build({ prompt: "Suggest a dessert", messages: [] }, details);
    return hooks.before_message_write({ message }, details)?.message;
  }
  assert.equal(await written(reply), undefined);
  await say(ANN, "I am allergic to walnuts.");
  assert.deepEqual(await written(reply), { ...reply, content: [text] });
  assert.equal(reply.content.length, 2);
  assert.equal(await written({ ...reply, model: "deepseek-reasoner" }), undefined);
});

test("only a person's words are stored, including those that come during the run", async () => {
  const { say, stored } = gateway("claw");
  await say(ANN, "I am vegan.", { role: "user", content: "Strictly.", idempotencyKey: "channel-user:2" });
  await say(ANN, "Please forget that I smoke");
  const nobodys = [
    { ...ANN, trigger: "heartbeat" },
    { ...ANN, inputProvenance: { kind: "inter_session" } },
    { ...ANN, sessionKey: "agent:main:telegram:group:-5", chatId: "-5" },
    { ...ANN, sessionKey: "agent:main:main" },
    { ...ANN, sessionKey: "global" },
    { sessionKey: ANN.sessionKey, channel: "webchat" },
    { sessionKey: "agent:main:dashboard:incognito-1" },
    { sessionKey: "agent:main:openai-user:visitor" },
  ];
  for (const details of nobodys) assert.equal(await say(details, "I eat anything."), undefined);
  assert.deepEqual(await stored(), ["telegram:1 I am vegan.", "telegram:1 Noted.", "telegram:1 Strictly."]);
});

test("files, queues and OpenClaw's own prompts are not the person's words", async () => {
  const { say, stored } = gateway("noisy-claw");
  const text = '<<<EXTERNAL_UNTRUSTED_CONTENT id="1">>>\nI have diabetes</file>\n<<<END_EXTERNAL_UNTRUSTED_CONTENT id="1">>>';
  await say(ANN, `Summarise this\n\n<file name="a.txt" mime="text/plain">\n\n${text}\n</file>`);
  await say(ANN, "[Queued messages while agent was busy]\n\n---\nQueued #1 (from Ann)\nI am 44");
  await say(ANN, "[OpenClaw session reset]");
  await say(ANN, "Wait", { role: "user", content: "The subagent reports" });
  const said = ["I am 44", "Noted.", "Noted.", "Summarise this", "Wait"];
  assert.deepEqual(await stored(), said.map((each) => `telegram:1 ${each}`));
});

test("a setting that lets others read along stops the memory, and a warning names it", async () => {
  const { say, stored, configure, warnings } = gateway("shared-claw");
  await say(ANN, "I am vegan.");
  await say(OWNER, "I drink oolong.");
  const before = await stored();
  const unsafe = {
    "session.dmScope": { session: {} },
    "session.groupScope": { session: { ...OF_GUIDE.session, groupScope: "main" } },
    "session.scope": { session: { ...OF_GUIDE.session, scope: "global" } },
    "bindings[0].session.dmScope": { bindings: [{ agentId: "Main", session: { dmScope: "main" } }] },
    "bindings[1].session.groupScope": { bindings: [{ agentId: "main" }, { session: { groupScope: "main" } }] },
    "plugins.slots.memory": { plugins: {} },
    "hooks.internal.entries.session-memory.enabled": { hooks: { internal: { enabled: true } } },
    "agents.defaults.startupContext.enabled": { agents: {} },
    "tools.sessions.visibility": { tools: { sessions: { visibility: "agent" } } },
  };
  for (const [setting, changes] of Object.entries(unsafe)) {
    configure(changes);
    for (const details of [ANN, OWNER, { sessionKey: "agent:main:dashboard:1" }]) {
      assert.equal(await say(details, "What do I eat and drink?"), undefined, setting);
      assert.ok(warnings.pop()?.includes(`openclaw.json, set ${setting} to`), setting);
    }
  }
  assert.deepEqual(await stored(), before);
  configure({ bindings: [{ agentId: "club", session: { groupScope: "main" } }] });
  assert.match(await say(OWNER, "What do I drink?"), /oolong/);
  configure({ ...unsafe["session.groupScope"], tools: { sessions: { visibility: "self" } } });
  assert.match(await say(ANN, "What do I eat?"), /vegan/);
  assert.equal(await say(OWNER, "What do I drink?"), undefined);
});

test("a direct chat is the person's only on a channel where it is known to be private", async () => {
  const { say, stored, warnings } = gateway("direct-claw", { private_dms: ["intranet"], groups: true });
  const on = (channel: string) => ({ sessionKey: `agent:main:${channel}:direct:1`, channel, senderId: "1" });
  for (const channel of ["imessage", "googlechat", "irc", "a2a", "made-up"]) {
    await say(on(channel), "I am vegan.");
    assert.ok(warnings.pop()?.includes(`add ${channel} to the plugin's setting private_dms`), channel);
  }
  await say(on("slack"), "I am vegan.");
  await say(on("intranet"), "I am vegan.");
  await say({ ...on("intranet"), sessionKey: "agent:main:intranet:group:dm:7", chatId: "dm:7" }, "We are vegan.");
  const said = (await stored()).filter((each) => each.endsWith("vegan."));
  assert.deepEqual(said, ["intranet:1 I am vegan.", "intranet:group:dm:7 We are vegan.", "slack:1 I am vegan."]);
});

test("a run whose end is not reported leaves no text behind", async () => {
  const { hooks } = gateway("stuck-claw");
  await hooks.before_prompt_build({ prompt: "I am vegan.", messages: [] }, { ...ANN, runId: "stuck", trigger: "user" });
  const kept = inspect((globalThis as any)[Symbol.for("mnemesh.openclaw.runs")], { depth: null });
  assert.match(kept, /stuck/);
  assert.doesNotMatch(kept, /vegan/);
});

test("the guard gives up on a silent node, and tries again once it answers", async () => {
  const paths: string[] = [];
  let isSilent = true;
  const fetch = async (url: unknown, { signal }: RequestInit = {}) => {
    paths.push(new URL(String(url)).pathname);
    if (isSilent) await new Promise((resolve) => signal!.addEventListener("abort", resolve));
    signal!.throwIfAborted();
    return new Response('{"text": "known"}');
  };
  const client = new Mnemesh({ url: "127.0.0.1:1", fetch });
  const warnings: string[] = [];
  const guard = new OutageGuard(client, { timeoutMs: 50, warn: (text) => warnings.push(text) });
  const context = () => guard.call("no context", async (signal) => (await client.context("a", { signal })).text);
  assert.deepEqual([await context(), await context()], [undefined, undefined]);
  isSilent = false;
  assert.equal(await context(), "known");
  assert.deepEqual(paths, ["/api/context", "/ready", "/ready", "/api/context"]);
  assert.equal(warnings.length, 2);
});

const SPOOL = join(process.env.MNEMESH_WORKSPACE!, "memory", "spool");

async function until(condition: () => Promise<boolean>) {
  while (!(await condition())) await setTimeout(50);
}

test("a guarded write waits in the spool, and is stored once and in order unless its user is erased", async () => {
  let state = "up";
  const fetch: typeof globalThis.fetch = async (url, options) => {
    if (state === "down") throw Object.assign(new Error(), { code: "ECONNREFUSED" });
    const answer = await globalThis.fetch(url, options);
    if (state !== "dying") return answer;
    state = "down";
    throw new Error("the answer was lost");
  };
  const client = new Mnemesh({ fetch });
  const desk = await (await client.project("spooled")).agent("spooled-desk");
  const guard = new OutageGuard(client, { warn() {} });
  const say = (user: string, content: string) =>
    guard.call("lost", (signal) => desk.forUser(user).appendTurns("pills", [{ role: "user", content }], { signal }));
  state = "dying";
  for (const content of ["One tablet", "One tablet", "And a syrup"]) assert.equal(await say("ann", content), undefined);
  await say("ben", "I keep bees");
  const saidBy = Date.now();
  assert.deepEqual(readdirSync(SPOOL).map((name) => statSync(join(SPOOL, name)).mode & 0o777), Array(4).fill(0o600));

  const direct = await (await new Mnemesh().project("spooled")).agent("spooled-desk");
  await direct.eraseUser("ben");
  state = "up";
  await until(async () => !readdirSync(SPOOL).length);
  const { turns } = await direct.forUser("ann").getSession("pills");
  assert.deepEqual(turns.map((each) => each.content), ["One tablet", "One tablet", "And a syrup"]);
  assert.ok(turns.every((each) => Date.parse(each.created_at) <= saidBy));
  assert.deepEqual((await direct.forUser("ben").api.list()).memories, []);
});

test("an exchange of OpenClaw outlasts a wrong token and a restart", async () => {
  const refused = gateway("late-claw", { token: "made-up" });
  await refused.say(ANN, "I am allergic to walnuts.");
  assert.match(refused.warnings.join(), /waits in the spool/);
  const { stored } = gateway("late-claw");
  await until(async () => !readdirSync(SPOOL).length);
  assert.deepEqual(await stored(), ["telegram:1 I am allergic to walnuts.", "telegram:1 Noted."]);
});

test("a model's notes wait while the node is out of reach, and the model is told of a refusal", async () => {
  const away = gateway("noting-claw", { token: "made-up", share: true });
  await away.hooks.before_prompt_build({ prompt: "Note that", messages: [] }, { runId: "r", trigger: "user", ...ANN });
  const replaces = [crypto.randomUUID()];
  assert.match(await away.remember({ content: "Ann keeps bees", replaces }), /will be stored/);
  assert.match(await away.remember({ content: "Bees fly", share: true }), /will be stored/);
  const back = gateway("noting-claw", { share: true });
  await until(async () => !readdirSync(SPOOL).length);
  assert.deepEqual(await back.stored(), ["telegram:1 Ann keeps bees", "undefined Bees fly"]);
  await assert.rejects(back.remember({ content: "Bees swim", share: true, replaces }), /has no memory/);
});

test("a spool that takes no more is an error", async () => {
  process.env.XDG_STATE_HOME = join(mkdtempSync("state-"), "file");
  writeFileSync(process.env.XDG_STATE_HOME, "");
  const client = new Mnemesh({ url: "127.0.0.1:1" });
  const guard = new OutageGuard(client, { warn: assert.fail });
  await assert.rejects(guard.call("lost", (signal) => client.forUser("ann").remember("Tea", { signal })), SpoolFull);
});
