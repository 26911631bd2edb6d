// A watch as an async iterator. Its position is the last number that it has yielded, and each connection starts there.
//
// That also keeps erased texts from a busy program: the watch drops whatever has waited on this side,
// and the node leaves out of the next connection what has been erased since.
import { InvalidArgument, NodeUnavailable, ProtocolError, Refused } from "./errors.js";
import { KEEP_ALIVE_MS, TRANSIENT, WATCH_ROUTE } from "./generated/routes.js";
import type { MemoryInfo, WatchFields } from "./generated/types.js";
import { LineStream } from "./line-stream.js";
import { type Fields, present, request } from "./request.js";
import { follower, sleep } from "./signals.js";
import { MAX_PAUSE_MS, MIN_PAUSE_MS, type Transport } from "./transport.js";

/** A delivery that may have waited longer than this is fetched again. */
const MAX_WAIT_MS = 250;
/** The limit for the delivery that was fetched again, so that a sluggish event loop still makes progress. */
const MAX_SECOND_WAIT_MS = 1_000;
const MAX_SILENCE_MS = 3 * KEEP_ALIVE_MS;
/** A connection that lasts this long has worked, even if the node had nothing to send. */
const STABLE_MS = 1_000;
/** The bounds of a pause for a rate limit, whose end is given by the node's clock. */
const MIN_RATE_PAUSE_MS = 500;
const MAX_RATE_PAUSE_MS = 60_000;

/** The number of a delivery. It is a bigint only above `Number.MAX_SAFE_INTEGER`. */
export type Seq = number | bigint;

/** A memory of another agent. */
export interface Delivery {
  /** Pass it as `after` to resume in another run of your program. */
  seq: Seq;
  /** The memory's id. */
  id: string;
  memory: MemoryInfo;
}

/** Says that a memory was removed, so that you can drop your own copies of it. */
export interface RemovalNotice {
  seq: Seq;
  /** The id of the removed memory. */
  id: string;
  memory?: undefined;
}

export interface WatchOptions extends Omit<WatchFields, "about" | "after" | "removals"> {
  /** One or several subjects, in place of the agent's interests. */
  about?: string | readonly string[] | null | undefined;
  /** The last `seq` that you have processed; 0 starts with the oldest delivery kept. Default: only new ones. */
  after?: Seq | null | undefined;
  /** Whether the watch also yields a notice when a memory is removed. */
  removals?: boolean | undefined;
  /** Ends the watch, and its loop without an error. */
  signal?: AbortSignal | undefined;
}

/** Deliveries by ascending `seq`, each once, also across broken connections and restarts of the node. */
export class Watch<T extends Delivery | RemovalNotice = Delivery> implements AsyncIterableIterator<T> {
  readonly #transport: Transport;
  readonly #fields: Fields;
  readonly #lifetime: AbortController;
  readonly #deliveries = this.#deliver();
  #after: Seq | undefined;
  #lines: LineStream | undefined;
  #start: Promise<Seq> | undefined;
  #hasSubscribed = false;
  /** When the node confirmed the current connection. */
  #confirmedAt: number | undefined;
  #hasFailed = false;
  /** The failures in a row, since a connection last worked. */
  #outage: { deadline: number; pauseMs: number } | undefined;
  /** Purged deliveries up to `#after`, and beyond it. Each connection reports those beyond it again. */
  #missedBehind = 0;
  #missedAhead = 0;

  constructor(transport: Transport, { after, about, removals, ...others }: Fields, signal: AbortSignal | undefined) {
    if (after !== undefined && !isSeq(after)) throw new InvalidArgument("after: expected the `seq` of a delivery, or 0");
    if (removals !== undefined && typeof removals !== "boolean") {
      throw new InvalidArgument("removals: expected true or false");
    }
    this.#transport = transport;
    this.#after = after;
    const fields = present({ ...others, about: subjectsText(about), removals });
    request(WATCH_ROUTE, fields); // refuses a value that cannot be sent
    this.#fields = structuredClone(fields); // other filters would have other numbers
    this.#lifetime = follower(signal);
  }

