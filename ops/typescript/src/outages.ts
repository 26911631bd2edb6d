// Lets a reply go on without its memory, for programs in which memory only adds to a prompt.
import type { Mnemesh } from "./client.js";
import { ClientError, NodeUnavailable, Refused } from "./errors.js";
import { OUTAGE_CODES } from "./generated/routes.js";

/** How long a call waits for a probe during an outage. */
const PROBE_MS = 500;

export interface OutageGuardOptions {
  /** How long a call may take, including its retries. Default: 4,000. */
  timeoutMs?: number | undefined;
  /** Gets a sentence for each call that has failed. Default: `console.warn`. */
  warn?: ((text: string) => void) | undefined;
}

/**
 * Limits the time that calls wait for a node. One that is down costs a call up to four seconds, and later calls half a
 * second at most, until it is ready again. Use one guard for all calls to a node.
 */
export class OutageGuard {
  readonly #client: Mnemesh;
  readonly #timeoutMs: number;
  readonly #warn: (text: string) => void;
  /** The cause, from a failed call until a probe succeeds. */
  #outage: ClientError | undefined;
  #probe: Promise<void> | undefined;

  constructor(client: Mnemesh, { timeoutMs = 4_000, warn = console.warn }: OutageGuardOptions = {}) {
    this.#client = client;
    this.#timeoutMs = timeoutMs;
    this.#warn = warn;
  }

  /**
   * The result of `work`, which must pass the signal to its calls. If the node is down or refuses, the result is
   * undefined, and a warning says what is lost, such as "a prompt got no context".
   */
  async call<T>(loss: string, work: (signal: AbortSignal) => Promise<T>): Promise<T | undefined> {
    try {
      return await this.required(work);
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      this.#warn(`mnemesh: ${loss} (${error.message})`);
      return undefined;
    }
  }

  /** Like `call`, but throws the `ClientError`. */
  async required<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    if (this.#outage) await (this.#probe ??= this.#askNode().finally(() => (this.#probe = undefined)));
    if (this.#outage) throw this.#outage;
    const signal = AbortSignal.timeout(this.#timeoutMs);
    try {
      return await work(signal);
    } catch (cause) {
      const error = signal.aborted
        ? new NodeUnavailable(`the node is down, or took more than ${this.#timeoutMs / 1000} s`, { cause })
        : cause;
      if (isOutage(error)) this.#outage = error;
      throw error;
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
