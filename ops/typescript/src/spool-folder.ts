// The folder of a spool, for runtimes that have files.
import { createHash } from "node:crypto";
import { readdirSync, statSync } from "node:fs";
import { mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

import type { Folder } from "./spool.js";

const OUT_OF_REACH = ["ENOENT", "ENOTDIR", "EACCES"];

/** The time in the name of this process's last file, in nanoseconds. */
let lastNs = 0n;

/** The spool of a workspace that this user owns, else a folder of the user's own for the node at `place`. */
export function folderFor(workspace: string | undefined, place: string): Folder {
  if (workspace !== undefined && isOwn(join(workspace, "memory"))) return folderAt(join(workspace, "memory", "spool"));
  const state = process.env.XDG_STATE_HOME || join(homedir(), ".local", "state");
  return folderAt(join(state, "mnemesh", `spool-${createHash("sha256").update(place).digest("hex").slice(0, 12)}`));
}

function folderAt(path: string): Folder {
  return {
    path,
    names() {
      try {
        return readdirSync(path);
      } catch (error) {
        return unlessOutOfReach(error) ?? [];
      }
    },
    read: (name) => readFile(join(path, name), "utf8").catch(unlessOutOfReach),
    async add(suffix, text) {
      const nowNs = BigInt(Date.now()) * 1_000_000n;
      lastNs = nowNs > lastNs ? nowNs : lastNs + 1n;
      const file = join(path, `${String(lastNs).padStart(20, "0")}-${process.pid}-${suffix}`);
      await mkdir(path, { recursive: true, mode: 0o700 });
      try {
        await writeFile(`${file}.part`, text, { mode: 0o600, flag: "wx", flush: true });
        await rename(`${file}.part`, `${file}.json`);
      } finally {
        await rm(`${file}.part`, { force: true });
      }
    },
    remove: (name) => rm(join(path, name), { force: true }),
    pause: (ms) => setTimeout(ms, undefined, { ref: false }),
  };
}

function isOwn(folder: string): boolean {
  try {
    return statSync(folder).uid === process.geteuid?.();
  } catch (error) {
    return unlessOutOfReach(error) ?? false;
  }
}

function unlessOutOfReach(error: unknown): undefined {
  if (!OUT_OF_REACH.includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
  return undefined;
}
