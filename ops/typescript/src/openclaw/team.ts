// OpenClaw's agents as the agents of one project.
import { Mnemesh } from "../client.js";
import { withoutUser } from "../conversation.js";
import { InvalidArgument, Refused } from "../errors.js";
import { NO_AGENT } from "../generated/hosts.js";
import { OutageGuard } from "../outages.js";
import type { Settings } from "./host.js";

const HOST = "openclaw";

export type Work<T> = (client: Mnemesh, signal: AbortSignal) => Promise<T>;

/** Creates the project and an agent at their first call, since OpenClaw may start before the node. */
export class Team {
  readonly #settings: Settings;
  readonly #node: Mnemesh;
  readonly #guard: OutageGuard;
  readonly #agents = new Map<string, Mnemesh>();

  constructor(settings: Settings, warn: (text: string) => void) {
    const { url, token, workspace } = settings;
    this.#settings = settings;
    this.#node = new Mnemesh({ url, token, workspace });
    this.#guard = new OutageGuard(this.#node, { warn });
  }

  nameOf(agentId: string): string {
    return `${this.#settings.name ?? HOST}-${agentId}`;
  }

  /** Runs `work` with an agent's client for a user, or for nobody. Throws `ClientError`. */
  required<T>(agentId: string, userId: string | undefined, work: Work<T>): Promise<T> {
    return this.#guard.required((signal) => this.#run(agentId, userId, work, signal));
  }

  /** Like `required`, but only warns of the `loss`. */
  optional<T>(loss: string, agentId: string, userId: string, work: Work<T>): Promise<T | undefined> {
    return this.#guard.call(loss, (signal) => this.#run(agentId, userId, work, signal));
  }

  async #run<T>(agentId: string, userId: string | undefined, work: Work<T>, signal: AbortSignal): Promise<T> {
    try {
      const agent = this.#agents.get(agentId) ?? (await this.#findOrCreate(agentId, signal));
      this.#agents.set(agentId, agent);
      return await withoutUser(() => work(userId === undefined ? agent : agent.forUser(userId), signal));
    } catch (error) {
      this.#agents.delete(agentId); // it may have been erased, or be missing from a restored backup
      throw error;
    }
  }

  async #findOrCreate(agentId: string, signal: AbortSignal): Promise<Mnemesh> {
    const projectName = this.#settings.project ?? HOST;
    const name = this.nameOf(agentId);
    try {
      return await (await this.#node.project(projectName, { signal })).agent(name, { signal });
    } catch (cause) {
      if (!(cause instanceof Refused && ["conflict", "forbidden"].includes(cause.code))) throw cause;
      const text = NO_AGENT.replaceAll("{agent}", () => name).replaceAll("{project}", () => projectName);
      throw new InvalidArgument(text, { cause });
    }
  }
}
