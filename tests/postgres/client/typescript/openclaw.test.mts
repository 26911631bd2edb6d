// The plugin with the events that OpenClaw sends, and the guard. `ops/dev conformance hosts` runs the real program.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Mnemesh, OutageGuard } from "mnemesh";

import plugin from "./node_modules/mnemesh/dist/openclaw/plugin.js";

const ANN = { sessionKey: "agent:main:telegram:direct:1", channel: "telegram", senderId: "1" };

function gateway(project: string, dmScope = "per-channel-peer") {
  const hooks: Record<string, Function> = {};
  const warnings: string[] = [];
  plugin.register({
    config: { session: { dmScope } },
    pluginConfig: { project, name: project },
    logger: { warn: (text) => warnings.push(text) },
    on: (name: string, hook: Function) => void (hooks[name] = hook),
    registerTool() {},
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
  return { say, stored, warnings };
}

test("only a person's words are stored, including those that come during the run", async () => {
  const { say, stored } = gateway("claw");
  await say(ANN, "I am vegan.", { role: "user", content: "Strictly.", idempotencyKey: "channel-user:2" });
  await say(ANN, "Please forget that I smoke");
  const nobodys = [
    { ...ANN, trigger: "heartbeat" },
    { ...ANN, inputProvenance: { kind: "inter_session" } },
    { ...ANN, sessionKey: "agent:main:telegram:group:-5", chatId: "-5" },
    { ...ANN, sessionKey: "agent:main:main" },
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

test("a session that everyone shares gets no memory, and a warning names the setting", async () => {
  const { say, stored, warnings } = gateway("shared-claw", "main");
  await say({ ...ANN, sessionKey: "agent:main:main" }, "I am vegan.");
  await say({ sessionKey: "agent:main:main" }, "I own this bot.");
  assert.deepEqual(await stored(), []);
  assert.match(warnings[0]!, /session\.dmScope/);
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
