/** Which nodes hold a memory, and the walks of its diffs as this node recorded them. */
import { html } from "./vendor/preact.js";
import { get } from "./api.js";
import { Answer, Table, When, short, useAnswer } from "./parts.js";
import { T } from "./texts.js";

const C = T.copies;
const code = (id) => (id ? html`<code title=${id}>${short(id)}</code>` : "–");

export function Copies({ id }) {
  const found = useAnswer(() => get(`/api/memory/${encodeURIComponent(id)}/copies`), [id]);
  return html`<${Answer} of=${found}>${({ holders, deliveries, hasMore }) => html`
    <h3>${C.holders}</h3>
    <${Table} name=${C.holders} rows=${holders} none=${C.noHolders} columns=${[
      [T.mesh.node, (row) => code(row.node_id)],
      [C.copy, (row) => C.states[row.state]],
    ]} />
    <h3>${C.deliveries}</h3>
    ${hasMore && html`<p class="quiet">${C.newest(deliveries.length)}</p>`}
    <${Table} name=${C.deliveries} rows=${deliveries} none=${C.noDeliveries} columns=${[
      [C.diff, (row) => code(row.diff_id)],
      [C.to, (row) => row.agent_id || code(row.node_id)],
      [T.mesh.kind, (row) => C.results[row.status] || row.status],
      [T.memory.when, (row) => html`<${When} at=${row.at} />`],
    ]} />`}<//>`;
}
