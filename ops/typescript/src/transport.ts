// Sends requests, with the retries and the failover of the Python client.
//
// A repeatable request is sent again after a lost answer, or while the node is starting, stopping
// or without its database. Any other request is sent again only if it certainly had no effect.
// All attempts of a call carry the node's time from before the first, so a late one cannot undo a removal.
import { type ClientError, NodeUnavailable, ProtocolError, Refused, UserRequired } from "./errors.js";
import { LATE_WRITE, MAX_RESTARTS, NOT_ACTIVE, STAMPS_PER_MS, TIME_HEADER, TRANSIENT } from "./generated/routes.js";
import type { ErrorBody } from "./generated/types.js";
import { NDJSON, type Request } from "./request.js";
import { sleep, within } from "./signals.js";

export const MIN_PAUSE_MS = 50;
export const MAX_PAUSE_MS = 500;
/** While a request waits, the process is probed at this interval and must answer within `limit`. */
const WATCH = { alone: { every: 30_000, limit: 60_000 }, several: { every: 1_000, limit: 3_000 } };
const READY_MS = 3_000;
/** The time for which an address is tried alone, before the next one is tried as well. */
const HEAD_START_MS = 250;
/** Errors of a connection that was never made. */
const UNSENT = [
  ...["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "EHOSTUNREACH", "ENETUNREACH"],
  ...["UND_ERR_CONNECT_TIMEOUT", "ConnectionRefused"],
];
/** What a proxy answers when it has lost the node. */
const GATEWAY = [502, 503, 504];

/**
 * Options without which `fetch` gives up after five minutes, although an erasure may take longer.
 * The probes notice a node that has stopped. `timeout` is for Bun. Node.js takes the limits from its
 * global dispatcher, which has one key for each version of its handlers.
 */
const PATIENT: object = {
  timeout: false,
  dispatcher: {
    dispatch(options: object, handler: object): boolean {
      const shared = (version: number) => Reflect.get(globalThis, Symbol.for(`undici.globalDispatcher.${version}`));
      const dispatcher = ("onRequestStart" in handler && shared(2)) || shared(1);
      return dispatcher.dispatch({ ...options, headersTimeout: 0, bodyTimeout: 0 }, handler);
    },
  },
};

/** The processes of one node, and the credential for them. */
export interface Target {
  urls: string[];
  token: string | undefined;
}

/** The request may have reached the node, but no answer came back. */
class AnswerLost extends NodeUnavailable {}

export class Transport {
  /** How long a call waits for a node that is unreachable or not ready. */
  readonly timeoutMs: number;
  readonly #locate: () => Target;
  readonly #fetch: typeof fetch;
  /** The address that was last found ready. */
  #current: string | undefined;
  /** From the last response. */
  #nodeTime = "0";
  /** How far the node's clock is ahead, if by more than a second; undefined before its first answer. */
  clockOffsetMs: number | undefined;

  constructor(locate: () => Target, timeoutMs: number, send: typeof fetch | undefined) {
    this.#locate = locate;
    this.timeoutMs = timeoutMs;
    this.#fetch = (url, options) => (send ? send(url, options) : fetch(url, { ...options, ...PATIENT }));
  }

  async send(request: Request, signal: AbortSignal | undefined, timeoutMs = this.timeoutMs): Promise<unknown> {
    let deadline: number | undefined;
    let seen = this.#nodeTime;
    let mayBeStored = false;
    let restarts = 0;
    for (let pause = MIN_PAUSE_MS; ; pause = Math.min(MAX_PAUSE_MS, pause * 2)) {
      signal?.throwIfAborted();
      try {
        const { urls, token } = this.#locate();
        const url = this.#knownAddress(urls, request) ?? (this.#current = await this.#firstReady(urls, signal));
        if (!mayBeStored) seen = this.#nodeTime;
        return await this.#once(url, token, seen, request, urls.length > 1, signal);
      } catch (error) {
        signal?.throwIfAborted();
        // The only attempt was refused, so the call can begin again with the time of that refusal.
        const isLate = error instanceof Refused && error.code === LATE_WRITE;
        if (isLate && !mayBeStored && restarts++ < MAX_RESTARTS) continue;
        const isTransient = error instanceof Refused && TRANSIENT.includes(error.code);
        if (!isTransient && !(error instanceof NodeUnavailable)) throw error;
        this.#current = undefined;
        mayBeStored ||= error instanceof AnswerLost || (isTransient && error.code !== NOT_ACTIVE);
        if (!request.isRepeatable) {
          if (error instanceof AnswerLost) {
            throw new NodeUnavailable(`${error.message}; the call may have taken effect`, { cause: error });
          }
          if (isTransient && error.code !== NOT_ACTIVE) throw error;
        }
        deadline ??= performance.now() + timeoutMs;
        if (performance.now() + pause > deadline) throw error;
      }
      await sleep(pause * (0.5 + Math.random() / 2), signal);
    }
  }

  /**
   * The chunks of an endless answer, from one attempt. It throws NodeUnavailable when the answer ends.
   * The caller closes the connection by aborting `connection`, and must do so after an error too.
   */
  async *stream(request: Request, connection: AbortController): AsyncGenerator<Uint8Array, never> {
    const { signal } = connection;
    try {
      const { urls, token } = this.#locate();
      const url = this.#knownAddress(urls, request) ?? (this.#current = await this.#firstReady(urls, signal));
      const failed = (cause: unknown): never => {
        throw connectionError(url, signal.aborted ? signal.reason : cause);
      };
      this.#watch(url, urls.length > 1 ? WATCH.several : WATCH.alone, signal).catch((error) => connection.abort(error));
      const headers = { ...request.headers };
      if (token) headers.Authorization = `Bearer ${token}`;
      const response = await this.#respond(url + request.path, { headers, signal }).catch(failed);
      if (!response.ok || !response.body) throw statusError(url, response.status, await response.text().catch(failed));
      if (!response.headers.get("Content-Type")?.startsWith(request.route.answer)) {
        throw new ProtocolError(`the server at ${url} did not answer with JSON lines; is it a mnemesh node?`);
      }
      const reader = response.body.getReader();
      for (;;) {
        const { done, value } = await reader.read().catch(failed);
        if (done) throw new AnswerLost(`the node at ${url} closed the connection`);
        yield value;
      }
    } catch (error) {
      this.#current = undefined;
      throw error;
    }
  }

  /** The address that a request can use without asking which one is ready. */
  #knownAddress(urls: string[], request: Request): string | undefined {
    // A request that cannot be repeated has one attempt, so it waits until the node is ready.
    const known = urls.length === 1 && request.isRepeatable ? urls[0] : this.#current;
    return known && urls.includes(known) ? known : undefined;
  }

  async #once(
    url: string,
    token: string | undefined,
    seen: string,
    { route, path, body, headers: given }: Request,
    hasOthers: boolean,
    signal: AbortSignal | undefined,
  ): Promise<unknown> {
    const headers = { ...given };
    if (token) headers.Authorization = `Bearer ${token}`;
    if (route.body) headers[TIME_HEADER] = seen;
    if (route.body) headers["Content-Type"] = route.body;
    const { status, text, bytes } = await within(signal, async (call) => {
      this.#watch(url, hasOthers ? WATCH.several : WATCH.alone, call.signal).catch((error) => call.abort(error));
      try {
        return await this.#exchange(url + path, { method: route.method, headers, body, signal: call.signal });
      } catch (cause) {
        throw connectionError(url, cause);
      }
    });
    if (status < 200 || status >= 300) throw statusError(url, status, text);
    if (route.answer === "application/zip") return bytes;
    try {
      if (route.answer === NDJSON) return text.split("\n").filter(Boolean).map((line) => JSON.parse(line));
      return route.answer.endsWith("json") ? JSON.parse(text) : text;
    } catch {
      // Without the parser's error, which quotes the text.
      throw new ProtocolError(`the server at ${url} did not answer with JSON; is it a mnemesh node?`);
    }
  }

  /** Throws when the process stops answering. Only a second request tells that from a slow call. */
  async #watch(url: string, times: { every: number; limit: number }, signal: AbortSignal): Promise<never> {
    for (;;) {
      await sleep(times.every, signal);
      await this.#probe(`${url}/health`, times.limit, signal);
    }
  }

  async #firstReady(urls: string[], outer: AbortSignal | undefined): Promise<string> {
    return within(outer, async ({ signal }) => {
      const attempts = urls.map(async (url, index) => {
        await sleep(index * HEAD_START_MS, signal);
        const { status, text } = await this.#probe(`${url}/ready`, READY_MS, signal);
        if (status >= 500) throw new Error(errorBody(text)?.error ?? `status ${status}`);
        return url;
      });
      try {
        return await Promise.any(attempts);
      } catch (cause) {
        const reasons = (cause as AggregateError).errors.map((each, at) => `${urls[at]}: ${reasonOf(each)}`);
        throw new NodeUnavailable(`no node is ready at ${reasons.join("; ")}`, { cause });
      }
    });
  }

  #probe(url: string, limitMs: number, signal: AbortSignal) {
    return within(signal, (call) => {
      const timer = setTimeout(() => call.abort(new Error(`no answer within ${limitMs / 1000} s`)), limitMs);
      return this.#exchange(url, { signal: call.signal }).finally(() => clearTimeout(timer));
    });
  }

  async #exchange(url: string, options: RequestInit): Promise<{ status: number; text: string; bytes: Uint8Array }> {
    const response = await this.#respond(url, options);
    const bytes = new Uint8Array(await response.arrayBuffer());
    return { status: response.status, text: new TextDecoder().decode(bytes), bytes };
  }

  async #respond(url: string, options: RequestInit): Promise<Response> {
    // A redirect would send memories to an address that the caller did not choose.
    const sentAt = Date.now();
    const response = await this.#fetch(url, { ...options, redirect: "manual" });
    const stamp = response.headers.get(TIME_HEADER);
    if (stamp !== null) {
      this.#nodeTime = stamp;
      // The node has read its clock at some time between the request and the response.
      const nodeMs = Number(stamp) / STAMPS_PER_MS;
      const offsetMs = nodeMs - Math.min(Math.max(nodeMs, sentAt), Date.now());
      this.clockOffsetMs = Math.abs(offsetMs) > 1_000 ? Math.round(offsetMs) : 0;
    }
    return response;
  }
}

