// One connection of a watch: its lines, and how long they may have waited on this side.
//
// `fetch` does not say when a chunk reached the socket. A read that stays pending while the event loop
// turns shows that nothing was waiting, so whatever arrives later is no older than that moment.
import { ProtocolError } from "./errors.js";
import type { Request } from "./request.js";
import { follower } from "./signals.js";
import type { Transport } from "./transport.js";

const MAX_LINE_CHARS = 1 << 25;
/** A pending read is checked at intervals that grow from the first of these to the second. */
const MIN_CHECK_MS = 2;
const MAX_CHECK_MS = 64;

export class LineStream {
  readonly #connection: AbortController;
  readonly #chunks: AsyncIterator<Uint8Array, never>;
  readonly #decoder = new TextDecoder();
  #lines: string[] = [];
  #unfinished = "";
  /** When nothing was last known to wait. It is wall time, which also passes while the machine sleeps. */
  #emptyAt = Date.now();

  constructor(transport: Transport, request: Request, signal: AbortSignal) {
    this.#connection = follower(signal);
    this.#chunks = transport.stream(request, this.#connection);
  }

  /** The longest time for which the line just read, or a later one, may have waited in this process or its socket. */
  get waitedMs(): number {
    return Math.abs(Date.now() - this.#emptyAt);
  }

  /** The next line. Throws NodeUnavailable if the connection ends, or if nothing arrives for `maxSilenceMs`. */
  async read(maxSilenceMs: number | undefined): Promise<string> {
    while (this.#lines.length === 0) this.#split(await this.#nextChunk(maxSilenceMs));
    return this.#lines.shift()!;
  }

  /** Closes the connection, and drops the texts that nobody has read. */
  close(): void {
    this.#connection.abort();
    this.#lines = [];
    this.#unfinished = "";
  }

  #split(chunk: Uint8Array): void {
    const parts = this.#decoder.decode(chunk, { stream: true }).split("\n");
    parts[0] = this.#unfinished + parts[0];
    if (parts[0].length > MAX_LINE_CHARS) {
      throw new ProtocolError(`a line of the watch has more than ${MAX_LINE_CHARS} characters`);
    }
    this.#unfinished = parts.pop()!;
    this.#lines = parts;
  }

  async #nextChunk(maxSilenceMs: number | undefined): Promise<Uint8Array> {
    const giveUp = (ms: number) => this.#connection.abort(new Error(`the node sent nothing for ${ms / 1000} s`));
    const silence = maxSilenceMs === undefined ? undefined : setTimeout(() => giveUp(maxSilenceMs), maxSilenceMs);
    const stopChecking = this.#checkWhilePending();
    try {
      return (await this.#chunks.next()).value;
    } finally {
      clearTimeout(silence);
      stopChecking();
    }
  }

  /** Advances `#emptyAt` until the returned function is called. */
  #checkWhilePending(): () => void {
    let timer: ReturnType<typeof setTimeout>;
    // After a blocked event loop, timers run before sockets are read. So a check vouches only for the one before it.
    const checkAfter = (ms: number, previous: number) => {
      timer = setTimeout(() => {
        this.#emptyAt = previous;
        checkAfter(Math.min(MAX_CHECK_MS, ms * 2), Date.now());
      }, ms);
    };
    checkAfter(MIN_CHECK_MS, this.#emptyAt);
    return () => clearTimeout(timer);
  }
}
