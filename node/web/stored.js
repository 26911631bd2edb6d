/** How much is stored for the chosen agent and user, and the newest of it. */
import { html } from "./vendor/preact.js";
import { get } from "./api.js";
import { useMemory } from "./memory.js";
import { Answer, When, number, useAnswer } from "./parts.js";
import { mayListUsers } from "./scope.js";
import { T } from "./texts.js";
import { MemoryTable } from "./views/memories.js";

const NEWEST = 5;

export function Stored({ scope, me }) {
  const found = useAnswer(
    () =>
      Promise.all([
        get("/api/totals", scope.listed),
        get("/api/memories", { ...scope.listed, limit: NEWEST }),
        !scope.user && mayListUsers(me) && get("/api/users", { agent_id: scope.agent, limit: 1 }),
      ]),
    [],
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
