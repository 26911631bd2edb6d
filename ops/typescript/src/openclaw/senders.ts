// Tells whose run this is. In doubt it is nobody's, which reads and stores nothing personal.
//
// | session key                          | a sender's message             | a message without a sender |
// |--------------------------------------|--------------------------------|----------------------------|
// | agent:main:telegram:direct:111       | the sender's, if it is private | nobody's                   |
// | agent:main:telegram:group:-1005      | the group's, if wanted         | nobody's                   |
// | agent:main:main, …:dashboard:…       | nobody's                       | the owner's, if not shared |
// | any other, such as a job or a hook's | nobody's                       | nobody's                   |
import { changesForEveryone, changesForMainSession } from "./config.js";
import type { Config, RunDetails, Settings } from "./host.js";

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
/**
 * The channels whose direct chats have only one person and the bot. Some are missing on purpose: iMessage and Google Chat
 * can call a chat of several people direct, anyone can take a nickname on IRC, and A2A, Raft and Reef connect programs.
 */
const PRIVATE_DMS = [
  ...["discord", "feishu", "line", "matrix", "mattermost", "msteams", "nextcloud-talk", "nostr", "signal", "slack"],
  ...["sms", "synology-chat", "telegram", "whatsapp", "zalo"],
];

/** Whether a session gets no memory at all, not even the team's findings. */
export function isLeftOut(sessionKey: string, settings: Settings): boolean {
  return sessionKey.includes(":incognito-") || (GROUP.test(sessionKey) && !settings.groups);
}

/** Whose run this is, provided that `changesForPrivacy` finds nothing. */
export function senderOf(details: RunDetails, settings: Settings): Sender | undefined {
  const { sessionKey = "", channel = OWN_CHANNEL, senderId, chatId } = details;
  if (!isFromPerson(details) || isLeftOut(sessionKey, settings)) return undefined;
  if (channel === OWN_CHANNEL) return OWNERS.test(sessionKey) ? { userId: settings.owner ?? "owner" } : undefined;
  if (!senderId) return undefined;
  const person = `${channel}:${senderId}`;
  if (isDirect(sessionKey)) return { userId: person };
  if (GROUP.test(sessionKey) && chatId) return { userId: `${channel}:group:${chatId}`, speaker: person };
  return undefined;
}

/** What the operator has to change before a person's message gets a memory, because others could read along. */
export function changesForPrivacy(details: RunDetails, settings: Settings, config: Config): string[] {
  const { sessionKey = "", channel = OWN_CHANNEL, agentId = "main" } = details;
  if (!isFromPerson(details)) return [];
  const changes = changesForEveryone(config);
  // The tools of the main session can read every other session of its agent, unless their visibility is `self`.
  const hasOwnSession = isDirect(sessionKey) || GROUP.test(sessionKey);
  const isHiddenFromMain = hasOwnSession && config.tools?.sessions?.visibility === "self";
  if (!isHiddenFromMain) changes.push(...changesForMainSession(config, agentId));
  const privateDms = [...PRIVATE_DMS, ...(settings.private_dms ?? [])];
  if (isDirect(sessionKey) && channel !== OWN_CHANNEL && !privateDms.includes(channel)) {
    changes.push(`add ${channel} to the plugin's setting private_dms if its direct chats always have only one person`);
  }
  return changes;
}

/** The id of a group may itself begin with `dm:`. */
function isDirect(sessionKey: string): boolean {
  return DIRECT.test(sessionKey) && !GROUP.test(sessionKey);
}

/** A subagent's report has the trigger `user` too, but says where it comes from. */
function isFromPerson({ trigger, inputProvenance }: RunDetails): boolean {
  return trigger === "user" && (inputProvenance?.kind ?? "external_user") === "external_user";
}
