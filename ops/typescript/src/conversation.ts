// The end user and the conversation that a function acts for, with everything that it starts or awaits.
import { asyncStorage } from "#local";

import { InvalidArgument } from "./errors.js";
import type { Fields } from "./request.js";

export interface Conversation {
  /** The key of the session, which `currentConversation` gives to the code that stores turns. */
  key?: string | undefined;
  /** The end user for whom every client acts that names none. */
  user_id?: string | undefined;
}

/** A call of `conversation` that has set a user. */
interface UserBlock {
  user_id: string;
  /** Work that outlives the call goes on acting for its user, but may name another, as a reused socket's next request does. */
  isOpen: boolean;
}

const storage = asyncStorage<{ key: string | undefined; block: UserBlock | undefined }>();

/**
 * Runs `work` for one end user in one conversation, and returns its result. Within it, every client that names no
 * user acts for this one, as with `forUser`, and a call that names another user is refused. An inner conversation
 * keeps the key or the user that it leaves out. To store a general memory from inside, use `withoutUser`.
 */
export async function conversation<T>(given: Conversation, work: () => T | Promise<T>): Promise<T> {
  if (typeof given !== "object" || given === null || typeof work !== "function") {
    throw new InvalidArgument("expected options and a function, as in conversation({ key, user_id }, async () => {})");
  }
  const { key, user_id, ...others } = given;
  for (const name in others) throw new InvalidArgument(`unknown option: ${name}`);
  for (const [name, value] of Object.entries({ key, user_id })) {
    if (value !== undefined && (typeof value !== "string" || !value.trim())) {
      throw new InvalidArgument(`${name}: expected a text that is not empty`);
    }
  }
  actingUser({ user_id }); // refuses another user than that of an outer conversation
  const outer = storage.getStore();
  const block = user_id === undefined ? undefined : { user_id, isOpen: true };
  try {
    return await storage.run({ key: key ?? outer?.key, block: block ?? outer?.block }, work);
  } finally {
    if (block) block.isOpen = false;
  }
}

/** Runs `work` without the user of the conversation around it. A client from `forUser` keeps its user. */
export function withoutUser<T>(work: () => T): T {
  const outer = storage.getStore();
  return outer ? storage.run({ key: outer.key, block: undefined }, work) : work();
}

/** The key and the user of the conversations around the caller. */
export function currentConversation(): Conversation {
  const current = storage.getStore();
  return { key: current?.key, user_id: current?.block?.user_id };
}

/** The user of a call with these fields. Throws if they name another than the conversation's. */
export function actingUser({ user_id, all_users }: Fields): unknown {
  const block = storage.getStore()?.block;
  if (block === undefined) return user_id;
  if (!all_users && (user_id ?? block.user_id) === block.user_id) return block.user_id;
  if (block.isOpen) {
    throw new InvalidArgument(
      "this call is inside a conversation of one user, and cannot act for another; enclose it in `withoutUser` if it has to",
    );
  }
  return user_id;
}
