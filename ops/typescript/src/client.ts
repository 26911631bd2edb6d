import { environment, workspaceNode } from "#local";

import { actingUser, checkMissingUser, hasOutlivedBlock, isWithoutUser, mayHaveLostBlock, VISITOR } from "./conversation.js";
import { InvalidArgument } from "./errors.js";
import { ROUTES, WATCH_ROUTE } from "./generated/routes.js";
import { SPOOL } from "./generated/spool.js";
import type * as types from "./generated/types.js";
import { Project as GenericProject, unlessAbsent } from "./project.js";
import { type CallOptions, type Fields, present, request, type Route, type Use } from "./request.js";
import { type Destination, keepers, stamped, type Write } from "./spool.js";
import { type Target, Transport } from "./transport.js";
import { type Delivery, type RemovalNotice, Watch, type WatchOptions } from "./watch.js";

/** Writes whose result has a stored text, which code that has outlived its block must not get. */
const RETURN_SUMMARY = ["startSession", "endSession"];
/** The operations that can wait in a spool, by their methods. */
const WRITES = new Map<string, Write["operation"]>([
  ["appendTurns", "append_turns"],
  ["remember", "remember"],
]);

/** How the spool of an `OutageGuard` reaches the node of a client. */
export let destinationOf: (client: Mnemesh) => Destination;

export interface ClientOptions {
  /** The node's address, or those of several of its processes. Default: MNEMESH_URL, else the workspace's node. */
  url?: string | readonly string[] | undefined;
  /** From `mnemesh token create`. Default: MNEMESH_TOKEN, else the workspace's credential. */
  token?: string | undefined;
  /** The folder of a node on this machine. Default: MNEMESH_WORKSPACE, else `~/.mnemesh`. */
  workspace?: string | undefined;
  /** The name or id of the agent to act for. Default: the token's agent, or the node's own. */
  agent?: string | undefined;
  /**
   * Refuses every call that stores or reads memories and has no user, unless it is inside `withoutUser`. By default only
   * writes are refused, once there has been a user. Projects, their agents and the clients from `forUser` inherit it.
   */
  requireUser?: boolean | undefined;
  /** How long a call waits for a node that is unreachable or not ready. Default: 30,000. */
  connectTimeoutMs?: number | undefined;
  /** Replaces the global `fetch`, for example to trust a private certificate. */
  fetch?: typeof fetch | undefined;
}

/** The fields of an operation, without those that its method takes as arguments. */
export type Options<T, Taken extends keyof T = never> = Omit<T, Taken> & CallOptions;

/** A text, or the content parts of a message. */
export type Prompt = string | readonly (string | object)[] | null;

/** A team of agents that share their memories; `project` and `join` return it. */
export type Project = GenericProject<Mnemesh>;
export const Project = GenericProject<Mnemesh>;

/** The client of a node, for one agent. It needs no closing, and calls may run concurrently. */
export class Mnemesh {
  /** Every operation of the HTTP API, such as `api.listAgents()`. */
  readonly api: types.Api;
  readonly #options: ClientOptions;
  #transport: Transport;
  #agent: string | undefined;
  #user: { user_id: string; include_general: boolean } | undefined;

  constructor(options: ClientOptions = {}) {
    if (typeof options !== "object") throw new InvalidArgument("expected options, such as { url }");
    const { url, token, workspace, agent, requireUser = false, connectTimeoutMs = 30_000, fetch, ...others } = options;
    for (const name in others) throw new InvalidArgument(`unknown option: ${name}`);
    if (typeof requireUser !== "boolean") throw new InvalidArgument("requireUser: expected true or false");
    if (!(connectTimeoutMs >= 0)) throw new InvalidArgument("connectTimeoutMs: expected 0 or more");
    this.#options = { ...options };
    this.#agent = agent;
    this.#transport = new Transport(locator(options), connectTimeoutMs, fetch);
    const methods = Object.entries(ROUTES).map(([name, route]) => [
      name,
      async (fields: Fields = {}, { signal }: CallOptions = {}) => {
        const completed = this.#completed(name, route, fields);
        const isLateAndUnnamed = !this.#user && fields.user_id == null && hasOutlivedBlock();
        const result = await this.#send(name, route, completed, signal);
        return isLateAndUnnamed && RETURN_SUMMARY.includes(name) ? { ...(result as object), summary: null } : result;
      },
    ]);
    this.api = Object.fromEntries(methods);
  }

