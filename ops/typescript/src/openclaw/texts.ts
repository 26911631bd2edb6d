// Tells a person's words and the model's answer from what OpenClaw writes around them.
import { REQUEST_TO_FORGET } from "../generated/hosts.js";

/** A message that OpenClaw has written, or into which it has put other conversations. */
const OF_OPENCLAW = /^\[OpenClaw |⟦openclaw:ctx⟧|\[Startup context loaded|<<<BEGIN_OPENCLAW_INTERNAL/;
const ADDITIONS = [
  /<file name=[^>]*>[^]*?(?:<<<END_EXTERNAL_UNTRUSTED_CONTENT[^>]*>>>\s*<\/file>|<\/file>(?![^]*<<<END_EXTERNAL))/g,
  /<<<EXTERNAL_UNTRUSTED_CONTENT[^]*?<<<END_EXTERNAL_UNTRUSTED_CONTENT[^>]*>>>/g,
  /^Use the following explicitly referenced skills[^]*?\nUser request:\n/g,
  /^\[Queued messages while agent was busy\]\n|^---\nQueued #\d+[^\n]*\n/gm,
  /^(?:\[media attached[^\n]*\]|\[User sent media without caption\]|<media:\w+>)\s*/gm,
];
/** What the model says instead of an answer, and what it writes into one for OpenClaw alone. */
const NOT_SAID = /^\s*NO_REPLY\s*$|\[\[\s*(?:reply_to|audio_as_voice)[^\]]*\]\]/gi;

/** What the person has said in a message; empty if nothing in it is certainly theirs. */
export function ownWords(message: string): string {
  const words = ADDITIONS.reduce((text, addition) => text.replace(addition, ""), message).trim();
  return OF_OPENCLAW.test(words) ? "" : words;
}

export function spokenAnswer(reply: string): string {
  return reply.replace(NOT_SAID, "").trim();
}

export function asksToForget(text: string): boolean {
  return new RegExp(REQUEST_TO_FORGET).test(text.toLowerCase());
}
