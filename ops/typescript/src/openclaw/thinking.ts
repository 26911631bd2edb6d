// Claude refuses a thinking block once anything before it has changed, and OpenClaw sends a context only during its run.
// So the transcript gets the replies of such a run without their thinking. The run's own tool loop keeps it.
import { CLAUDE } from "../generated/hosts.js";
import type { Message } from "./host.js";

/** A copy of a reply for the transcript; undefined if it needs no change. */
export function withoutBoundThinking(message: Message): Message | undefined {
  const { role, model = "", content } = message;
  if (role !== "assistant" || !new RegExp(CLAUDE, "i").test(model) || !Array.isArray(content)) return undefined;
  const rest = content.filter((part) => part.type !== "thinking");
  return rest.length < content.length ? { ...message, content: rest } : undefined;
}