  /**
   * A client whose every call acts for one end user, and cannot name another. It stores memories
   * for that user, and sees those and, with `include_general`, the global ones without a user.
   */
  forUser(userId: string, { include_general = true }: { include_general?: boolean } = {}): Mnemesh {
    // A missing id must not turn a user's memories into general ones.
    if (typeof userId !== "string" || !userId.trim()) {
      throw new InvalidArgument("userId: expected a text that is not empty");
    }
    this.#checkUser({ user_id: userId });
    actingUser({ user_id: userId }, "read"); // throws if the current conversation is that of another user
    const bound = this.#copy();
    // Binding a client again must not let it see more.
    const seesGeneral = this.#user?.include_general ?? true;
    bound.#user = { user_id: userId, include_general: include_general && seesGeneral };
    return bound;
  }

  /** The project with this name, which is created if the node has none. Its agents share their memories. */
  async project(name: string, { signal }: CallOptions = {}): Promise<Project> {
    const known = await unlessAbsent(this.api.getProject({ name }, { signal }));
    return this.#projectOf(known ?? (await this.api.createProject({ name, exist_ok: true }, { signal })));
  }

  /**
   * Joins the project of a ticket from `invite`, and waits up to 30 seconds for its memories. A node that has
   * joined can repeat the call, even if the ticket has expired. The options are this node's name and addresses.
   */
  async join(ticket: string, { signal, ...gossip }: Options<types.ConfigureGossipFields> = {}): Promise<Project> {
    if (Object.keys(present(gossip)).length > 0) await this.api.configureGossip(gossip, { signal });
    const joined = await this.api.redeemTicket({ ticket, same_model: true, wait: true }, { signal });
    return this.#projectOf(await this.api.getProject({ name: joined.project_id }, { signal }));
  }

  /** Ends this client's agent: keeps what it has shared, forgets its other memories, and revokes its tokens. */
  async retire({ signal }: CallOptions = {}) {
    return this.api.retireAgent({}, { signal });
  }

  /** Erases an agent of this node with all its memories, on every node, and returns the certificate. */
  async eraseAgent(name: string, { signal, ...fields }: Options<types.EraseAgentFields, "name"> = {}) {
    return this.api.eraseAgent({ ...fields, name }, { signal });
  }

  /** Stores a memory. If an equal one exists, that one is returned with `deduped: true`. */
  async remember(
    content: string,
    { signal, ...fields }: Options<types.RememberFields, "content" | "chunks" | "messages"> = {},
  ): Promise<types.NewMemory | types.DuplicateMemory> {
    return (await this.api.remember({ ...fields, content }, { signal })) as types.NewMemory | types.DuplicateMemory;
  }

  /** Searches memories; `results` has the best match first. */
  async recall(query: string, { signal, ...fields }: Options<types.RecallFields, "query"> = {}) {
    return this.api.recall({ ...fields, query }, { signal });
  }

