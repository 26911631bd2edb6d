// Takes the place of local.ts in browsers and edge runtimes, which have no files.
import { InvalidArgument } from "./errors.js";

export const HAS_ASYNC_CONTEXT = false;

/** Its value lasts only until the first `await` of the function, which is enough for `withoutUser`. */
export function asyncStorage<T>() {
  let current: T | undefined;
  return {
    getStore: () => current,
    run<Result>(value: T, work: () => Result): Result {
      const outer = current;
      current = value;
      try {
        return work();
      } finally {
        current = outer;
      }
    },
  };
}

export function environment(): undefined {
  return undefined;
}

export function spoolFolder(): undefined {
  return undefined;
}

export function workspaceNode(): never {
  throw new InvalidArgument("this runtime cannot read a workspace; pass `url` and `token`");
}
