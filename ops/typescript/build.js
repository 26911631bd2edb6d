// Run by `npm pack`: generates the types from the Python code of this checkout, and compiles.
import { spawnSync } from "node:child_process";
import { copyFileSync, existsSync, rmSync } from "node:fs";
import { resolve } from "node:path";

const root = resolve("../..");
const environments = [process.env.VIRTUAL_ENV, `${root}/.venv`, `${root}/venv`].filter(Boolean);
const python =
  process.env.PYTHON ?? environments.map((each) => `${each}/bin/python`).find(existsSync) ?? "python3";

function run(command, words, hint, cwd) {
  // The standard output belongs to npm, which prints the name of the tarball there.
  const { status, error } = spawnSync(command, words, { cwd, stdio: ["ignore", 2, 2] });
  if (status === 0) return;
  console.error(`${command} failed${error ? ` (${error.code})` : ""}. ${hint}`);
  process.exit(1);
}

if (!existsSync("node_modules/typescript")) {
  // `npm pack --dry-run` would pass that setting on.
  const words = ["ci", "--include=dev", "--no-dry-run", "--ignore-scripts", "--no-audit", "--no-fund"];
  run("npm", words, "The build needs the TypeScript compiler from a package registry.");
}
run(
  python,
  ["-m", "ops.clients.typescript", resolve("src/generated")],
  "The build needs a Python with mnemesh installed: activate its environment, or set PYTHON.",
  root,
);
copyFileSync(`${root}/LICENSE`, "LICENSE");
rmSync("dist", { recursive: true, force: true });
run(process.execPath, ["node_modules/typescript/bin/tsc"], "The package does not compile.");