  /**
   * The memories that other agents share, as they arrive: `for await (const { memory } of client.watch())`.
   * The agent's interests choose them, unless you give `about`, filters or `everything`.
   */
  watch(options?: WatchOptions & { removals?: false | undefined }): Watch<Delivery>;
  /** With `removals`, the watch also says when a memory is removed. Such a notice has no `memory`. */
  watch(options: WatchOptions): Watch<Delivery | RemovalNotice>;
  watch(options: WatchOptions = {}): Watch<Delivery | RemovalNotice> {
    if (typeof options !== "object" || options === null) {
      throw new InvalidArgument("expected options, such as { about }");
    }
    const { signal, ...fields } = options;
    return new Watch(this.#transport, this.#completed("watch", WATCH_ROUTE, fields), signal);
  }

  /** Permanently deletes memories on every node. A user's memory takes its earlier versions along. */
  async forget(
    ids: string | readonly string[],
    { signal, ...fields }: Options<types.ForgetFields, "id" | "ids" | "query" | "filters" | "dry_run"> = {},
  ): Promise<types.ForgottenIds> {
    const given = { ...fields, ids: typeof ids === "string" ? [ids] : ids };
    return (await this.api.forget(given, { signal })) as types.ForgottenIds;
  }

  /** What a model should know to answer `query`, as one `text` of at most `max_tokens`. */
  async context(query: Prompt = "", { signal, ...fields }: Options<types.ContextFields, "query"> = {}) {
    return printable(await this.api.context({ ...fields, query: promptText(query) }, { signal }));
  }

  /** What is known about the user whatever the prompt, as a `text` and as `entries`. */
  async profile(options: Options<types.ProfileFields> = {}) {
    if (typeof options !== "object") throw new InvalidArgument("expected options, such as { user_id }");
    const { signal, ...fields } = options;
    return printable(await this.api.profile(fields, { signal }));
  }

  /** Starts a session under a key of your choice, or reopens it. */
  async startSession(session: string, { signal, ...fields }: Options<types.StartSessionFields, "session"> = {}) {
    return this.api.startSession({ ...fields, session }, { signal });
  }

  /**
   * Stores the messages that a session does not have yet: one exchange, the whole history, or any new ones with
   * `only_new`. The client's own retries are safe; to repeat a call yourself, give an `idempotency_key`.
   */
  async appendTurns(
    session: string,
    messages: readonly types.ChatMessage[],
    { signal, ...fields }: Options<types.AppendTurnsFields, "session" | "messages"> = {},
  ) {
    if (fields.position == null && !fields.by_time) fields.idempotency_key ??= crypto.randomUUID();
    return this.api.appendTurns({ ...fields, session, messages }, { signal });
  }

  /** Ends a session. Without a `summary`, the node quotes some of its turns as one. */
  async endSession(session: string, { signal, ...fields }: Options<types.EndSessionFields, "session"> = {}) {
    return this.api.endSession({ ...fields, session }, { signal });
  }

  /** One page of sessions. */
  async listSessions({ signal, ...fields }: Options<types.ListSessionsFields> = {}) {
    return this.api.listSessions(fields, { signal });
  }

  /** A session with one page of its turns. */
  async getSession(session: string, { signal, ...fields }: Options<types.GetSessionFields, "session"> = {}) {
    return this.api.getSession({ ...fields, session }, { signal });
  }

  /** Permanently deletes a session and its turns. */
  async forgetSession(session: string, { signal, ...fields }: Options<types.ForgetSessionFields, "session"> = {}) {
    return this.api.forgetSession({ ...fields, session }, { signal });
  }

  /**
   * Erases everything that the agent stores for a user, with its copies on other nodes, and returns the certificate.
   * What other agents store stays, so in a team call the project's `eraseUser`. The result is `complete` if no data
   * is left under that id; otherwise `leftovers` says where.
   */
  async eraseUser(userId: string, { signal, ...fields }: Options<types.EraseUserFields, "user_id"> = {}) {
    if (typeof userId !== "string") throw new InvalidArgument("userId: expected a text");
    return this.api.eraseUser({ ...fields, user_id: userId }, { signal });
  }

  /** A client with the same connections, agent and user. */
  /** With the signal of an `OutageGuard`, a call follows the writes that wait, and a write may wait itself. */
  async #send(name: string, route: Route, fields: Fields, signal: AbortSignal | undefined): Promise<unknown> {
    const keeper = signal && keepers.get(signal);
    const operation = WRITES.get(name);
    if (keeper && operation && canWait(fields)) {
      const write: Fields = JSON.parse(request(route, present(stamped(operation, fields))).body!);
      const send = () => this.#transport.send(request(route, this.#onNodesClock(write)), signal, SPOOL.writeRetryMs);
      return keeper.keep(operation, write, send);
    }
    if (keeper && !signal.aborted) await keeper.catchUp(fields);
    return this.#transport.send(request(route, fields), signal);
  }

