/** Reads, places and lifts restrictions of memories on all nodes, in lists that this node accepts. */
import { get, post } from "../api.js";
import { withinRateLimit } from "../work.js";
import { changedElsewhere, resultOf } from "./outcome.js";
import { inPieces } from "./search.js";
import { O } from "./texts.js";

const MOST_LISTED = 10_000;

async function restrictedAt(node) {
  const memories = [];
  let page = {};
  do {
    page = await get("/api/restrictions", { limit: 1000, node_id: node, cursor: page.nextCursor });
    memories.push(...page.memories.map((each) => ({ ...each, node })));
  } while (page.nextCursor);
  return { memories, members: page.members ?? {} };
}

/** The restricted memories of this node and of the `searched` nodes with matches, each with its `node` unless that is this one. */
export async function restrictedMemories(searched) {
  const own = await restrictedAt(undefined);
  const members = Object.keys(own.members).filter((id) => searched.some((node) => node.id === id && node.matches.length));
  const others = await Promise.allSettled(members.map((id) => restrictedAt(id))); // one that has gone down leaves its matches unmarked
  return [...own.memories, ...others.flatMap(({ value }) => value?.memories ?? [])];
}

/** One call for each list of `items`, with the body that `bodyOf` makes of it. */
async function inLists(path, items, bodyOf, report) {
  const answers = [];
  for (const list of inPieces(items, MOST_LISTED)) {
    const done = answers.length * MOST_LISTED;
    report({ text: O.selection.progress(done, items.length), done, of: items.length });
    answers.push(await withinRateLimit(() => post(path, bodyOf(list)), report));
  }
  return answers;
}

/** `bodyOf` gives the request for some of the `matches`. Returns what `Outcome` shows. */
export async function restrict(matches, bodyOf, leftOut, report) {
  const answers = await inLists("/api/restrictions", matches, bodyOf, report);
  const count = answers.flatMap((each) => each.restricted).length + changedElsewhere(answers);
  return resultOf(O.restrict.done(count), answers, leftOut);
}

function liftBody(memories) {
  const idsOf = (some) => some.map((each) => each.id);
  const here = idsOf(memories.filter((each) => !each.node));
  const byNode = Map.groupBy(memories.filter((each) => each.node), (each) => each.node);
  const elsewhere = [...byNode].map(([node, theirs]) => ({ node_id: node, memories: idsOf(theirs) }));
  return { memories: here.length ? here : undefined, elsewhere: elsewhere.length ? elsewhere : undefined };
}

/** `memories` are from `restrictedMemories`. Returns what `Outcome` shows. */
export async function lift(memories, report) {
  const answers = await inLists("/api/restrictions/lift", memories, liftBody, report);
  const count = answers.flatMap((each) => each.lifted).length + changedElsewhere(answers);
  const stay = answers.every((each) => each.complete) ? memories.length - count : 0;
  return resultOf(O.lift.done(count), answers, stay > 0 ? [O.lift.stay(stay)] : []);
}
