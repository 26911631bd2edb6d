// The parts of OpenClaw's plugin API that the plugin uses. Declaring them here spares the build a large dependency.

/** As in openclaw.plugin.json, against which OpenClaw checks them. */
export interface Settings {
  project?: string;
  name?: string;
  workspace?: string;
  url?: string;
  token?: string;
  owner?: string;
  groups?: boolean;
  share?: boolean;
  private_dms?: string[];
  visibility?: "private" | "global";
  max_tokens?: number;
}

/** Which chats share a session. */
export interface Routing {
  scope?: string;
  dmScope?: string;
  groupScope?: string;
}

/** The settings in openclaw.json that decide who can read a conversation. */
export interface Config {
  session?: Routing;
  bindings?: { agentId?: string; session?: Routing }[];
  agents?: { defaults?: { startupContext?: { enabled?: boolean } } };
  hooks?: { internal?: { enabled?: boolean; entries?: Record<string, { enabled?: boolean }> } };
  plugins?: { slots?: { memory?: string } };
  tools?: { sessions?: { visibility?: string } };
}

export interface Message {
  role: string;
  content?: string | { type: string; text?: string }[];
  timestamp?: number | string | undefined;
  idempotencyKey?: string;
  stopReason?: string;
  model?: string;
}

export interface RunDetails {
  runId?: string;
  agentId?: string;
  sessionKey?: string;
  sessionId?: string;
  trigger?: string;
  inputProvenance?: { kind: string };
  channel?: string;
  chatId?: string;
  senderId?: string;
}

export interface PromptEvent {
  prompt: string;
  currentUserMessage?: string;
  messages: Message[];
}

export interface EndEvent {
  messages: Message[];
  success: boolean;
}

export interface Tool {
  name: string;
  label: string;
  description: string;
  parameters: object;
  execute(callId: string, parameters: Record<string, unknown>): Promise<{ content: object[]; details: object }>;
}

export interface PluginApi {
  /** As it was when the plugin was loaded. */
  config: Config;
  runtime?: { config: { current(): Config } };
  pluginConfig?: Settings;
  logger: { warn(text: string): void; error(text: string): void };
  on(hook: "before_prompt_build", handler: (event: PromptEvent, details: RunDetails) => Promise<object | undefined>): void;
  on(
    hook: "before_message_write",
    handler: (event: { message: Message }, details: Pick<RunDetails, "sessionKey">) => { message: Message } | undefined,
  ): void;
  on(hook: "llm_input", handler: (event: { historyMessages: Message[] }, details: RunDetails) => void): void;
  on(hook: "agent_end", handler: (event: EndEvent, details: RunDetails) => Promise<void>): void;
  registerTool(
    factory: (details: Pick<RunDetails, "agentId" | "sessionKey">) => Tool[] | null,
    options: { names: string[] },
  ): void;
}

export function textOf({ content = "" }: Message): string {
  if (typeof content === "string") return content;
  return content.flatMap((part) => (part.type === "text" ? [part.text] : [])).join("\n\n");
}
