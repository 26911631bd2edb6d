// A project as a team: its agents on this node, tickets for further nodes, and its users.
import { InvalidArgument, Refused } from "./errors.js";
import type * as types from "./generated/types.js";
import { type CallOptions, present } from "./request.js";

export interface AgentOptions extends CallOptions {
  /** The subjects that concern the agent. */
  description?: string | undefined;
  /** From now on, the agent reads only the colleagues in this group, on any node. */
  group?: string | undefined;
}

export interface InviteOptions extends CallOptions {
  /** The `HOST:PORT` at which this node accepts peers from now on, such as "0.0.0.0:3851". */
  listen?: string | undefined;
  /** The address at which they reach it, if that is not one of the machine's own. */
  advertise?: string | undefined;
  /** How long the ticket is valid. Default: 3,600. */
  ttl_seconds?: number | undefined;
  /** How many nodes can join with it. Default: 1. */
  uses?: number | undefined;
}

export type ProjectErasureOptions = CallOptions &
  Omit<types.EraseUserFields, "user_id" | "agent_id" | "project" | "all_agents">;

/**
 * A team of agents that share their memories; `project` and `join` return it.
 *
 * A client returns projects, and a project returns clients. This class only passes on what `clientOf` creates, so it
 * takes the client's type as a parameter and need not import `client.ts`.
 */
export class Project<Client> {
  readonly name: string;
  /** A UUID, the same on every node. */
  readonly id: string;
  readonly #api: types.Api;
  readonly #clientOf: (agentId: string) => Client;

  constructor(api: types.Api, info: types.ProjectInfo, clientOf: (agentId: string) => Client) {
    this.name = info.name;
    this.id = info.id;
    this.#api = api;
    this.#clientOf = clientOf;
  }

  /**
   * A client for the agent with this name, which reads its colleagues and shares with them. The agent is created
   * on this node if it does not exist, and starts again if it has retired. One of another project is refused.
   */
  async agent(name: string, options: AgentOptions = {}): Promise<Client> {
    if (typeof options !== "object") throw new InvalidArgument("expected options, such as { description }");
    const { description, group, signal, ...others } = options;
    for (const each in others) throw new InvalidArgument(`unknown option: ${each}`);
    const known = await unlessAbsent(this.#api.getAgent({ name }, { signal }));
    if (known && this.#isReady(known, description, group)) return this.#clientOf(known.id);
    // An agent with the policy "group" reads its colleagues already, and keeps that policy.
    const policy_group = group ?? (known?.read_policy === "group" ? known.policy_group : undefined);
    const read_policy = policy_group == null ? "shared" : "group";
    const fields = { name: known?.name ?? name, description, project: this.id, read_policy, policy_group } as const;
    return this.#clientOf((await this.#api.putAgent(fields, { signal })).id);
  }

  /** A ticket with which another node can `join`; keep it secret. */
  async invite(options: InviteOptions = {}): Promise<string> {
    if (typeof options !== "object") throw new InvalidArgument("expected options, such as { listen }");
    const { listen, advertise, signal, ...fields } = options;
    if (Object.keys(present({ listen, advertise })).length > 0) {
      await this.#api.configureGossip({ listen, advertise }, { signal });
    }
    return (await this.#api.issueTicket({ ...fields, name: this.id }, { signal })).ticket;
  }

  /**
   * Erases a user for every agent of the project, on every node, and returns the certificate. Check `complete`.
   * It needs the permission `erase`, and a node that holds the project's key.
   */
  async eraseUser(userId: string, { signal, ...fields }: ProjectErasureOptions = {}) {
    if (typeof userId !== "string") throw new InvalidArgument("userId: expected a text");
    return this.#api.eraseUser({ ...fields, user_id: userId, project: this.id }, { signal });
  }

  /** Whether an agent needs no change. Throws for one of another project. */
  #isReady(agent: types.AgentInfo, description: string | undefined, group: string | undefined): boolean {
    if (agent.project_id && agent.project_id !== this.id) {
      const error =
        `the agent ${agent.name} belongs to the project ${agent.project}; ` +
        "choose another name, or move the agent with `api.putAgent`";
      throw new Refused(409, { error, code: "conflict" });
    }
    if (group !== undefined && (agent.read_policy !== "group" || agent.policy_group !== group)) return false;
    const readsColleagues = agent.project_id === this.id && agent.read_policy !== "isolated";
    const keepsDescription = (description ?? agent.description) === agent.description;
    return readsColleagues && keepsDescription;
  }
}

/**
 * The result of a lookup, or undefined if the client should try to create what it has looked for. A token of one
 * project cannot tell a missing name from one outside its scope; the refusal to create it names the permission.
 */
export async function unlessAbsent<T>(lookup: Promise<T>): Promise<T | undefined> {
  try {
    return await lookup;
  } catch (error) {
    if (error instanceof Refused && ["not_found", "forbidden", "scope_erased"].includes(error.code)) return undefined;
    throw error;
  }
}
