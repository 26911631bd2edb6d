// Tells whose run this is. In doubt it is nobody's, which reads and stores nothing personal.
//
// | session key                          | a sender's message     | a message without a sender |
// |--------------------------------------|------------------------|----------------------------|
// | agent:main:telegram:direct:111       | the sender's           | nobody's                   |
// | agent:main:telegram:group:-1005      | the group's, if wanted | nobody's                   |
// | agent:main:main, …:dashboard:…       | nobody's               | the owner's                |
// | any other, such as a job or a hook's | nobody's               | nobody's                   |
import type { RunDetails, Settings } from "./host.js";

/** The user for whom memories are stored. In a group that is the group, and a member speaks. */
export interface Sender {
  userId: string;
  speaker?: string;
}

const DIRECT = /^agent:[^:]+:(?:[^:]+:){0,2}(?:direct|dm):/;
const GROUP = /^agent:[^:]+:(?:[^:]+:){1,2}(?:group|channel):/;
const OWNERS = /^agent:[^:]+:(?:main$|dashboard:)/;
/** The channel of OpenClaw's own web page, terminal and command line. */
const OWN_CHANNEL = "webchat";

/** Whether a session gets no memory at all, not even the team's findings. */
export function isLeftOut(sessionKey: string, settings: Settings): boolean {
  return sessionKey.includes(":incognito-") || (GROUP.test(sessionKey) && !settings.groups);
}

/** `isMainShared`: other people's messages may be in the main session, and so their prompts have its replies. */
export function senderOf(details: RunDetails, settings: Settings, isMainShared: boolean): Sender | undefined {
  const { sessionKey = "", channel = OWN_CHANNEL, senderId, chatId } = details;
  if (!isFromPerson(details) || isLeftOut(sessionKey, settings)) return undefined;
  if (channel === OWN_CHANNEL) {
    return OWNERS.test(sessionKey) && !isMainShared ? { userId: settings.owner ?? "owner" } : undefined;
  }
  if (!senderId) return undefined;
  const person = `${channel}:${senderId}`;
  if (DIRECT.test(sessionKey)) return { userId: person };
  if (GROUP.test(sessionKey) && chatId) return { userId: `${channel}:group:${chatId}`, speaker: person };
  return undefined;
}

/** A subagent's report has the trigger `user` too, but says where it comes from. */
export function isFromPerson({ trigger, inputProvenance }: RunDetails): boolean {
  return trigger === "user" && (inputProvenance?.kind ?? "external_user") === "external_user";
}