  /** Sends a write as it is: the rules for blocks were applied when it was made. */
  async #store({ operation, fields, project, agent_id, user_id }: Write, signal: AbortSignal): Promise<unknown> {
    if (project !== undefined && agent_id !== null) await (await this.project(project, { signal })).agent(agent_id, { signal });
    if (this.#transport.clockOffsetMs === undefined) await this.api.ready({}, { signal });
    const route = operation === "remember" ? ROUTES.remember : ROUTES.appendTurns;
    return this.#transport.send(request(route, this.#onNodesClock(present({ ...fields, agent_id, user_id }))), signal);
  }

  #onNodesClock(fields: Fields): Fields {
    const capturedMs = Date.parse(fields.captured_at as string) + (this.#transport.clockOffsetMs ?? 0);
    return { ...fields, captured_at: new Date(capturedMs) };
  }

  static {
    destinationOf = (client) => {
      const sender = new Mnemesh({ ...client.#options, agent: undefined, connectTimeoutMs: SPOOL.writeRetryMs });
      return { ...placeOf(client.#options), store: (write, signal) => sender.#store(write, signal) };
    };
  }

  #copy(): Mnemesh {
    const copy = new Mnemesh(this.#options);
    copy.#transport = this.#transport;
    copy.#agent = this.#agent;
    copy.#user = this.#user;
    return copy;
  }

  #projectOf(info: types.ProjectInfo): Project {
    return new Project(this.api, info, (agentId) => {
      const client = this.#copy();
      client.#agent = agentId;
      return client;
    });
  }

  /** The fields of a call, with this client's agent, and its user or that of the conversation. */
  #completed(name: string, route: Route, given: object): Fields {
    if (typeof given !== "object" || given === null) {
      throw new InvalidArgument(`${name} takes its fields as one object`);
    }
    const fields = present(given);
    this.#addAgent(route, fields);
    this.#addBoundUser(name, route, fields);
    const use = fields.query === undefined ? route.use : "read"; // with a query, `forget` returns candidates
    if (route.context.includes("user_id")) fields.user_id = actingUser(fields, use);
    if (Array.isArray(fields.lines)) fields.lines = fields.lines.map((line) => lineInConversation(line, use));
    if (route.context.includes("general") && fields.user_id == null && isWithoutUser()) fields.general ??= true;
    if (route.needsUser && !saysWhose(fields)) checkMissingUser(use, this.#options.requireUser ?? false);
    const isOwnRead = route.context.includes("user_id") && use === "read" && fields.user_id == null && !fields.all_users;
    if (isOwnRead && !route.neverNarrowed && mayHaveLostBlock()) fields.user_id = VISITOR;
    return present(fields);
  }

  /** Makes this client's agent the default of a call, and of each line of an import. */
  #addAgent(route: Route, fields: Fields): void {
    const agent = this.#agent;
    if (agent === undefined) return;
    const isForManyAgents = fields.all_agents || (route.agentOrProject && fields.project);
    if (route.context.includes("agent_id") && !isForManyAgents) fields.agent_id ??= agent;
    if (Array.isArray(fields.lines)) {
      fields.lines = fields.lines.map((line) => ({ ...line, agent_id: line?.agent_id ?? agent }));
    }
  }

  /** Limits a call to the user from `forUser`, and throws if that is not possible. */
  #addBoundUser(name: string, route: Route, fields: Fields): void {
    const user = this.#user;
    if (user === undefined) return;
    if (!route.forUsers) throw new InvalidArgument(`${name} cannot be called for a user`);
    this.#checkUser(fields);
    if (route.context.includes("user_id")) fields.user_id = user.user_id;
    if (route.context.includes("include_general") && !user.include_general) fields.include_general = false;
  }

  #checkUser({ user_id, all_users }: Fields): void {
    const own = this.#user?.user_id;
    if (own === undefined) return;
    const named = user_id ?? own;
    if (all_users || named !== own) {
      throw new InvalidArgument("this client is bound to one user, and cannot act for another");
    }
  }
}

