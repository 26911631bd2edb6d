// One run that answers a person: its context, and the turns that it stores. It keeps no text, since it stays in RAM if
// OpenClaw reports no end.
import type { Mnemesh } from "../client.js";
import { CONSENT_WORDS, CONTEXT_TOKENS } from "../generated/hosts.js";
import { type EndEvent, type Message, type PromptEvent, type RunDetails, type Settings, textOf } from "./host.js";
import type { Sender } from "./senders.js";
import type { Team } from "./team.js";
import { asksToForget, ownWords, spokenAnswer } from "./texts.js";

/** The sessions among which a conversation is looked for, newest first. */
const RECENT_SESSIONS = 50;
/** The keys of messages from a channel, and from OpenClaw's own web page. */
const KEY_OF_PERSON = /^channel-user:|:user$/;
const NO_ANSWER = ["toolUse", "error", "aborted"];
const MAX_KEYS = 10_000;
/** The key of each recent conversation by its prefix, so that a conversation keeps its session in an outage. */
const currentKeys = new Map<string, string>();

type Turn = { role: "user" | "assistant"; name?: string | undefined; content: string };

export class Run {
  readonly id: string | undefined;
  readonly sender: Sender;
  /** Whether the message may be a mere yes to the model's question. */
  readonly mayBeConsent: boolean;
  /** The key of its session on the node, once it is chosen. */
  session: string | undefined;
  /** Whether the model has tried to forget. The request then names the fact. */
  hasForgotten = false;
  /** Whether its prompt has a context, which later prompts will lack. */
  hasContext = false;
  /** Whether OpenClaw notes that the person has forwarded the message. */
  isForwarded = false;
  /** The node refuses its turns and notes if the sender has been erased since, as while the model was answering. */
  readonly beganAt = new Date().toISOString();
  readonly #agentId: string;
  readonly #sessionPrefix: string;
  /** The last message before the run; the first run of a conversation has none. */
  readonly #previous: Pick<Message, "role" | "timestamp"> | undefined;

  constructor(sender: Sender, event: PromptEvent, details: RunDetails) {
    this.id = details.runId;
    this.sender = sender;
    const words = wordsOf(event);
    this.mayBeConsent = words.split(/\s+/).length <= CONSENT_WORDS && !asksToForget(words);
    this.#agentId = details.agentId ?? "main";
    const previous = event.messages.at(-1);
    this.#previous = previous && { role: previous.role, timestamp: previous.timestamp };
    // After a compaction the model no longer has the earlier turns, so a new session lets contexts bring them.
    const compaction = event.messages.find((each) => each.role === "compactionSummary");
    this.#sessionPrefix = `${details.sessionId}:${compaction?.timestamp ?? 0}:`;
  }

  async context(team: Team, settings: Settings, event: PromptEvent): Promise<string | undefined> {
    const text = await team.optional("a prompt got no context", this.#agentId, this.sender.userId, async (user, signal) => {
      const session = await this.#sessionKey(user, signal);
      const max_tokens = settings.max_tokens ?? CONTEXT_TOKENS;
      return (await user.context(wordsOf(event), { session, max_tokens, own_turns: false, signal })).text;
    });
    this.hasContext = Boolean(text);
    return text;
  }

  async store(team: Team, settings: Settings, { messages }: EndEvent): Promise<void> {
    const turns = this.#turnsOf(this.#ownMessages(messages));
    const isRequestToForget = turns.some(({ role, content }) => role === "user" && asksToForget(content));
    if (!turns.length || this.hasForgotten || isRequestToForget) return;
    const session = (this.session ??= this.#keyWithoutNode());
    const fields = { session, messages: turns, only_new: true, idempotency_key: this.id, visibility: settings.visibility };
    await team.store(this.#agentId, this.sender.userId, { ...fields, captured_at: this.beganAt });
  }

  /** `/new` keeps OpenClaw's id, so a key ends with the time of its start, and the newest such key is current. */
  async #sessionKey(user: Mnemesh, signal: AbortSignal): Promise<string> {
    if (this.#previous && !currentKeys.has(this.#sessionPrefix)) {
      const { sessions } = await user.listSessions({ limit: RECENT_SESSIONS, signal });
      const keys = sessions.map((each) => each.session).filter((key) => key.startsWith(this.#sessionPrefix));
      if (keys.length) currentKeys.set(this.#sessionPrefix, keys.sort().at(-1)!);
    }
    return (this.session ??= this.#keyWithoutNode());
  }

  /** The key that this process knows for the conversation, or else a new one. */
  #keyWithoutNode(): string {
    const prefix = this.#sessionPrefix;
    const key = (this.#previous && currentKeys.get(prefix)) || `${prefix}${Date.now()}`;
    currentKeys.delete(prefix); // so that the oldest entry comes first
    currentKeys.set(prefix, key);
    if (currentKeys.size > MAX_KEYS) currentKeys.delete(currentKeys.keys().next().value!);
    return key;
  }

  /** The messages of this run. If it has compacted the conversation, only its last exchange can be told. */
  #ownMessages(messages: Message[]): Message[] {
    const previous = this.#previous;
    if (!previous) return messages;
    const last = messages.map((each) => each.role === previous.role && each.timestamp === previous.timestamp).lastIndexOf(true);
    return messages.slice(last >= 0 ? last + 1 : messages.map((each) => each.role).lastIndexOf("user"));
  }

  /**
   * The person's messages, each with its answer. Further messages can arrive during a run: from the person, from a
   * subagent, or in a group from a member who is not named.
   */
  #turnsOf(messages: Message[]): Turn[] {
    const turns: Turn[] = [];
    const first = messages.find((each) => each.role === "user");
    let answersPerson = false;
    for (const message of messages) {
      if (message.role === "user") {
        const isOfPerson = message === first || (!this.sender.speaker && KEY_OF_PERSON.test(message.idempotencyKey ?? ""));
        const content = isOfPerson ? ownWords(textOf(message), message === first && this.isForwarded) : "";
        answersPerson = content !== "";
        if (answersPerson) turns.push({ role: "user", name: this.sender.speaker, content });
      } else if (message.role === "assistant" && answersPerson && !NO_ANSWER.includes(message.stopReason ?? "")) {
        turns.push({ role: "assistant", content: spokenAnswer(textOf(message)) });
      }
    }
    return turns;
  }
}

function wordsOf({ currentUserMessage, prompt }: PromptEvent): string {
  return ownWords(currentUserMessage ?? prompt);
}
