/** Reads, places and lifts restrictions of memories on all nodes, in batches that this node accepts. */
import { get, post } from "../api.js";
import { withinRateLimit } from "../work.js";
import { changedOn, outcomesOf, resultOf } from "./outcome.js";
import { causeOf, inPieces } from "./search.js";
import { O } from "./texts.js";

const BATCH = 500;
const MOST_OF_A_NODE = 10_000;

async function restrictedAt(node) {
  const memories = [];
  let page = {};
  do {
    page = await get("/api/restrictions", { limit: 1000, node_id: node, cursor: page.nextCursor });
    memories.push(...page.memories.map((each) => ({ ...each, node })));
  } while (page.nextCursor);
  return { memories, members: page.members ?? {} };
}

/**
 * The restricted `memories`, each with its `node` unless that is this one, and `sentences` about the nodes that were not
 * read. After a search, only the `searched` nodes with matches are asked.
 */
export async function restrictedMemories(searched) {
  const own = await restrictedAt(undefined);
  const members = Object.entries(own.members).filter(([id]) => searched?.some((node) => node.id === id && node.matches.length) ?? true);
  const others = await Promise.allSettled(members.map(([id]) => restrictedAt(id)));
  const sentences = others.map(({ reason }, at) => reason && O.reach.missed({ name: members[at][1], why: causeOf(reason) }));
  const memories = [...own.memories, ...others.flatMap(({ value }) => value?.memories ?? [])];
  return { memories, sentences: sentences.filter(Boolean), hasMembers: members.length > 0 };
}

/** The last call has all that concerns other nodes, so that a node that is down is waited for once. */
async function inBatches(path, { memories = [], elsewhere, ...request }, report) {
  const bodies = inPieces(memories, BATCH).map((ids) => ({ memories: ids }));
  const last = { ...bodies.pop(), elsewhere, ...request };
  const answers = [];
  for (const body of [...bodies, last]) {
    const done = answers.length * BATCH;
    if (memories.length) report({ text: O.selection.progress(done, memories.length), done, of: memories.length });
    answers.push(await withinRateLimit(() => post(path, body), report));
  }
  return answers;
}

/** `fields` are those of a call, with any number of `memories`. Returns what `Outcome` shows. */
export async function restrict(fields, leftOut, report) {
  const answers = await inBatches("/api/restrictions", fields, report);
  const nodes = outcomesOf(answers);
  const count = answers.flatMap((each) => each.restricted).length + changedOn(nodes);
  return resultOf(O.restrict.done(count), nodes, (again) => restrict(fields, leftOut, again), leftOut);
}

/** `memories` are from `restrictedMemories`. Returns what `Outcome` shows. */
export async function lift(memories, report) {
  const idsOf = (some) => some.map((each) => each.id);
  const byNode = Map.groupBy(memories.filter((each) => each.node), (each) => each.node);
  const elsewhere = [...byNode].flatMap(([node, theirs]) => inPieces(idsOf(theirs), MOST_OF_A_NODE).map((ids) => ({ node_id: node, memories: ids })));
  const fields = { memories: idsOf(memories.filter((each) => !each.node)), elsewhere: elsewhere.length ? elsewhere : undefined };
  const answers = await inBatches("/api/restrictions/lift", fields, report);
  const nodes = outcomesOf(answers);
  const count = answers.flatMap((each) => each.lifted).length + changedOn(nodes);
  return resultOf(O.lift.done(count), nodes, (again) => lift(memories, again));
}
