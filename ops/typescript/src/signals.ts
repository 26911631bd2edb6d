// Ties the steps of a call to the caller's AbortSignal, and leaves no listener on it afterwards.

/** What each signal aborts. They share one listener, since Node.js warns of more than ten. */
const followers = new WeakMap<AbortSignal, Set<AbortController>>();

function abortFollowers(this: AbortSignal): void {
  for (const each of followers.get(this) ?? []) each.abort(this.reason);
}

/** A controller that is aborted with `outer`. Abort it when its work ends, so that `outer` lets go of it. */
export function follower(outer: AbortSignal | undefined): AbortController {
  const inner = new AbortController();
  if (outer?.aborted) inner.abort(outer.reason);
  if (!outer || outer.aborted) return inner;
  const following = followers.get(outer) ?? new Set();
  followers.set(outer, following.add(inner));
  outer.addEventListener("abort", abortFollowers); // adding it again has no effect
  inner.signal.addEventListener("abort", () => {
    following.delete(inner);
    if (!following.size) outer.removeEventListener("abort", abortFollowers);
  });
  return inner;
}

/** Runs `work` with a controller that is aborted with `outer`, and when the work ends. */
export async function within<T>(outer: AbortSignal | undefined, work: (inner: AbortController) => Promise<T>) {
  outer?.throwIfAborted();
  const inner = follower(outer);
  try {
    return await work(inner);
  } finally {
    inner.abort();
  }
}

export function sleep(ms: number, outer: AbortSignal | undefined): Promise<void> {
  return within(outer, ({ signal }) =>
    new Promise<void>((resolve, reject) => {
      const timer = setTimeout(resolve, ms);
      signal.addEventListener("abort", () => {
        clearTimeout(timer);
        reject(signal.reason);
      });
    }),
  );
}
