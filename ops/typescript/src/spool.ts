// Keeps the writes that a node has not taken, and sends them once it does. The files, their places and the rules are
// those of mnemesh/adapters/spool.py, so the node of a workspace stores them too.
import { spoolFolder } from "#local";

import { ClientError, NodeUnavailable, Refused, SpoolFull } from "./errors.js";
import { TRANSIENT } from "./generated/routes.js";
import { SPOOL } from "./generated/spool.js";
import type { Fields } from "./request.js";

const NAME = new RegExp(`^${SPOOL.name}$`);
const MS_PER_DAY = 86_400_000;
/** The longest wait for the node's answer to one write. */
const SEND_MS = 30_000;

/** The agent and the user of a write. Null stands for the node's own agent, and for no user. */
export interface Owner {
  agent_id: string | null;
  user_id: string | null;
}

/** An operation with its other fields. `project`: the agent is created there if necessary. */
export interface Write extends Owner {
  operation: "append_turns" | "remember";
  fields: Fields;
  project?: string | undefined;
}

/** A private folder; only runtimes with files have one. */
export interface Folder {
  readonly path: string;
  names(): string[];
  /** Undefined for a file that is gone. */
  read(name: string): Promise<string | undefined>;
  /** Adds the file `<time>-<process>-<suffix>.json` durably. */
  add(suffix: string, text: string): Promise<void>;
  remove(name: string): Promise<void>;
  /** Resolves after a time, for which the process need not stay alive. */
  pause(ms: number): Promise<void>;
}

/** What a spool needs of a client. */
export interface Destination {
  /** The addresses of the node, unless it is that of the workspace. */
  urls: string[] | undefined;
  workspace: string | undefined;
  token: string | undefined;
  /** Sends a write as it is. */
  store(write: Write, signal: AbortSignal): Promise<unknown>;
}

/** What a guard does for the calls that have its signal. */
export interface Keeper {
  /** Sends the waiting writes of the owner of a call with these fields. */
  catchUp(fields: Fields): Promise<unknown>;
  /** The result of `send`. If that fails, the write waits, and this throws. */
  keep(operation: Write["operation"], fields: Fields, send: () => Promise<unknown>): Promise<unknown>;
}

export const keepers = new WeakMap<AbortSignal, Keeper>();

interface File {
  name: string;
  madeMs: number;
  lane: string;
  size: number;
  isDraft: boolean;
}

/** The folders, each with a token, from which this process is sending. */
const senders = new Set<string>();

/** The writes that wait for one node. It begins to send those that an earlier run has left. */
export class Spool {
  readonly #destination: Destination;
  readonly #claims: Claims;
  readonly #folder: Folder | undefined;
  readonly #warn: (text: string) => void;
  /** The end of the last `add`, which keeps the files in the order of the calls. */
  #adding: Promise<unknown> = Promise.resolve();

  constructor(destination: Destination, warn: (text: string) => void) {
    this.#destination = destination;
    this.#claims = claimsOf(destination.token);
    this.#folder = spoolFolder(destination);
    this.#warn = warn;
    if (this.#files().length) this.#startSender();
  }

  /** The owner of a call with these fields, in a form that holds under another token too. */
  ownerOf({ agent_id, user_id }: Fields): Owner {
    return {
      agent_id: (agent_id as string | undefined) ?? this.#claims.scope?.agent ?? null,
      user_id: (user_id as string | undefined) ?? this.#claims.user_id ?? null,
    };
  }

  /** Sends the waiting writes of an owner for a short time. Returns whether some still wait. */
  async catchUp(owner: Owner): Promise<boolean> {
    await this.#adding;
    if (!this.#files().length) return false;
    this.#startSender(); // another process may have left them
    const lane = await laneOf(owner);
    const hasWrites = () => this.#files().some((each) => each.lane === lane && !each.isDraft);
    if (hasWrites()) await this.#send(lane, AbortSignal.timeout(SPOOL.catchUpMs));
    return hasWrites();
  }

  /** Lets a write wait. Throws `SpoolFull`. */
  add(write: Write): Promise<void> {
    const added = this.#adding.then(() => this.#addNow(write));
    this.#adding = Promise.allSettled([added]);
    return added;
  }

  async #addNow(write: Write): Promise<void> {
    const folder = this.#folder;
    if (!folder) throw new SpoolFull("this runtime has no files for a spool");
    const text = JSON.stringify(write);
    const size = new TextEncoder().encode(text).length;
    const files = this.#files();
    if (files.length >= SPOOL.maxWrites || files.reduce((sum, each) => sum + each.size, size) > SPOOL.maxBytes) {
      throw new SpoolFull(`${files.length.toLocaleString("en")} writes wait in ${folder.path}, which takes no more`);
    }
    const suffix = `${await laneOf(write)}-${size}${this.#destination.token === undefined ? "" : "-token"}`;
    try {
      await folder.add(suffix, text);
    } catch (cause) {
      throw new SpoolFull(`${folder.path} cannot be written: ${(cause as { code?: string }).code}`, { cause });
    }
    this.#startSender();
  }

  /** Sends the waiting writes of one lane, or of all; returns why some still wait. */
  async #send(wanted?: string, limit?: AbortSignal): Promise<ClientError | undefined> {
    const folder = this.#folder!;
    const refusals = new Map<string, ClientError>();
    for (const file of this.#files()) {
      if (Date.now() - file.madeMs > SPOOL.maxAgeDays * MS_PER_DAY) {
        await folder.remove(file.name);
        this.#warn(`mnemesh: a write was deleted after ${SPOOL.maxAgeDays} days in ${folder.path}`);
      } else if (!file.isDraft && (wanted ?? file.lane) === file.lane && !refusals.has(file.lane)) {
        const signal = limit ?? AbortSignal.timeout(SEND_MS);
        try {
          await this.#sendFile(folder, file.name, signal);
        } catch (error) {
          if (signal.aborted) return new NodeUnavailable("the node did not answer in time");
          if (!(error instanceof ClientError)) throw error;
          if (isDown(error) || SPOOL.barred.includes(error.code)) return error;
          refusals.set(file.lane, error);
        }
      }
    }
    return refusals.values().next().value;
  }

