/** What every context says about a user. Each entry leads to the memory that it comes from. */
import { html } from "./vendor/preact.js";
import { get } from "./api.js";
import { useMemory } from "./memory.js";
import { Answer, Table, When, useAnswer } from "./parts.js";
import { T } from "./texts.js";

const P = T.profile;
const MAX_TOKENS = 32_000;

export function Profile({ scope, me, changed }) {
  const found = useAnswer(() => get("/api/profile", { ...scope.owner, max_tokens: MAX_TOKENS }), []);
  const [dialog, open] = useMemory(scope, me, found.reload, changed);
  return html`<div><${Answer} of=${found}>${({ entries, omitted }) => html`
    ${entries.length > 0 && html`<p class="quiet">${P.help}</p>`}
    <${Table} name=${P.title} rows=${entries} none=${P.none} columns=${[
      [P.entry, (row) => html`<div class="text">${row.content}</div>`, "main"],
      [P.kind, (row) => row.kind],
      [T.sessions.said, (row) => html`<${When} at=${row.created_at} />`],
      [T.memories.more, (row) => html`<button class="link" onClick=${() => open({ id: row.memory_id })}>${T.recall.details}</button>`, "action"],
    ]} />
    ${omitted > 0 && html`<p class="quiet">${T.context.omitted(omitted)}</p>`}`}<//>${dialog}</div>`;
}
