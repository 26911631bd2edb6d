// One run that answers a person: its context, and the turns that it stores.
import type { Mnemesh } from "../client.js";
import { CONTEXT_TOKENS, REQUEST_TO_FORGET } from "../generated/hosts.js";
import { type EndEvent, type Message, type PromptEvent, type RunDetails, type Settings, textOf } from "./host.js";
import type { Sender } from "./senders.js";
import type { Team } from "./team.js";

/** The sessions among which a conversation is looked for, newest first. */
const RECENT_SESSIONS = 50;
/** What the model says instead of an answer, and what it writes into one for OpenClaw alone. */
const NOT_SAID = /^\s*NO_REPLY\s*$|\[\[\s*(?:reply_to|audio_as_voice)[^\]]*\]\]/gi;
/** What OpenClaw writes before a message with an attachment, or in place of its text. */
const MEDIA_NOTES = /^(?:\[media attached[^\n]*\]|\[User sent media without caption\]|<media:\w+>)\s*/gm;

export class Run {
  readonly id: string | undefined;
  readonly sender: Sender;
  readonly words: string;
  /** The key of its session on the node, once the node has answered. */
  session: string | undefined;
  /** Whether the model has tried to forget. The request then names the fact. */
  hasForgotten = false;
  readonly #agentId: string;
  readonly #sessionPrefix: string;
  readonly #isFirst: boolean;
  readonly #earlierKeys: Set<string | undefined>;

  constructor(sender: Sender, event: PromptEvent, details: RunDetails) {
    this.id = details.runId;
    this.sender = sender;
    this.words = ownWords(event.currentUserMessage ?? event.prompt);
    this.#agentId = details.agentId ?? "main";
    this.#isFirst = event.messages.length === 0;
    this.#earlierKeys = new Set(event.messages.map((each) => each.idempotencyKey));
    // After a compaction the model no longer has the earlier turns, so a new session lets contexts bring them.
    const compaction = event.messages.find((each) => each.role === "compactionSummary");
    this.#sessionPrefix = `${details.sessionId}:${compaction?.timestamp ?? 0}:`;
  }

  async context(team: Team, settings: Settings): Promise<string | undefined> {
    return team.optional("a prompt got no context", this.#agentId, this.sender.userId, async (user, signal) => {
      const session = await this.#sessionKey(user, signal);
      const max_tokens = settings.max_tokens ?? CONTEXT_TOKENS;
      return (await user.context(this.words, { session, max_tokens, own_turns: false, signal })).text;
    });
  }

  async store(team: Team, settings: Settings, { messages }: EndEvent): Promise<void> {
    const said = [this.words, ...this.#laterWords(messages)].filter(Boolean);
    if (!said.length || this.hasForgotten || said.some(asksToForget)) return;
    const turns = said.map((content) => ({ role: "user", name: this.sender.speaker, content }));
    const exchange = [...turns, { role: "assistant", content: answerOf(messages) }];
    await team.optional("an exchange was not stored", this.#agentId, this.sender.userId, async (user, signal) => {
      const session = await this.#sessionKey(user, signal);
      const options = { only_new: true, scrub: true, idempotency_key: this.id, visibility: settings.visibility };
      await user.appendTurns(session, exchange, { ...options, signal });
    });
  }

  /** `/new` keeps OpenClaw's id, so a key ends with the time of its start, and the newest such key is current. */
  async #sessionKey(user: Mnemesh, signal: AbortSignal): Promise<string> {
    if (this.session === undefined && !this.#isFirst) {
      const { sessions } = await user.listSessions({ limit: RECENT_SESSIONS, signal });
      const keys = sessions.map((each) => each.session).filter((key) => key.startsWith(this.#sessionPrefix));
      this.session = keys.sort().at(-1);
    }
    return (this.session ??= `${this.#sessionPrefix}${Date.now()}`);
  }

  /** What the person has written during the run. In a group, such a message does not say who wrote it. */
  #laterWords(messages: Message[]): string[] {
    if (this.sender.speaker) return [];
    const isNew = ({ idempotencyKey: key }: Message) => key?.startsWith("channel-user:") && !this.#earlierKeys.has(key);
    return messages.filter(isNew).slice(1).map(textOf).map(ownWords);
  }
}

export function asksToForget(text: string): boolean {
  return new RegExp(REQUEST_TO_FORGET).test(text.toLowerCase());
}

function ownWords(message: string): string {
  return message.replace(MEDIA_NOTES, "").trim();
}

/** The reply that ends a run; empty if the run has failed or ended with a tool call. */
function answerOf(messages: Message[]): string {
  const last = messages.filter((each) => each.role === "user" || each.role === "assistant").at(-1);
  const isAnswer = last?.role === "assistant" && !["toolUse", "error", "aborted"].includes(last.stopReason ?? "");
  return isAnswer ? textOf(last).replace(NOT_SAID, "").trim() : "";
}
