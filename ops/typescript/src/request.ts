// Turns the fields of a call into an HTTP request. A value that JSON or a URL would change is an error.
import { InvalidArgument } from "./errors.js";
import { NOW_HEADER } from "./generated/routes.js";

export const NDJSON = "application/x-ndjson";

/** Only such requests state the zone, since looking it up is slow. */
const MAY_HAVE_DATE = /["=]\d{4}-\d\d-\d\d/;

export interface CallOptions {
  /** Cancels the call, which then throws the signal's reason. It may still take effect. */
  signal?: AbortSignal | undefined;
}

/** What a call does with memories. A change concerns those that exist, as `forget` does. */
export type Use = "read" | "store" | "change";

/** How an operation is sent. */
export interface Route {
  method: "GET" | "POST" | "DELETE";
  path: string;
  /** The media type of the request; without one, the fields are in the query string. */
  body?: string;
  /** The media type of the result. */
  answer: string;
  /** The fields that a client fills in for its agent and user. */
  context: string[];
  /** Whether `project` takes the place of `agent_id`, as in the erasure of a user. */
  agentOrProject: boolean;
  /** Whether a client that is bound to a user may call it. */
  forUsers: boolean;
  use: Use;
  /** Whether `requireUser` refuses it without a user. */
  needsUser: boolean;
  /** Whether it is a read that must be complete, even if it may have lost its block. */
  neverNarrowed: boolean;
  /** Whether it may be sent again after a lost answer. Any field in `unless` reverses that. */
  repeatable: boolean;
  unless: string[];
}

export type Fields = Record<string, unknown>;

export interface Request {
  route: Route;
  /** With the query string. */
  path: string;
  body: string | undefined;
  headers: Record<string, string>;
  isRepeatable: boolean;
}

/** The fields that have a value. */
export function present(fields: object): Fields {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value != null));
}

export function request(route: Route, fields: Fields): Request {
  const rest = { ...fields };
  let path = route.path.replace(/{(\w+)}/g, (_, name: string) => {
    const value = rest[name];
    delete rest[name];
    if (value === undefined || /^\.{0,2}$/.test(String(value))) {
      throw new InvalidArgument(`${name}: expected a name or an id`);
    }
    return urlText(name, value);
  });
  let body: string | undefined;
  if (route.body === NDJSON) {
    const { lines, ...others } = rest;
    if (!Array.isArray(lines)) throw new InvalidArgument("lines: expected an array");
    for (const name in others) throw new InvalidArgument(`unknown field: ${name}`);
    body = lines.map((line) => `${json("lines", line)}\n`).join("");
  } else if (route.body) {
    const pairs = Object.entries(rest).map(([name, value]) => `${json(name, name)}:${json(name, value)}`);
    body = `{${pairs.join(",")}}`;
  } else {
    const pairs = Object.entries(rest)
      .filter(([, value]) => !Array.isArray(value) || value.length > 0)
      .map(([name, value]) => `${urlText(name, name)}=${urlText(name, value)}`);
    if (pairs.length > 0) path += `?${pairs.join("&")}`;
  }
  const isRepeatable = route.repeatable !== route.unless.some((name) => name in fields);
  const headers: Record<string, string> = {};
  if (MAY_HAVE_DATE.test(body ?? path)) headers[NOW_HEADER] = localNow();
  return { route, path, body, headers, isRepeatable };
}

/** The present with its offset and zone, in which the node reads a date or a time that has no zone. */
function localNow(): string {
  const now = new Date();
  const eastMs = -now.getTimezoneOffset() * 60_000;
  const clock = new Date(now.getTime() + eastMs).toISOString().slice(0, 19);
  const offset = (eastMs < 0 ? "-" : "+") + new Date(Math.abs(eastMs)).toISOString().slice(11, 16);
  return `${clock}${offset}[${Intl.DateTimeFormat().resolvedOptions().timeZone}]`;
}

function urlText(name: string, value: unknown): string {
  // A list is sent with commas between its entries, or as JSON if an entry has a comma itself.
  if (Array.isArray(value) && !value.some((each) => String(each).includes(","))) {
    return value.map((each) => urlText(name, each)).join(",");
  }
  const text = typeof value === "string" ? value : json(name, value);
  try {
    return encodeURIComponent(value instanceof Date ? value.toISOString() : text);
  } catch (cause) {
    throw new InvalidArgument(`${name}: the text is not valid Unicode`, { cause });
  }
}

function json(name: string, value: unknown): string {
  try {
    return JSON.stringify(value, function (this: Fields, key, converted: unknown) {
      const given = this[key]; // as it was before its `toJSON`
      if (name === "messages" && isMedia(key, given)) return "";
      if (ArrayBuffer.isView(given)) return Array.from(given as Float32Array);
      if (given instanceof Set) return [...given];
      if (given instanceof Map) return Object.fromEntries(given);
      if (given instanceof Date && converted === null) throw new TypeError("the date is invalid");
      if (typeof given === "number" && !Number.isFinite(given)) {
        throw new TypeError(`${given} cannot be sent as JSON`);
      }
      if (typeof given === "function" || given instanceof Promise) {
        throw new TypeError("a function or a promise cannot be sent as JSON");
      }
      return converted;
    });
  } catch (cause) {
    throw new InvalidArgument(`${name}: ${(cause as Error).message}`, { cause });
  }
}

/** The node does not store the media in a message, and one photo could exceed its limit for a request. */
function isMedia(key: string, value: unknown): boolean {
  if (!["data", "url", "image", "image_url", "file_data", "base64"].includes(key)) return false;
  if (typeof value !== "string") return ArrayBuffer.isView(value);
  return value.length > 4096 && (value.startsWith("data:") || !/[^\w+/=-]/.test(value));
}
