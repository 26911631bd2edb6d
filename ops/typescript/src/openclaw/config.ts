// Finds the settings with which OpenClaw itself shows one person's words to another, and so her memories too.
import type { Config, Routing } from "./host.js";

/** The changes without which no conversation is private. */
export function changesForEveryone({ agents, hooks, plugins, tools }: Config): string[] {
  const notes = hooks?.internal;
  const writesNotes = notes?.enabled !== false && notes?.entries?.["session-memory"]?.enabled !== false;
  const readsSessions = !["tree", "self"].includes(tools?.sessions?.visibility ?? "all");
  return neededOf({
    "set plugins.slots.memory to none": plugins?.slots?.memory !== "none",
    "set hooks.internal.entries.session-memory.enabled to false": writesNotes,
    "set agents.defaults.startupContext.enabled to false": agents?.defaults?.startupContext?.enabled !== false,
    "set tools.sessions.visibility to tree": readsSessions,
  });
}

/** The changes without which other people write into the main session of an agent, which is the owner's. */
export function changesForMainSession({ session = {}, bindings = [] }: Config, agentId: string): string[] {
  const changes = changesOfRouting("session", { dmScope: "main", ...session });
  for (const [index, binding] of bindings.entries()) {
    const isOwn = plainId(binding.agentId ?? agentId) === plainId(agentId);
    if (isOwn) changes.push(...changesOfRouting(`bindings[${index}].session`, binding.session ?? {}));
  }
  return changes;
}

function changesOfRouting(place: string, { scope, dmScope, groupScope }: Routing): string[] {
  return neededOf({
    [`set ${place}.scope to per-sender`]: scope === "global",
    [`set ${place}.dmScope to per-channel-peer`]: dmScope === "main",
    [`set ${place}.groupScope to per-group`]: groupScope === "main",
  });
}

function neededOf(isNeeded: Record<string, boolean>): string[] {
  return Object.keys(isNeeded).filter((change) => isNeeded[change]);
}

/** OpenClaw ignores the case of an agent's id, and replaces most other characters than letters and digits. */
function plainId(agentId: string): string {
  return agentId.toLowerCase().replace(/[^a-z0-9]/g, "");
}
