// Puts a context into a conversation, so that the model's provider accepts and caches it.
//
// The context goes into the user's last message, which leaves all earlier messages as a prompt cache has them. The next
// request lacks that context, and Claude refuses a thinking block once anything before it has changed. So earlier
// thinking is left out, which Claude allows.
import { InvalidArgument } from "./errors.js";

type Fields = Record<string, any>;

/** Where LiteLLM and OpenRouter keep Claude's thinking in a message of Chat Completions. */
const THINKING_FIELDS = ["thinking_blocks", "reasoning_details"];

/**
 * The messages to send to a model: the user's last one has the context, and those before `keepFrom` have no signed
 * thinking. By default, these are the messages before hers, so every step of a tool loop needs the same context.
 * Keep the given messages as your history; they stay unchanged.
 */
export function withContext<M extends object>(messages: readonly M[], context: string, keepFrom?: number): M[] {
  const promptAt = messages.map(isPrompt).lastIndexOf(true);
  if (promptAt < 0) throw new InvalidArgument("messages: none has the role user");
  return messages.flatMap((message, at) => {
    if (at === promptAt) return [withText(message, context) as M];
    return at < (keepFrom ?? promptAt) ? (withoutThinking(message) as M[]) : [message];
  });
}

function isPrompt(message: Fields): boolean {
  const isResult = (part: Fields) => part.type === "tool_result" || part.toolResult || part.functionResponse;
  return message.role === "user" && !partsOf(message).some(isResult);
}

/** The text comes first, unless the message marks the end of what a cache should keep. */
function withText(prompt: Fields, text: string): Fields {
  if (!text) return prompt;
  if (typeof prompt.content === "string") return { ...prompt, content: `${text}\n\n${prompt.content}` };
  const own = partsOf(prompt);
  const isOfResponses = own.some((part) => /^input_(text|image|file)$/.test(part.type));
  const added = own.some((part) => part.type) ? { type: isOfResponses ? "input_text" : "text", text } : { text };
  const isCached = own.some((part) => part.cache_control || part.cachePoint || part.providerOptions?.anthropic?.cacheControl);
  return { ...prompt, [prompt.parts ? "parts" : "content"]: isCached ? [...own, added] : [added, ...own] };
}

/** The message without such blocks, or none if it had nothing else. */
function withoutThinking(message: Fields): Fields[] {
  const parts = partsOf(message);
  if (!parts.some(isThinking) && !THINKING_FIELDS.some((name) => message[name])) return [message];
  const kept = Object.fromEntries(Object.entries(message).filter(([name]) => !THINKING_FIELDS.includes(name)));
  if (parts.length) kept.content = parts.filter((part) => !isThinking(part));
  return kept.content?.length || kept.tool_calls?.length ? [kept] : [];
}

function isThinking(part: Fields): boolean {
  const { anthropic, bedrock, amazonBedrock } = part.providerOptions ?? {}; // of Vercel's AI SDK
  if (part.type === "reasoning") return Boolean(anthropic ?? bedrock ?? amazonBedrock);
  return part.type === "thinking" || part.type === "redacted_thinking" || Boolean(part.reasoningContent);
}

function partsOf(message: Fields): Fields[] {
  const body = message.parts ?? message.content;
  return Array.isArray(body) ? body : [];
}
