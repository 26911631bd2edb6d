/** What every context says about a user. Each entry leads to the memory that it comes from. */
import { html } from "./vendor/preact.js";
import { get } from "./api.js";
import { Forget, useMemory } from "./memory.js";
import { Answer, Table, When, may, useAnswer } from "./parts.js";
import { T } from "./texts.js";

const P = T.profile;
const MAX_TOKENS = 32_000;

/** Shows every message that goes with an entry before it forgets them. */
function ForgetEntry({ row, scope, forgotten }) {
  const said = row.exchange.map((each) => html`<br /><q>${each.who ? `${each.who}: ` : ""}${each.content}</q>`);
  return html`<${Forget} path="/api/memory/forget" texts=${{ ...T.forgetting, ask: [P.forget, said] }}
    body=${{ ...scope.owner, ids: row.exchange.map((each) => each.id) }} forgotten=${forgotten} />`;
}

export function Profile({ scope, me, changed }) {
  const found = useAnswer(() => get("/api/profile", { ...scope.owner, max_tokens: MAX_TOKENS }), []);
  const [dialog, open] = useMemory(scope, me, found.reload, changed);
  const forgotten = () => [found.reload, changed].forEach((reload) => reload?.());
  return html`<div><${Answer} of=${found}>${({ entries, omitted }) => html`
    ${entries.length > 0 && html`<p class="quiet">${P.help}</p>`}
    <${Table} name=${P.title} rows=${entries} none=${P.none} columns=${[
      [P.entry, (row) => html`<div class="text">${row.content}</div>`, "main"],
      [P.kind, (row) => row.kind],
      [T.sessions.said, (row) => html`<${When} at=${row.created_at} />`],
      [T.memories.more, (row) => html`<button class="link" onClick=${() => open({ id: row.memory_id })}>${T.recall.details}</button>
        ${may(me, "forget") && row.exchange.length > 0 && html`<${ForgetEntry} key=${row.memory_id} row=${row} scope=${scope} forgotten=${forgotten} />`}`],
    ]} />
    ${omitted > 0 && html`<p class="quiet">${T.context.omitted(omitted)}</p>`}`}<//>${dialog}</div>`;
}