/** The workspace's credential is sent only to the address that the workspace names. */
function locator(options: ClientOptions): () => Target {
  const { urls, workspace, token } = placeOf(options);
  if (urls) return () => ({ urls, token });
  const find = workspaceNode(workspace);
  return () => ({ ...find(), ...present({ token }) });
}

function placeOf(options: ClientOptions): Omit<Destination, "store"> {
  const { workspace } = options;
  if (workspace !== undefined && options.url !== undefined) {
    throw new InvalidArgument("url and workspace cannot be combined");
  }
  const token = (options.token ?? environment("MNEMESH_TOKEN"))?.trim();
  const visibleAscii = /^[!-~]+$/;
  if (token !== undefined && !visibleAscii.test(token)) {
    throw new InvalidArgument("token: it is empty or contains invalid characters");
  }
  const url = options.url ?? (workspace === undefined ? environment("MNEMESH_URL") : undefined);
  const urls = url === undefined ? undefined : String(url).split(",").map(baseUrl); // `String` joins an array with commas
  return { urls, workspace, token };
}

/** Whether the node takes a write with these fields from a queue. */
function canWait({ session, content, facts, hints }: Fields): boolean {
  return session !== undefined || (content !== undefined && !facts && !hints);
}

function baseUrl(given: string): string {
  const fault = "url: expected http://HOST:PORT or https://HOST:PORT, without a password or a query";
  let url: URL;
  try {
    url = new URL(given.includes("://") ? given : `http://${given.trim()}`);
  } catch {
    throw new InvalidArgument(fault); // without the cause, which may quote a password
  }
  if (!/^https?:$/.test(url.protocol) || url.username || url.password || url.search || url.hash) {
    throw new InvalidArgument(fault);
  }
  return url.href.replace(/\/+$/, "");
}

/** A line of an import, for the user of the conversation. The call has no field for the user of all its lines. */
function lineInConversation(line: Fields | null, use: Use): Fields | null {
  const named = line?.to_user ?? line?.user_id;
  const acting = actingUser({ user_id: named }, use);
  if (acting == null && isWithoutUser()) return { general: true, ...line };
  return acting === named ? line : { ...line, to_user: acting };
}

/** Whether a call has a user or the mark `general`, or is a batch or an import in which each memory has one of these or is exported. */
function saysWhose({ user_id, general, lines, memories }: Fields): boolean {
  if ((user_id && user_id !== VISITOR) || general) return true;
  const batch = lines ?? memories;
  return Array.isArray(batch) && batch.every((each) => each?.user_id || each?.to_user || each?.general || each?.id);
}

/** The user's words in a prompt. Pictures and files stay here, since they would not be searched for. */
function promptText(prompt: Prompt): string {
  if (!Array.isArray(prompt)) return (prompt as string | null) ?? "";
  const texts = prompt.map((part) => {
    if (typeof part === "string") return part;
    const isText = /text$/.test(part?.type ?? "text"); // such as "text", "input_text" or "output_text"
    return isText ? part?.text : undefined;
  });
  return texts.filter((text) => typeof text === "string").join("\n\n");
}

/** Makes a template literal show the `text`, instead of "[object Object]". */
function printable<T extends { text: string }>(result: T): T {
  return Object.defineProperty(result, "toString", { value: () => result.text });
}
