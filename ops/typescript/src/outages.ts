// Lets a reply go on without its memory, for programs in which memory only adds to a prompt.
import { destinationOf, type Mnemesh } from "./client.js";
import { ClientError, NodeUnavailable, Refused, SpoolFull } from "./errors.js";
import { OUTAGE_CODES } from "./generated/routes.js";
import { SPOOL } from "./generated/spool.js";
import { type Destination, isRejection, keepers, type Owner, Spool, type Write } from "./spool.js";

/** How long a call waits for a probe during an outage. */
const PROBE_MS = 500;

export interface OutageGuardOptions {
  /** How long a call may take, including its retries. Default: 4,000. */
  timeoutMs?: number | undefined;
  /** Gets a sentence for each call that has failed. Default: `console.warn`. */
  warn?: ((text: string) => void) | undefined;
}

/** Ends the work of a call whose write waits in the spool. */
class Waiting extends ClientError {}

/**
 * Limits the time that calls wait for a node. One that is down costs a call up to four seconds, and later calls half a
 * second at most, until it is ready again. Writes wait in the spool meanwhile. Use one guard for all calls to a node.
 */
export class OutageGuard {
  readonly #client: Mnemesh;
  readonly #timeoutMs: number;
  readonly #warn: (text: string) => void;
  readonly #destination: Destination;
  readonly #spool: Spool;
  /** The cause, from a failed call until a probe succeeds. */
  #outage: ClientError | undefined;
  #probe: Promise<void> | undefined;

  constructor(client: Mnemesh, { timeoutMs = 4_000, warn = console.warn }: OutageGuardOptions = {}) {
    this.#client = client;
    this.#timeoutMs = timeoutMs;
    this.#warn = warn;
    this.#destination = destinationOf(client);
    this.#spool = new Spool(this.#destination, warn);
  }

  /**
   * The result of `work`, which must pass the signal to its calls. If the node is down or refuses, the result is
   * undefined, and a warning says what is lost, such as "a prompt got no context". If that ends an `appendTurns` or a
   * `remember`, it waits in the spool instead. Throws `SpoolFull`.
   */
  async call<T>(loss: string, work: (signal: AbortSignal) => Promise<T>): Promise<T | undefined> {
    const signal = await this.#signal();
    keepers.set(signal, {
      catchUp: (fields) => this.#spool.catchUp(this.#spool.ownerOf(fields)),
      keep: (operation, { agent_id, user_id, ...fields }, send) =>
        this.#sendOrKeep({ ...this.#spool.ownerOf({ agent_id, user_id }), operation, fields }, signal, send),
    });
    return this.#orWarn(loss, () => this.#run(signal, work));
  }

  /** Like `call`, but throws the `ClientError`, and keeps no write. It first sends those of `owner` that wait. */
  async required<T>(work: (signal: AbortSignal) => Promise<T>, owner?: Owner): Promise<T> {
    const signal = await this.#signal();
    signal.throwIfAborted();
    if (owner) await this.#spool.catchUp(owner);
    return this.#run(signal, work);
  }

  /** Like `call`, for a write to an agent that may have to be created first, and so has no client. */
  async store(loss: string, write: Write): Promise<void> {
    const signal = await this.#signal();
    await this.#orWarn(loss, () => this.#sendOrKeep(write, signal, () => this.#destination.store(write, signal)));
  }

  /** Like `required`, for `work` that makes a model's note. In an outage the note waits, and the result is undefined. */
  async storeNote<T>(write: Write, work: (signal: AbortSignal) => Promise<T>): Promise<T | undefined> {
    try {
      return await this.required(work, write);
    } catch (error) {
      if (!(isOutage(error) || (error instanceof ClientError && SPOOL.barred.includes(error.code)))) throw error;
      await this.#spool.add(write);
      this.#warn(`mnemesh: a note waits in the spool (${error.message})`);
      return undefined;
    }
  }

  /** The signal of a call, which is aborted already during an outage. */
  async #signal(): Promise<AbortSignal> {
    if (this.#outage) await (this.#probe ??= this.#askNode().finally(() => (this.#probe = undefined)));
    return this.#outage ? AbortSignal.abort(this.#outage) : AbortSignal.timeout(this.#timeoutMs);
  }

  async #run<T>(signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    try {
      return await work(signal);
    } catch (cause) {
      const error =
        signal.aborted && !(cause instanceof ClientError)
          ? new NodeUnavailable(`the node is down, or took more than ${this.#timeoutMs / 1000} s`, { cause })
          : cause;
      if (isOutage(error)) this.#outage = error;
      throw error;
    }
  }

  async #sendOrKeep<T>(write: Write, signal: AbortSignal, send: () => Promise<T>): Promise<T> {
    try {
      signal.throwIfAborted();
      if (await this.#spool.catchUp(write)) throw new ClientError("earlier writes are still waiting");
      return await this.#run(signal, send);
    } catch (error) {
      if (isRejection(error) || !(error instanceof ClientError || signal.aborted)) throw error;
      await this.#spool.add(write);
      throw new Waiting((error as Error).message);
    }
  }

  async #orWarn<T>(loss: string, work: () => Promise<T>): Promise<T | undefined> {
    try {
      return await work();
    } catch (error) {
      if (error instanceof SpoolFull) throw new SpoolFull(`${loss}: ${error.message}`, { cause: error });
      if (!(error instanceof ClientError)) throw error;
      this.#warn(`mnemesh: ${error instanceof Waiting ? "a write waits in the spool" : loss} (${error.message})`);
      return undefined;
    }
  }

  async #askNode(): Promise<void> {
    const signal = AbortSignal.timeout(PROBE_MS);
    try {
      await this.#client.api.ready({}, { signal });
    } catch (error) {
      if (signal.aborted || isOutage(error)) return; // after any other error, a call can get its own
    }
    this.#outage = undefined;
  }
}

function isOutage(error: unknown): error is ClientError {
  return error instanceof NodeUnavailable || (error instanceof Refused && OUTAGE_CODES.includes(error.code));
}