  /** How many deliveries the node had purged before this watch could read them. */
  get missed(): number {
    return this.#missedBehind + this.#missedAhead;
  }

  /**
   * Subscribes, and returns the `seq` after which deliveries start. Whatever is shared from then on will arrive.
   * Without this call, the watch subscribes when its loop begins. Throws the signal's reason if that comes first.
   */
  ready(): Promise<Seq> {
    this.#start ??= this.#subscribeFirst();
    return this.#start;
  }

  /** Ends the watch and closes its connection, as `break` does. */
  close(): void {
    this.#lifetime.abort();
    this.#disconnect();
  }

  next(): Promise<IteratorResult<T, void>> {
    return this.#deliveries.next();
  }

  return(): Promise<IteratorResult<T, void>> {
    this.close(); // the generator alone would wait for a pending `next`
    return this.#deliveries.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async *#deliver(): AsyncGenerator<T, void> {
    const { signal } = this.#lifetime;
    try {
      await this.ready();
      for (;;) {
        const found = await this.#retrying(() => this.#nextFresh());
        if (signal.aborted) return;
        yield found as T;
      }
    } catch (error) {
      const isEndedByCaller = signal.aborted && !this.#hasFailed;
      if (!isEndedByCaller) throw error;
    } finally {
      this.close();
    }
  }

