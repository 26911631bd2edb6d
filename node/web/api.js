/** Requests to the node. The key stays in this tab: no address, cookie or disk has it. */
import { T } from "./texts.js";

const STORED = "mnemesh.key";

/** A refused request, with the status (0 without an answer), the code of the API, and when to try again. */
export class Refused extends Error {
  constructor(status, said, waitSeconds = 0) {
    super(said.error || T.refused(status));
    this.status = status;
    this.code = said.code;
    this.waitSeconds = waitSeconds;
  }
}

/** Event of the window: a request was refused because the key has ended. */
export const ENDED = "mnemesh.ended";

/** The key in the address, which is removed from it; null without one. */
export function takeKey() {
  const given = new URLSearchParams(location.hash.slice(1)).get("key");
  if (given) history.replaceState(null, "", `${location.pathname}#/now`);
  return given;
}

/** The key of this tab; "" without one. */
export const keptKey = () => sessionStorage.getItem(STORED) || "";

export function keepKey(key) {
  if (key) sessionStorage.setItem(STORED, key);
  else sessionStorage.removeItem(STORED);
}

async function ask(method, path, { query = {}, body, as = "json" } = {}) {
  const address = new URL(path, location.origin);
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined && value !== null && value !== "") address.searchParams.set(name, value);
  }
  const key = keptKey();
  const headers = key ? { Authorization: `Bearer ${key}` } : {};
  if (body) headers["Content-Type"] = "application/json";
  let answer;
  try {
    answer = await fetch(address, { method, headers, body: body && JSON.stringify(body) });
  } catch {
    throw new Refused(0, { error: T.unreachable });
  }
  if (answer.status === 401) dispatchEvent(new Event(ENDED));
  if (!answer.ok) throw new Refused(answer.status, await answer.json().catch(() => ({})), Number(answer.headers.get("Retry-After")));
  return as === "response" ? answer : answer[as]();
}

export const get = (path, query) => ask("GET", path, { query });
export const getText = (path) => ask("GET", path, { as: "text" });
export const getMetrics = (...names) => ask("GET", "/metrics", { query: { name: names.join() }, as: "text" });
export const remove = (path, query) => ask("DELETE", path, { query });
export const post = (path, body) => ask("POST", path, { body });

/** A file of unknown size. `progress` gets the number of bytes so far. */
export async function postForFile(path, body, progress) {
  const answer = await ask("POST", path, { body, as: "response" });
  let bytes = 0;
  const counter = new TransformStream({
    transform(piece, next) {
      progress((bytes += piece.length));
      next.enqueue(piece);
    },
  });
  try {
    return await new Response(answer.body.pipeThrough(counter)).blob();
  } catch {
    throw new Refused(0, { error: T.interrupted });
  }
}

/** The items under `field` of all pages of a list. */
export async function getAll(path, field, query = { limit: 200 }) {
  const items = [];
  let cursor;
  do {
    const page = await get(path, { ...query, cursor });
    items.push(...page[field]);
    cursor = page.nextCursor;
  } while (cursor);
  return items;
}

/** Save a blob as a file. */
export function save(blob, name) {
  const address = URL.createObjectURL(blob);
  const link = document.createElement("a");
  link.href = address;
  link.download = name;
  link.click();
  URL.revokeObjectURL(address);
}

/** Save the answer to a GET as a file. */
export const download = async (path, name) => save(await ask("GET", path, { as: "blob" }), name);
