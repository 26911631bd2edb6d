// Carries out a model's calls of the tools, with a client that is bound to the sender.
import { InvalidArgument } from "../errors.js";
import { ANSWERS, CONTEXT_TOKENS, FORGET, RECALL } from "../generated/hosts.js";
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
    const unless_erased_since = this.run?.beganAt;
    const options = { replaces: replaces?.length ? replaces : undefined, visibility, scrub: true, unless_erased_since };
    const stored = await this.team.remember(this.agentId, userId, content, options);
    if (!stored) return ANSWERS.waiting;
    const answer = `${share ? ANSWERS.shared : ANSWERS.stored} ${stored.id}`;
    return stored.scrubbed ? `${ANSWERS.scrubbed}\n${answer}` : answer;
  }

  async #forget(ids: string[]): Promise<string> {
    const run = this.#personsRun();
    run.hasForgotten = true;
    const consent_in = run.mayBeConsent ? run.session : undefined;
    const done = await this.team.required(this.agentId, run.sender.userId, (user, signal) =>
      user.api.forgetExchanges({ ids, consent_in }, { signal }),
    );
    const lines = [`${ANSWERS.forgotten} ${done.forgotten.length}`];
    if (done.held.length) lines.push(`${ANSWERS.held} ${done.held.join(", ")}`);
    if (done.unknown.length) lines.push(`${ANSWERS.not_theirs} ${done.unknown.join(", ")}`);
    return lines.join("\n");
  }

  #personsRun(): Run {
    if (!this.run) throw new InvalidArgument(ANSWERS.no_user);
    return this.run;
  }
}
