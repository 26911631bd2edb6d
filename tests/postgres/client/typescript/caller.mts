// Makes the calls that tests/e2e/privacy/interfaces.py sends as lines of JSON, and prints each result as a line.
import { createInterface } from "node:readline";

import { conversation, Mnemesh, UserRequired, withoutUser } from "mnemesh";

interface Call {
  method: string;
  arguments: unknown[];
  block: { user_id?: string | null };
  is_general: boolean;
}

const memory = new Mnemesh();
const client = memory as unknown as Record<string, (...given: unknown[]) => Promise<unknown>>;
const api = memory.api as unknown as typeof client;

function make(call: Call): Promise<unknown> {
  const owner = call.method in client ? client : api;
  const work = () => owner[call.method]!(...call.arguments);
  return call.is_general ? withoutUser(work) : conversation(call.block, work);
}

for await (const line of createInterface({ input: process.stdin })) {
  try {
    console.log(JSON.stringify(await make(JSON.parse(line))));
  } catch (error) {
    if (!(error instanceof UserRequired)) throw error;
    console.log(JSON.stringify({ code: error.code }));
  }
}