  async #subscribeFirst(): Promise<Seq> {
    try {
      await this.#retrying(() => this.#subscribe());
      return this.#after!;
    } catch (error) {
      this.#hasFailed = !this.#lifetime.signal.aborted;
      this.close();
      throw error;
    }
  }

  async #subscribe(): Promise<LineStream> {
    const asked = request(WATCH_ROUTE, present({ ...this.#fields, after: this.#after?.toString() }));
    const lines = new LineStream(this.#transport, asked, this.#lifetime.signal);
    this.#lines = lines;
    // The first answer may take long, because the node searches the stored memories for a new subscription.
    const maxSilenceMs = this.#hasSubscribed ? MAX_SILENCE_MS : undefined;
    const { watching, after, missed } = parseLine(await lines.read(maxSilenceMs));
    if (watching !== true || !isSeq(after)) throw new ProtocolError("the server did not confirm the watch");
    this.#after ??= after;
    this.#missedAhead = Math.max(this.#missedAhead, Number(missed ?? 0));
    this.#hasSubscribed = true;
    this.#confirmedAt = performance.now();
    return lines;
  }

  /** The next delivery or notice, from a new connection if it may have waited too long in this one. */
  async #nextFresh(): Promise<Delivery | RemovalNotice> {
    let maxWaitMs = MAX_WAIT_MS;
    for (;;) {
      const lines = this.#lines ?? (await this.#subscribe());
      const line = await freshLine(lines, maxWaitMs);
      if (line === undefined) {
        this.#disconnect();
        maxWaitMs = MAX_SECOND_WAIT_MS;
        continue;
      }
      this.#outage = undefined;
      const isKeepAlive = line.trim() === "";
      const found = isKeepAlive ? undefined : this.#accept(parseLine(line));
      if (found) return found;
    }
  }

  /** Moves the position to a line, and returns what to yield for it, if anything. */
  #accept({ seq, memory, removed }: Fields): Delivery | RemovalNotice | undefined {
    if (!isSeq(seq)) throw new ProtocolError("a line of the watch has no `seq`");
    const skipped = Number(BigInt(seq) - BigInt(this.#after!)) - 1;
    if (skipped < 0) return undefined;
    const passed = Math.min(skipped, this.#missedAhead);
    this.#missedAhead -= passed;
    this.#missedBehind += passed;
    this.#after = seq;
    if (memory) return { seq, id: (memory as MemoryInfo).id, memory: memory as MemoryInfo };
    if (this.#fields.removals && typeof removed === "string") return { seq, id: removed };
    return undefined; // a kind of line that the program has not asked for
  }

  async #retrying<Result>(attempt: () => Promise<Result>): Promise<Result> {
    const { signal } = this.#lifetime;
    for (;;) {
      signal.throwIfAborted();
      try {
        return await attempt();
      } catch (error) {
        this.#disconnect();
        signal.throwIfAborted();
        await sleep(this.#pauseAfter(error), signal);
      }
    }
  }

  /** The milliseconds until the next attempt. Throws the error if there should be none. */
  #pauseAfter(error: unknown): number {
    const code = error instanceof Refused ? error.code : "";
    const isResuming = this.#hasSubscribed;
    // The watch's own reconnections count towards both limits, and the node may still count the previous connection.
    if (isResuming && code === "rate_limited") return rateLimitPause(error as Refused);
    const isCrowded = isResuming && code === "too_many_watches";
    if (!(error instanceof NodeUnavailable || TRANSIENT.includes(code) || isCrowded)) throw error;
    const now = performance.now();
    if (this.#outage === undefined) {
      this.#outage = { deadline: now + this.#transport.timeoutMs, pauseMs: MIN_PAUSE_MS };
      if (isResuming) return 0; // a node that has ended the watch gives its reason to the next request
    }
    const { deadline, pauseMs } = this.#outage;
    if (now + pauseMs > deadline) throw error;
    this.#outage.pauseMs = Math.min(MAX_PAUSE_MS, pauseMs * 2);
    return pauseMs * (0.5 + Math.random() / 2);
  }

  #disconnect(): void {
    const hasWorked = this.#confirmedAt !== undefined && performance.now() - this.#confirmedAt > STABLE_MS;
    if (hasWorked) this.#outage = undefined;
    this.#confirmedAt = undefined;
    this.#lines?.close();
    this.#lines = undefined;
  }
}

/** The next line, or undefined if it may have waited for more than `maxWaitMs`. */
async function freshLine(lines: LineStream, maxWaitMs: number): Promise<string | undefined> {
  // Old lines may also be queued at the node, and a read that has to wait for them would take them for new.
  if (lines.waitedMs > maxWaitMs) return undefined;
  const line = await lines.read(MAX_SILENCE_MS);
  return lines.waitedMs > maxWaitMs ? undefined : line;
}

function isSeq(value: unknown): value is Seq {
  return (typeof value === "bigint" || Number.isSafeInteger(value)) && (value as Seq) >= 0;
}

/** Subjects travel as a JSON list, because the node does not split them at commas. */
function subjectsText(about: unknown): string | undefined {
  if (about === undefined) return undefined;
  const subjects = typeof about === "string" ? [about] : about;
  if (!Array.isArray(subjects) || subjects.length === 0 || subjects.some((each) => typeof each !== "string")) {
    throw new InvalidArgument("about: expected a text, or a list with at least one text");
  }
  return JSON.stringify(subjects);
}

function parseLine(line: string): Fields {
  try {
    return Object(JSON.parse(line, withBigints));
  } catch {
    // Without the parser's error, which quotes the text.
    throw new ProtocolError("a line of the watch is not JSON");
  }
}

function rateLimitPause({ body }: Refused): number {
  const untilEndMs = Number(body.retryAfter ?? 0) - Date.now();
  return Math.min(MAX_RATE_PAUSE_MS, Math.max(MIN_RATE_PAUSE_MS, untilEndMs));
}

/** A reviver that makes a bigint of an integer which a number cannot hold exactly. */
function withBigints(_key: string, value: unknown, context?: { source?: string }): unknown {
  const digits = context?.source ?? "";
  return typeof value === "number" && !Number.isSafeInteger(value) && /^-?\d+$/.test(digits) ? BigInt(digits) : value;
}