/** The error for a request whose connection failed. */
function connectionError(url: string, cause: unknown): ClientError {
  const reason = reasonOf(cause);
  if (/CERT|LEAF_SIGNATURE|WRONG_VERSION/.test(reason)) {
    return new ProtocolError(`the TLS handshake with ${url} failed: ${reason}`, { cause });
  }
  if (UNSENT.includes(reason)) return new NodeUnavailable(`no node is responding at ${url}: ${reason}`, { cause });
  return new AnswerLost(`the connection to ${url} was lost: ${reason}`, { cause });
}

/** The error for an answer whose status is not a success. */
function statusError(url: string, status: number, text: string): ClientError {
  const problem = errorBody(text);
  if (problem?.code === "user_required") return new UserRequired(problem.error);
  if (problem) return new Refused(status, problem);
  if (GATEWAY.includes(status)) return new AnswerLost(`the proxy at ${url} answered ${status}`);
  return new ProtocolError(`the server at ${url} answered ${status}, and not as a mnemesh node does`);
}

function errorBody(text: string): ErrorBody | undefined {
  try {
    const body = JSON.parse(text);
    return typeof body?.error === "string" && typeof body.code === "string" ? body : undefined;
  } catch {
    return undefined; // such as the error page of a proxy
  }
}

/** The code or message of the innermost error; `fetch` itself only says that it failed. */
function reasonOf(error: unknown): string {
  const { cause, code, message } = Object(error);
  if (typeof code === "string") return code;
  return cause ? reasonOf(cause) : String(message ?? error);
}
