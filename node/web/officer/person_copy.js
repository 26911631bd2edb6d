/** Saves a person's copy of their data, which is the same ZIP file as the commands write. */
import { postForFile, save } from "../api.js";
import { withinRateLimit } from "../work.js";
import { O } from "./texts.js";

const C = O.copy;
const END_SIGNATURE = "PK\x05\x06";
const END_BYTES = 22;
const MOST_COMMENT_BYTES = 0xffff;

/** The comment at the end of a ZIP file. */
async function commentOf(file) {
  const tail = new Uint8Array(await file.slice(-(END_BYTES + MOST_COMMENT_BYTES)).arrayBuffer());
  const end = new TextDecoder("latin1").decode(tail).lastIndexOf(END_SIGNATURE);
  return new TextDecoder().decode(tail.subarray(end + END_BYTES));
}

/** Returns a sentence about the result as `said`, and `sentences` about the nodes that were not read. */
export async function saveCopy(path, body, report) {
  report({ text: C.asking });
  const file = await withinRateLimit(() => postForFile(path, body, (bytes) => report({ text: C.progress(bytes) })), report);
  const [first, ...missing] = (await commentOf(file)).split("\n");
  const count = Number.parseInt(first);
  if (count) save(file, "personal-data.zip");
  const nothing = missing.length ? C.nothingYet : C.nothing;
  return { said: count ? C.saved(count) : nothing, sentences: missing.length ? [...missing, C.incomplete] : [] };
}
