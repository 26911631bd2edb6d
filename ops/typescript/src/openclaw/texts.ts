// Tells a person's words and the model's answer from what OpenClaw writes around them.
import { REQUEST_TO_FORGET } from "../generated/hosts.js";
import { type Message, textOf } from "./host.js";

/** A message that OpenClaw has written, or into which it has put other conversations. */
const OF_OPENCLAW = /^\[OpenClaw |⟦openclaw:ctx⟧|\[Startup context loaded|<<<BEGIN_OPENCLAW_INTERNAL/;
/** A forwarded text among others. Nothing marks its end, so it reaches to the next queued message. */
const FORWARDED = /^\[Forwarded (?:from|message|image)[^\n]*\][^]*?(?=\n---\nQueued #\d|(?![^]))/gm;
const ADDITIONS = [
  /<file name=[^>]*>[^]*?(?:<<<END_EXTERNAL_UNTRUSTED_CONTENT[^>]*>>>\s*<\/file>|<\/file>(?![^]*<<<END_EXTERNAL))/g,
  /<<<EXTERNAL_UNTRUSTED_CONTENT[^]*?<<<END_EXTERNAL_UNTRUSTED_CONTENT[^>]*>>>/g,
  /^Use the following explicitly referenced skills[^]*?\nUser request:\n/g,
  FORWARDED,
  /^\[Queued messages while agent was busy\]\n|^---\nQueued #\d+[^\n]*\n/gm,
  /^(?:\[media attached[^\n]*\]|\[User sent media without caption\]|<media:\w+>)\s*/gm,
  /^(?:\[Sticker\b[^\n]*|\[Slack file: [^\n]*\]|\[\w+ [^\n\]]*unavailable[^\n\]]*\])$/gm,
  /^(?:📍|🛰 Live location:) -?\d+\.\d+, -?\d+\.\d+(?: ±\d+m)?$/gmu,
];
/** What OpenClaw has made of an attachment, perhaps with the caption. Only a transcript has the sender's words. */
const MEDIA_SECTION = /^(?=\[(?:Audio|Image|Video)(?: \d+\/\d+)?\]\n(?:User text|Transcript|Description):)/m;
const MEDIA_HEADINGS = /^\[(?:Audio|Image|Video)[^\n]*\n|^(?:User text|Transcript):(?:\n|$)/gm;
const DESCRIPTION = /^Description:\n[^]*/m;
const QUOTED_TRANSCRIPT = /^\[Audio transcript \(machine-generated, untrusted\)\]: ("(?:[^"\\\p{Cc}]|\\["\\bfnrt]|\\u\p{AHex}{4})*")/gmu;
/** What the model says instead of an answer, and what it writes into one for OpenClaw alone. */
const NOT_SAID = /^\s*NO_REPLY\s*$|\[\[\s*(?:reply_to|audio_as_voice)[^\]]*\]\]/gi;
const FILE_TO_SEND = /^[ \t]*MEDIA: *[`"']?(?:[/~.]|\w+:[/\\]).*$/gm;

/** What the person has said in a message; empty if nothing in it is certainly theirs. */
export function ownWords(message: string, isForwarded = false): string {
  if (isForwarded && message.search(FORWARDED) < 0) return "";
  const rest = ADDITIONS.reduce((text, addition) => text.replace(addition, ""), message);
  const words = withoutMediaSections(rest).replace(QUOTED_TRANSCRIPT, (_, quoted) => JSON.parse(quoted)).trim();
  return OF_OPENCLAW.test(words) ? "" : words;
}

function withoutMediaSections(text: string): string {
  if (!MEDIA_SECTION.test(text)) return text;
  const sections = text.split(MEDIA_SECTION).map((each) => each.replace(DESCRIPTION, "").replace(MEDIA_HEADINGS, ""));
  return sections.join("");
}

/** Whether this is the hidden note with which OpenClaw describes a prompt, and calls that a forwarded message. */
export function notesForwarding(note: Message | undefined): boolean {
  return note?.role === "custom" && textOf(note).includes("Forwarded message context: ⟦openclaw:ctx⟧");
}

export function spokenAnswer(reply: string): string {
  return reply.replace(NOT_SAID, "").replace(FILE_TO_SEND, "").trim();
}

export function asksToForget(text: string): boolean {
  return new RegExp(REQUEST_TO_FORGET).test(text.toLowerCase());
}
