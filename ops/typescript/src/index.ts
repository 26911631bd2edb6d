export { Mnemesh } from "./client.js";
export type { ClientOptions, Options, Prompt } from "./client.js";
export { ClientError, InvalidArgument, NodeUnavailable, ProtocolError, Refused } from "./errors.js";
export { Project } from "./project.js";
export type { AgentOptions, InviteOptions } from "./project.js";
export type { CallOptions } from "./request.js";
export * from "./generated/types.js";
