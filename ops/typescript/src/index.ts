export { Mnemesh, Project } from "./client.js";
export type { ClientOptions, Options, Prompt } from "./client.js";
export { conversation, currentConversation, withoutUser } from "./conversation.js";
export type { Conversation, ConversationOptions } from "./conversation.js";
export { ClientError, InvalidArgument, NodeUnavailable, ProtocolError, Refused, UserRequired } from "./errors.js";
export type { AgentOptions, InviteOptions, ProjectErasureOptions } from "./project.js";
export type { CallOptions } from "./request.js";
export type { Delivery, RemovalNotice, Seq, Watch, WatchOptions } from "./watch.js";
export * from "./generated/types.js";
