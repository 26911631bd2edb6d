// The end user and the conversation that a function acts for, with everything that it starts or awaits.
//
// Code that still has the async context of a block that has ended is either the block's own work in the background,
// or someone else's, such as the next event of a shared socket. Nothing tells the two apart. So what it writes is the
// user's, which keeps that out of everyone else's prompts, and its reads are refused.
//
// A callback on a shared queue may have no block at all. So once the process has had a user's block, a read
// without a user is a visitor's. It gets nothing private.
import { asyncStorage, HAS_ASYNC_CONTEXT } from "#local";

import { InvalidArgument, UserRequired } from "./errors.js";
import type { Fields, Use } from "./request.js";

export interface Conversation {
  /** The key of the session, which `currentConversation` gives to the code that stores turns. */
  key?: string | undefined;
  /** The end user for whom every client acts that names none. */
  user_id?: string | undefined;
}

export interface ConversationOptions {
  /** The key of the session, which `currentConversation` gives to the code that stores turns. */
  key?: string | undefined;
  /** The end user. With `undefined` or `null` the block is a visitor's, who reads what all users read. */
  user_id?: string | null | undefined;
  /** With false, a block without the option `user_id` ignores the blocks around it too. Default: true. */
  inherit?: boolean | undefined;
  /** Keeps the block open until this has settled too, for a function that returns before its work ends. */
  until?: PromiseLike<unknown> | undefined;
}

/** A call that has set a user or a key. A visitor's has no value, nor has that of `withoutUser`. */
class Block {
  readonly value: string | undefined;
  /** It has no user on purpose, unlike the block of a visitor. */
  readonly isGeneral: boolean;
  readonly #outer: Block | undefined;
  #hasEnded = false;
  /** Its function has returned without a promise, as a middleware's `next()` does, so its work may still go on. */
  hasNoEnd = false;

  constructor(value: string | undefined, outer: Block | undefined, isGeneral = false) {
    this.value = value;
    this.isGeneral = isGeneral;
    this.#outer = outer?.value === value && outer?.isGeneral === isGeneral ? ifOpen(outer) : undefined;
  }

  /** Whether this block is still running, or an outer one with the same value. */
  get isOpen(): boolean {
    return !this.#hasEnded || (this.#outer?.isOpen ?? false);
  }

  end(): void {
    this.#hasEnded = true;
  }
}

/** The user id of everyone who is not logged in. The node stores nothing for it. */
export const VISITOR = "mnemesh:visitor";

const storage = asyncStorage<{ key: Block | undefined; user: Block | undefined }>();
let hasHadUser = false;

/**
 * Runs `work` for one end user in one conversation, and returns its result. Within it, every client that names no
 * user acts for this one, as with `forUser`, and a call that names another user is refused. A block with the option
 * `user_id` starts afresh, whatever its value. One without it keeps the user and the key of the block around it. To store
 * a general memory from inside, use `withoutUser`.
 *
 * The block ends once the promise of `work` and `until` have settled; without either, it has no end. Code that outlives
 * it still stores for the user, but its reads throw `UserRequired`.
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
  const setsUser = "user_id" in given;
  hasHadUser ||= setsUser;
  const outer = storage.getStore();
  const inherited = inherit && !setsUser ? outer : undefined;
  const ownKey = key === undefined ? undefined : new Block(key, outer?.key);
  const ownUser = setsUser ? new Block(user_id ?? undefined, outer?.user) : undefined;
  const end = () => {
    ownKey?.end();
    ownUser?.end();
  };
  let hasEnd = true;
  try {
    const result = storage.run({ key: ownKey ?? ifOpen(inherited?.key), user: ownUser ?? ifOpen(inherited?.user) }, work);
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
  for (const [name, value] of Object.entries({ key, user_id: user_id ?? undefined })) {
    if (value !== undefined && (typeof value !== "string" || !value.trim())) {
      throw new InvalidArgument(`${name}: expected a text that is not empty`);
    }
  }
  if (inherit !== undefined && typeof inherit !== "boolean") throw new InvalidArgument("inherit: expected true or false");
  if (until !== undefined && typeof until?.then !== "function") throw new InvalidArgument("until: expected a promise");
  return given;
}

/**
 * Runs `work` for nobody on purpose, and marks its writes as general, until it has returned or its promise has settled.
 * A client from `forUser` keeps its user, and the conversation keeps its key.
 */
export function withoutUser<T>(work: () => T): T {
  const outer = storage.getStore();
  const block = new Block(undefined, outer?.user, true);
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
  if (block === undefined || block.isGeneral) return user_id;
  if (block.value === undefined) return user_id != null || all_users || use === "store" ? user_id : VISITOR;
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

/** Whether a call without a user may be the work of a block of a user or a visitor. */
export function mayHaveLostBlock(): boolean {
  return hasHadUser && !isWithoutUser();
}

/** Whether the caller is inside `withoutUser`. */
export function isWithoutUser(): boolean {
  return ifOpen(storage.getStore()?.user)?.isGeneral ?? false;
}

/** Throws `UserRequired` for a call without a user, if it may have lost one. */
export function checkMissingUser(use: Use, isRequired: boolean): void {
  if (isWithoutUser()) return;
  const isVisitor = storage.getStore()?.user?.isGeneral === false;
  let cause: string;
  if (hasOutlivedBlock()) cause = "is outside the conversation that it came from";
  else if (isRequired) cause = "has no user, and the client has `requireUser`";
  else if (use === "store" && isVisitor) throw new UserRequired("a visitor stores nothing; name the user of this write, or skip it");
  else if (use === "store" && hasHadUser) cause = "has no user, and this process serves users";
  else return;
  throw new UserRequired(
    `this call ${cause}. Name its user with \`forUser\` or \`conversation\`, whose \`until\` keeps a block open, or ` +
      "enclose it in `withoutUser` if it concerns the general memories",
  );
}

function ifOpen(block: Block | undefined): Block | undefined {
  return block?.isOpen ? block : undefined;
}
