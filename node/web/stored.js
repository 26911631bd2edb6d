/** How much is stored for the chosen agent and user, and the newest of it. */
import { html, useEffect, useRef } from "./vendor/preact.js";
import { get } from "./api.js";
import { useMemory } from "./memory.js";
import { Answer, When, number, useAnswer } from "./parts.js";
import { mayListUsers } from "./scope.js";
import { T } from "./texts.js";
import { MemoryTable } from "./views/memories.js";

const NEWEST = 5;
const EVERY_MS = 5000;
const TIME_SHARE = 0.05; // counting a large store takes the node at most this share of its time

/** As `useAnswer`, but loaded again every few seconds, and less often if that is slow. */
function useRefreshed(load) {
  const due = useRef(Infinity);
  const found = useAnswer(async () => {
    const begun = performance.now();
    due.current = Infinity;
    try {
      return await load();
    } finally {
      due.current = begun + (performance.now() - begun) / TIME_SHARE;
    }
  }, []);
  useEffect(() => {
    const timer = setInterval(() => document.hidden || performance.now() < due.current || found.reload(), EVERY_MS);
    return () => clearInterval(timer);
  }, []);
  return found;
}

export function Stored({ scope, me }) {
  const found = useRefreshed(() =>
    Promise.all([
      get("/api/totals", scope.listed),
      get("/api/memories", { ...scope.listed, limit: NEWEST }),
      !scope.user && mayListUsers(me) && get("/api/users", { agent_id: scope.agent, limit: 1 }),
    ]),
  );
  const [dialog, open] = useMemory(scope, me, found.reload);
  const tile = (view, count) => html`<a href=${`#/${view}?${new URLSearchParams({ agent: scope.agent })}`}>
    <span>${T.views[view]}</span><strong>${number(count)}</strong></a>`;
  return html`<div class="stored"><${Answer} of=${found}>${([totals, { memories }, users]) => html`
    <div class="tiles">
      ${tile("memories", totals.memories)}${users && tile("users", users.total)}${tile("sessions", totals.sessions)}
      <div><span>${T.sessions.active}</span><strong><${When} at=${totals.active_at} /></strong></div>
    </div>
    <h2>${T.now.newest}</h2>
    <${MemoryTable} rows=${memories} scope=${scope} open=${open} none=${T.memories.none} />`}<//>${dialog}</div>`;
}
