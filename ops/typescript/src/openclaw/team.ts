// OpenClaw's agents as the agents of one project.
import { Mnemesh } from "../client.js";
import { withoutUser } from "../conversation.js";
import { ClientError, InvalidArgument, Refused, SpoolFull } from "../errors.js";
import { NO_AGENT } from "../generated/hosts.js";
import { OutageGuard } from "../outages.js";
import type { Fields } from "../request.js";
import { stamped, type Write } from "../spool.js";
import type { PluginApi, Settings } from "./host.js";

const HOST = "openclaw";

export type Work<T> = (client: Mnemesh, signal: AbortSignal) => Promise<T>;
type NoteOptions = Parameters<Mnemesh["remember"]>[1];

/** Creates the project and an agent at their first call, since OpenClaw may start before the node. */
export class Team {
  readonly #settings: Settings;
  readonly #node: Mnemesh;
  readonly #logger: PluginApi["logger"];
  readonly #guard: OutageGuard;
  readonly #agents = new Map<string, Mnemesh>();

  constructor(settings: Settings, logger: PluginApi["logger"]) {
    const { url, token, workspace } = settings;
    this.#settings = settings;
    this.#node = new Mnemesh({ url, token, workspace });
    this.#logger = logger;
    this.#guard = new OutageGuard(this.#node, { warn: (text) => logger.warn(text) });
  }

  nameOf(agentId: string): string {
    return `${this.#settings.name ?? HOST}-${agentId}`;
  }

  /** Runs `work` with an agent's client for a user, or for nobody. Throws `ClientError`. */
  required<T>(agentId: string, userId: string | undefined, work: Work<T>): Promise<T> {
    const owner = { agent_id: this.nameOf(agentId), user_id: userId ?? null };
    return this.#guard.required((signal) => this.#run(agentId, userId, work, signal), owner);
  }

  /** Like `required`, but only warns of the `loss`. */
  async optional<T>(loss: string, agentId: string, userId: string, work: Work<T>): Promise<T | undefined> {
    try {
      return await this.required(agentId, userId, work);
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      this.#logger.warn(`mnemesh: ${loss} (${error.message})`);
      return undefined;
    }
  }

  /** Stores an exchange with these fields of `appendTurns`, or lets it wait in the spool. */
  async store(agentId: string, userId: string, fields: Fields): Promise<void> {
    try {
      await this.#guard.store("an exchange was not stored", this.#write(agentId, userId, "append_turns", fields));
    } catch (error) {
      if (!(error instanceof SpoolFull)) throw error;
      this.#logger.error(`mnemesh: ${error.message}`);
    }
  }

  /** Stores a model's note for a user, or for nobody; undefined if it waits in the spool. Throws `ClientError`. */
  remember(agentId: string, userId: string | undefined, content: string, options: NoteOptions) {
    const write = this.#write(agentId, userId, "remember", { content, ...options, general: userId === undefined });
    return this.#guard.storeNote(write, (signal) =>
      this.#run(agentId, userId, (client) => client.remember(content, { ...options, signal }), signal),
    );
  }

  #write(agentId: string, userId: string | undefined, operation: Write["operation"], fields: Fields): Write {
    const owner = { agent_id: this.nameOf(agentId), user_id: userId ?? null, project: this.#settings.project ?? HOST };
    return { ...owner, operation, fields: stamped(operation, fields) };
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
