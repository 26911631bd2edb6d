// One exchange through the guide's middleware: node chat.mjs MODEL_URL generate|stream USER SESSION PROMPT
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { generateText, jsonSchema, stepCountIs, streamText, tool, wrapLanguageModel } from "ai";

import { remembering } from "./remembering.mjs";

const [url, way, user, session, prompt] = process.argv.slice(2);
const provider = createOpenAICompatible({ name: "mock", baseURL: `${url}/v1` });
const request = {
  model: wrapLanguageModel({ model: provider("mock"), middleware: remembering(user, session) }),
  prompt,
  tools: { weather: tool({ inputSchema: jsonSchema({ type: "object" }), execute: async () => "Sunny" }) },
  stopWhen: stepCountIs(3),
};
console.log(way === "stream" ? await streamText(request).text : (await generateText(request)).text);
