// Takes the place of local.ts in browsers and edge runtimes, which have no files.
import { InvalidArgument } from "./errors.js";

export function asyncStorage() {
  return {
    getStore: () => undefined,
    run(): never {
      throw new InvalidArgument("this runtime has no AsyncLocalStorage; bind a client with `forUser` instead");
    },
  };
}

export function environment(): undefined {
  return undefined;
}

export function workspaceNode(): never {
  throw new InvalidArgument("this runtime cannot read a workspace; pass `url` and `token`");
}
