// The end user and the conversation that a function acts for, with everything that it starts or awaits.
//
// Code that still has the async context of a block that has ended is either the block's own work in the background,
// or someone else's, such as the next event of a shared socket. Nothing tells the two apart. So what it writes is the
// user's, which keeps that out of everyone else's prompts, and it reads nothing of the user's.
import { asyncStorage, HAS_ASYNC_CONTEXT } from "#local";

import { InvalidArgument, UserRequired } from "./errors.js";
import type { Fields, Use } from "./request.js";

export interface Conversation {
  /** The key of the session, which `currentConversation` gives to the code that stores turns. */
  key?: string | undefined;
  /** The end user for whom every client acts that names none. */
  user_id?: string | undefined;
}

export interface ConversationOptions extends Conversation {
  /** With false, it ignores the blocks around it, as the block for a request or a job should. Default: true. */
  inherit?: boolean | undefined;
  /** Keeps the block open until this has settled too, for a function that returns before its work ends. */
  until?: PromiseLike<unknown> | undefined;
}

/** A call that has set a user or a key. That of `withoutUser` has no value. */
class Block {
  readonly value: string | undefined;
  readonly #outer: Block | undefined;
  #hasEnded = false;
  /** Its function has returned without a promise, as a middleware's `next()` does, so its work may still go on. */
  hasNoEnd = false;
  /** Code has read after its end, and so without its user. */
  hasMissedRead = false;

  constructor(value: string | undefined, outer: Block | undefined) {
    this.value = value;
    this.#outer = outer?.value === value ? ifOpen(outer) : undefined;
  }

  /** Whether this block is still running, or an outer one with the same value. */
  get isOpen(): boolean {
    return !this.#hasEnded || (this.#outer?.isOpen ?? false);
  }

  end(): void {
    this.#hasEnded = true;
  }
}

const MEMORY_FOR_NOBODY =
  "a memory is being stored without a user, so every user can read it. This process serves users, and may have lost " +
  "one in a callback or a queue. Pass `requireUser: true` to the client to refuse such calls, and store general " +
  "memories inside `withoutUser`.";
const LATE_READ =
  "a call reads after its conversation has ended, so it gets none of that user's memories. If the function of the " +
  "conversation returns before its work ends, as one that returns a stream does, pass `until`.";

const storage = asyncStorage<{ key: Block | undefined; user: Block | undefined }>();
const givenWarnings = new Set<string>();
let hasHadUser = false;

/**
 * Runs `work` for one end user in one conversation, and returns its result. Within it, every client that names no
 * user acts for this one, as with `forUser`, and a call that names another user is refused. An inner conversation
 * keeps the key or the user that it leaves out. To store a general memory from inside, use `withoutUser`.
 *
 * The block ends once the promise of `work` and `until` have settled; without either, it has no end. Code that outlives
 * it still stores for the user, but reads nothing of theirs.
 */
export async function conversation<T>(given: ConversationOptions, work: () => T | Promise<T>): Promise<T> {
  if (typeof given !== "object" || given === null || typeof work !== "function") {
    throw new InvalidArgument("expected options and a function, as in conversation({ key, user_id }, async () => {})");
  }
  if (!HAS_ASYNC_CONTEXT) {
    throw new InvalidArgument("this runtime has no AsyncLocalStorage; bind a client with `forUser` instead");
  }
  const { key, user_id, inherit = true, until } = checked(given);
  // Only its time matters. `finished(response)` is rejected whenever a visitor hangs up, perhaps while `work` runs.
  const untilSettled = until && Promise.allSettled([until]);
  if (inherit && user_id !== undefined) actingUser({ user_id }, "read"); // refuses another user than an outer block's
  hasHadUser ||= user_id !== undefined;
  const outer = inherit ? storage.getStore() : undefined;
  const ownKey = key === undefined ? undefined : new Block(key, outer?.key);
  const ownUser = user_id === undefined ? undefined : new Block(user_id, outer?.user);
  const end = () => {
    ownKey?.end();
    ownUser?.end();
  };
  let hasEnd = true;
  try {
    const result = storage.run({ key: ownKey ?? ifOpen(outer?.key), user: ownUser ?? ifOpen(outer?.user) }, work);
    hasEnd = typeof (result as Partial<PromiseLike<T>> | undefined)?.then === "function";
    return await result;
  } finally {
    if (untilSettled) void untilSettled.then(end);
    else if (hasEnd) end();
    else if (ownUser) ownUser.hasNoEnd = true;
  }
}

