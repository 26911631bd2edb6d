// Carries out a model's calls of the tools, with a client that is bound to the sender.
import type { Mnemesh } from "../client.js";
import { InvalidArgument, Refused } from "../errors.js";
import { ANSWERS, CONTEXT_TOKENS, FORGET, QUESTION_CHARS, RECALL, REMOVAL } from "../generated/hosts.js";
import { SEARCHED_CHARS, STATEMENT_WORDS, TURNS_TO_REPLY } from "../generated/hosts.js";
import type { ForgottenIds, MemoryInfo } from "../generated/types.js";
import type { Settings } from "./host.js";
import type { Run } from "./run.js";
import type { Team } from "./team.js";

/** The calls in one run. Without a person's `run`, as in a scheduled job, they reach only the team's findings. */
export class ToolCalls {
  constructor(
    private readonly team: Team,
    private readonly settings: Settings,
    private readonly agentId: string,
    private readonly run: Run | undefined,
  ) {}

  /** What the model is told. OpenClaw has checked the arguments against the tool's schema. Throws `ClientError`. */
  answer(name: string, given: Record<string, unknown>): Promise<string> {
    if (name === RECALL) return this.#recall(given.query as string);
    if (name === FORGET) return this.#forget(given.ids as string[]);
    return this.#remember(given.content as string, given.replaces as string[] | undefined, given.share === true);
  }

  async #recall(query: string): Promise<string> {
    const max_tokens = this.settings.max_tokens ?? CONTEXT_TOKENS;
    const { text } = await this.team.required(this.agentId, this.run?.sender.userId, (client, signal) =>
      client.context(query, { max_tokens, with_ids: true, signal }),
    );
    return text || ANSWERS.nothing;
  }

  async #remember(content: string, replaces: string[] | undefined, share: boolean): Promise<string> {
    if (share && !this.settings.share) throw new InvalidArgument(ANSWERS.not_shared);
    const userId = share ? undefined : this.#personsRun().sender.userId;
    const visibility = share ? "global" : this.settings.visibility;
    const options = { replaces: replaces?.length ? replaces : undefined, visibility, scrub: true };
    const stored = await this.team.remember(this.agentId, userId, content, options);
    if (!stored) return ANSWERS.waiting;
    const answer = `${share ? ANSWERS.shared : ANSWERS.stored} ${stored.id}`;
    return stored.scrubbed ? `${ANSWERS.scrubbed}\n${answer}` : answer;
  }

  async #forget(ids: string[]): Promise<string> {
    const run = this.#personsRun();
    run.hasForgotten = true;
    return this.team.required(this.agentId, run.sender.userId, async (user, signal) => {
      const doomed = [];
      const refused = [];
      for (const id of ids) {
        const memory = await unlessMissing(user.api.get({ id }, { signal }));
        if (!memory || !this.#isOwn(memory)) {
          refused.push(id);
          continue;
        }
        const repeated = (await repetitions(user, memory, signal)).filter((each) => this.#isOwn(each));
        for (const each of [memory, ...repeated]) doomed.push(each.id, ...(await restOfExchange(user, each, signal)));
      }
      doomed.push(...(await requestThatAwaitsConsent(user, run, signal)));
      const done: Partial<ForgottenIds> = doomed.length ? await user.forget([...new Set(doomed)], { signal }) : {};
      const lines = [`${ANSWERS.forgotten} ${done.forgotten?.length ?? 0}`];
      if (done.held?.length) lines.push(`${ANSWERS.held} ${done.held.join(", ")}`);
      if (refused.length) lines.push(`${ANSWERS.not_theirs} ${refused.join(", ")}`);
      return lines.join("\n");
    });
  }

  #personsRun(): Run {
    if (!this.run) throw new InvalidArgument(ANSWERS.no_user);
    return this.run;
  }

  /** Whether this agent has stored it for this user. */
  #isOwn({ user_id, agent, node }: MemoryInfo): boolean {
    return user_id === this.run?.sender.userId && agent === this.team.nameOf(this.agentId) && !node;
  }
}

/** The reply to a message, which often repeats it, or the message before a reply. */
async function restOfExchange(user: Mnemesh, turn: MemoryInfo, signal: AbortSignal): Promise<string[]> {
  if (turn.type !== "turn" || turn.sequence === null || turn.position === null) return [];
  const isReply = turn.who === "assistant";
  const position = isReply ? turn.position - 1 : turn.position + 1;
  if (position < 0) return [];
  const { turns } = await user.getSession(turn.sequence, { position, limit: isReply ? 1 : TURNS_TO_REPLY, signal });
  const inRow = turns.filter((each, at) => each.position === position + at);
  return inRow.filter((each) => (each.who === "assistant") !== isReply).slice(0, 1).map(idOf);
}

/** The user's messages with the same text, as after a retry. A context shows only one. */
async function repetitions(user: Mnemesh, { who, content }: MemoryInfo, signal: AbortSignal) {
  if (who !== "user" || content.split(/\s+/).length < STATEMENT_WORDS) return [];
  const contains = [...content].slice(0, SEARCHED_CHARS).join("");
  const { memories } = await user.api.list({ contains, who: ["user"] }, { signal });
  return memories.filter((each) => each.content === content);
}

/** The last exchange, if it is "Shall I delete your address?" and the prompt says yes. */
async function requestThatAwaitsConsent(user: Mnemesh, { session, mayBeConsent }: Run, signal: AbortSignal) {
  if (!session || !mayBeConsent) return [];
  const end = (await unlessMissing(user.getSession(session, { limit: 1, signal })))?.next_position;
  if (!end) return [];
  const { turns } = await user.getSession(session, { position: Math.max(end - 2, 0), limit: 2, signal });
  const said = turns.map((each) => each.content).join("\n").toLowerCase();
  const isQuestion = /[?？]/.test(said.slice(-QUESTION_CHARS));
  return isQuestion && new RegExp(REMOVAL).test(said) ? turns.map(idOf) : [];
}

async function unlessMissing<T>(lookup: Promise<T>): Promise<T | undefined> {
  try {
    return await lookup;
  } catch (error) {
    if (error instanceof Refused && ["not_found", "invalid"].includes(error.code)) return undefined;
    throw error;
  }
}

function idOf(memory: MemoryInfo): string {
  return memory.id;
}
