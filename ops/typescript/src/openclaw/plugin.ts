// The plugin for OpenClaw: a context before each of a person's messages, the exchange stored after it, and three tools.
import { GUIDANCE, TOOLS, TOOLS_WITH_SHARING } from "../generated/hosts.js";
import type { PluginApi, Tool } from "./host.js";
import { Run } from "./run.js";
import { changesForPrivacy, isLeftOut, senderOf } from "./senders.js";
import { Team } from "./team.js";
import { notesForwarding } from "./texts.js";
import { withoutBoundThinking } from "./thinking.js";
import { ToolCalls } from "./tool-calls.js";

const NOT_PRIVATE = "mnemesh: a message got no memory, because other people could read it. In openclaw.json,";

/**
 * The person's run that is under way in each session. OpenClaw may load this module once for the hooks and once more
 * for the tools, so all copies share the map.
 */
const runs: Map<string, Run> = ((globalThis as any)[Symbol.for("mnemesh.openclaw.runs")] ??= new Map());

function register(api: PluginApi): void {
  const settings = api.pluginConfig ?? {};
  const team = new Team(settings, api.logger);
  const schemas = settings.share ? TOOLS_WITH_SHARING : TOOLS;

  api.on("before_prompt_build", async (event, details) => {
    const { sessionKey = "" } = details;
    runs.delete(sessionKey);
    if (isLeftOut(sessionKey, settings)) return undefined;
    const config = api.runtime?.config.current() ?? api.config; // OpenClaw applies a new routing without a restart
    const changes = changesForPrivacy(details, settings, config);
    if (changes.length) api.logger.warn(`${NOT_PRIVATE} ${changes.join(", and ")}.`);
    const sender = senderOf(details, settings);
    if (!sender || changes.length) {
      return { appendSystemContext: GUIDANCE }; // a system prompt that changes would empty the prompt cache
    }
    const run = new Run(sender, event, details);
    runs.set(sessionKey, run);
    return { appendSystemContext: GUIDANCE, prependContext: await run.context(team, settings, event) };
  });

  api.on("llm_input", ({ historyMessages }, { sessionKey = "", runId }) => {
    const run = runs.get(sessionKey);
    if (run && run.id === runId) run.isForwarded = notesForwarding(historyMessages.at(-1));
  });

  api.on("before_message_write", (event, { sessionKey = "" }) => {
    const message = runs.get(sessionKey)?.hasContext ? withoutBoundThinking(event.message) : undefined;
    return message && { message };
  });

  api.on("agent_end", async (event, { sessionKey = "", runId }) => {
    const run = runs.get(sessionKey);
    if (!run || run.id !== runId) return;
    runs.delete(sessionKey);
    // After a failure OpenClaw may repeat the run with another model, or the person may repeat the message.
    const hasFailed = !event.success || event.messages.at(-1)?.stopReason === "error";
    if (!hasFailed) await run.store(team, settings, event);
  });

  api.registerTool(
    ({ sessionKey = "", agentId = "main" }) => {
      if (isLeftOut(sessionKey, settings)) return null;
      return schemas.map((schema): Tool => ({
        ...schema,
        label: schema.name,
        async execute(_callId, given) {
          const text = await new ToolCalls(team, settings, agentId, runs.get(sessionKey)).answer(schema.name, given);
          return { content: [{ type: "text", text }], details: {} };
        },
      }));
    },
    { names: schemas.map((each) => each.name) },
  );
}

export default { id: "mnemesh", name: "mnemesh", register };