function checked(given: ConversationOptions): ConversationOptions {
  const { key, user_id, inherit, until, ...others } = given;
  for (const name in others) throw new InvalidArgument(`unknown option: ${name}`);
  for (const [name, value] of Object.entries({ key, user_id })) {
    if (value !== undefined && (typeof value !== "string" || !value.trim())) {
      throw new InvalidArgument(`${name}: expected a text that is not empty`);
    }
  }
  if (inherit !== undefined && typeof inherit !== "boolean") throw new InvalidArgument("inherit: expected true or false");
  if (until !== undefined && typeof until?.then !== "function") throw new InvalidArgument("until: expected a promise");
  return given;
}

/**
 * Runs `work` for nobody on purpose, also with `requireUser`, until it has returned or its promise has settled.
 * A client from `forUser` keeps its user, and the conversation keeps its key.
 */
export function withoutUser<T>(work: () => T): T {
  const outer = storage.getStore();
  const block = new Block(undefined, outer?.user);
  let result: T | undefined;
  try {
    result = storage.run({ key: outer?.key, user: block }, work);
    return result instanceof Promise ? (result.finally(() => block.end()) as T) : result;
  } finally {
    if (!(result instanceof Promise)) block.end();
  }
}

/** The key and the user of the open conversations around the caller. */
export function currentConversation(): Conversation {
  const current = storage.getStore();
  return { key: ifOpen(current?.key)?.value, user_id: ifOpen(current?.user)?.value };
}

/** The user of a call with these fields. Throws if they name another than the open conversation's. */
export function actingUser({ user_id, all_users }: Fields, use: Use): unknown {
  const block = storage.getStore()?.user;
  if (block?.value === undefined) return user_id;
  if (!block.isOpen) {
    const isLateWrite = user_id == null && !all_users && use !== "read";
    return isLateWrite ? block.value : user_id;
  }
  if (all_users || (user_id ?? block.value) !== block.value) {
    if (block.hasNoEnd) return user_id; // this may be someone else's work
    throw new InvalidArgument(
      "this call is inside a conversation of one user, and cannot act for another; enclose it in `withoutUser` if it has to",
    );
  }
  return block.value;
}

/** Whether the caller has the context of a user's block that has ended. */
export function hasOutlivedBlock(): boolean {
  const block = storage.getStore()?.user;
  return block?.value !== undefined && !block.isOpen;
}

/** Judges a call that has no user. Throws `UserRequired`, or may warn. */
export function checkMissingUser(use: Use, isRequired: boolean): void {
  const block = storage.getStore()?.user;
  const isWithoutUser = block?.isOpen && block.value === undefined;
  if (isWithoutUser) return;
  if (isRequired) {
    const cause = block === undefined ? "has no user" : "is outside the block that it came from";
    throw new UserRequired(
      `this call ${cause}, and the client has \`requireUser\`. Name its user with \`forUser\` or \`conversation\`, ` +
        "whose `until` keeps a block open, or enclose it in `withoutUser` if it concerns the general memories",
    );
  }
  if (use === "store" && hasHadUser) warnOnce(MEMORY_FOR_NOBODY);
  if (use === "read" && block?.value !== undefined) {
    block.hasMissedRead = true;
    warnOnce(LATE_READ);
  }
}

/** Before a put of items that names no user. After a read that has missed the user's item, it would lose their data. */
export function checkOverwrite(): void {
  if (!storage.getStore()?.user?.hasMissedRead) return;
  throw new UserRequired(
    "this call would replace a user's item after a read that could not see it, since their conversation has ended; " +
      "use a client from `forUser` for both",
  );
}

function ifOpen(block: Block | undefined): Block | undefined {
  return block?.isOpen ? block : undefined;
}

function warnOnce(text: string): void {
  if (givenWarnings.has(text)) return;
  givenWarnings.add(text);
  console.warn(`mnemesh: ${text} This warning is given once.`);
}
