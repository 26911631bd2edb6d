// What only a program on Node.js, Bun or Deno has: its environment, the node of a workspace, and async context.
import { AsyncLocalStorage } from "node:async_hooks";
import { readFileSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";

import { InvalidArgument, NodeUnavailable } from "./errors.js";
import type { Destination, Folder } from "./spool.js";
import { folderFor } from "./spool-folder.js";
import type { Target } from "./transport.js";

export const HAS_ASYNC_CONTEXT: boolean = true;

export function asyncStorage<T>(): Pick<AsyncLocalStorage<T>, "getStore" | "run"> {
  return new AsyncLocalStorage<T>();
}

export function environment(name: string): string | undefined {
  return process.env[name] || undefined;
}

/**
 * Returns a function that finds the node of a workspace. It reads the files for each request,
 * because the port and the credential can change whenever the node starts.
 */
export function workspaceNode(given: string | undefined): () => Target {
  const folder = workspaceFolder(given);
  return () => {
    checkOwner(folder);
    const [url, boundUrl, token, pid] = ["http", "http.bound", "credential", "pid"].map((name) =>
      read(join(folder, ".daemon", name)),
    );
    // After a crash the files remain, and another program may have the port.
    if (!url || !isRunning(Number(pid))) {
      throw new NodeUnavailable(`no node is running in ${folder}; start it with \`mnemesh up\``);
    }
    // The credential is valid only on loopback. With HTTPS, `fetch` needs the certificate's name.
    const isOnLoopback = boundUrl !== undefined && /^http:\/\/(127\.|\[::1\])/.test(boundUrl);
    return { urls: [isOnLoopback ? boundUrl : url], token };
  };
}

/** The folder in which writes wait for the node at these addresses, or else for that of the workspace. */
export function spoolFolder({ urls, workspace }: Pick<Destination, "urls" | "workspace">): Folder | undefined {
  if (urls) return folderFor(undefined, urls.toSorted().join(","));
  const folder = workspaceFolder(workspace);
  return folderFor(folder, folder);
}

function workspaceFolder(given: string | undefined): string {
  const named = given ?? environment("MNEMESH_WORKSPACE") ?? savedLocation() ?? "~/.mnemesh";
  return resolve(named.replace(/^~(?=$|\/)/, homedir));
}

function savedLocation(): string | undefined {
  const file = join(homedir(), ".config", "mnemesh", "location.json");
  const text = read(file);
  if (text === undefined) return undefined;
  const fault = `${file}: expected {"workspace": "<path>"}`;
  let workspace: unknown;
  try {
    workspace = JSON.parse(text).workspace;
  } catch (cause) {
    throw new InvalidArgument(fault, { cause });
  }
  if (typeof workspace !== "string") throw new InvalidArgument(fault);
  return workspace;
}

/** Whoever can change the workspace decides where memories and tokens are sent. */
function checkOwner(folder: string): void {
  let found;
  try {
    found = statSync(folder);
  } catch (cause) {
    const advice = "create one with `mnemesh init`, or pass `url`";
    throw new InvalidArgument(`no workspace at ${folder}; ${advice}`, { cause });
  }
  if (found.uid !== 0 && found.uid !== process.geteuid?.()) {
    throw new InvalidArgument(`${folder} belongs to another user; pass \`url\` and \`token\``);
  }
  if (found.mode & 0o022) {
    throw new InvalidArgument(`${folder} is writable by other users; run \`chmod go-w\` on it`);
  }
}

function read(file: string): string | undefined {
  try {
    return readFileSync(file, "utf8").trim();
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === "ENOENT") return undefined;
    throw new InvalidArgument(`${file} cannot be read (${code})`, { cause });
  }
}

function isRunning(pid: number): boolean {
  try {
    return pid > 0 && process.kill(pid, 0); // signal 0 only tests for the process
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "ESRCH";
  }
}
