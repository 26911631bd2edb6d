/** Reads, places and lifts restrictions of this node's memories, in batches that the node accepts. */
import { getAll, post } from "../api.js";
import { withinRateLimit } from "../work.js";
import { inPieces } from "./search.js";
import { O } from "./texts.js";

const BATCH = 500;

export const restrictedMemories = () => getAll("/api/restrictions", "memories", { limit: 1000 });

async function inBatches(path, ids, report) {
  const answers = [];
  for (const memories of inPieces(ids, BATCH)) {
    const done = answers.length * BATCH;
    report({ text: O.selection.progress(done, ids.length), done, of: ids.length });
    answers.push(await withinRateLimit(() => post(path, { memories }), report));
  }
  return answers;
}

export const restrict = (ids, report) => inBatches("/api/restrictions", ids, report);

/** Returns a sentence about the result. */
export async function lift(ids, report) {
  const answers = await inBatches("/api/restrictions/lift", ids, report);
  return O.lift.done(answers.flatMap((each) => each.lifted).length);
}