  /** Throws if the write has to wait. */
  async #sendFile(folder: Folder, name: string, signal: AbortSignal): Promise<void> {
    const text = await folder.read(name);
    if (text === undefined) return; // it was stored or erased meanwhile
    try {
      const write: Write = JSON.parse(text);
      if (wouldMisplace(this.#claims, write)) throw new ClientError("some are of a host with another kind of token");
      await this.#destination.store(write, signal);
    } catch (error) {
      if (error instanceof SyntaxError) this.#warn(`mnemesh: the damaged file ${folder.path}/${name} was deleted`);
      else if (isRejection(error)) this.#warn(`mnemesh: a write from the spool was refused (${error.message})`);
      else throw error;
    }
    await folder.remove(name);
  }

  /** Those of adapters, oldest first. */
  #files(): File[] {
    return (this.#folder?.names() ?? []).sort().flatMap((name) => {
      const [, time, lane, size, , ending] = NAME.exec(name) ?? [];
      if (time === undefined || lane === undefined) return [];
      return { name, madeMs: Number(time.slice(0, -6)), lane, size: Number(size), isDraft: ending === "part" };
    });
  }

  #startSender(): void {
    const folder = this.#folder!;
    const key = `${folder.path}\n${this.#destination.token}`;
    if (senders.has(key)) return;
    senders.add(key);
    this.#keepSending(folder, key).catch((error) => {
      senders.delete(key); // the next call starts another
      this.#warn(`mnemesh: the writes in ${folder.path} cannot be sent (${error})`);
    });
  }

  async #keepSending(folder: Folder, key: string): Promise<void> {
    let reported: string | undefined;
    for (;;) {
      const error = await this.#send();
      if (error && error.code !== reported) this.#warn(`mnemesh: writes wait in ${folder.path} (${error.message})`);
      reported = error?.code ?? reported;
      if (this.#files().every((each) => each.isDraft)) break;
      await folder.pause(!error || isDown(error) ? SPOOL.retryMs : SPOOL.refusedRetryMs);
    }
    senders.delete(key);
  }
}

/** The fields of a write that is made now, with which the node stores it once, and not after a removal. */
export function stamped(operation: Write["operation"], fields: Fields): Fields {
  const needsKey = operation === "append_turns" && !fields.by_time;
  return {
    ...fields,
    captured_at: fields.captured_at ?? new Date().toISOString(),
    idempotency_key: fields.idempotency_key ?? (needsKey ? crypto.randomUUID() : undefined),
  };
}

/** Whether the node will never accept the write that has met this error. */
export function isRejection(error: unknown): error is ClientError {
  return error instanceof ClientError && SPOOL.rejected.includes(error.code);
}

function isDown(error: ClientError): boolean {
  return error instanceof NodeUnavailable || (error instanceof Refused && TRANSIENT.includes(error.code));
}

/** The same for all writes that must stay in order. */
async function laneOf({ agent_id, user_id }: Owner): Promise<string> {
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(JSON.stringify([agent_id, user_id])));
  return [...new Uint8Array(digest, 0, 8)].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** What a token says about its bearer. A client without a token is an administrator. */
interface Claims {
  role?: string;
  scope?: { agent?: string };
  user_id?: string;
}

/** Reads a token without checking it. One that the node cannot read binds nothing either. */
function claimsOf(token = ""): Claims {
  const [encoded = ""] = token.replaceAll("-", "+").replaceAll("_", "/").split(".");
  try {
    const bytes = Uint8Array.from(atob(encoded), (each) => each.charCodeAt(0));
    return JSON.parse(new TextDecoder().decode(bytes)) ?? {};
  } catch {
    return {};
  }
}

/** Whether a call with these claims would not go to the owner, since it names nobody. */
function wouldMisplace({ role = "admin", scope, user_id }: Claims, owner: Owner): boolean {
  if (owner.agent_id === null && (role !== "admin" || scope?.agent !== undefined)) return true;
  return owner.user_id === null && user_id !== undefined;
}
