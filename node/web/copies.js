/** Which nodes hold a memory, and the walks of its diffs as this node recorded them. */
import { html } from "./vendor/preact.js";
import { get } from "./api.js";
import { MeshDrawing, NodeName, useMesh } from "./mesh_drawing.js";
import { Answer, Table, When, may, short, useAnswer } from "./parts.js";
import { T } from "./texts.js";

const C = T.copies;
const code = (id) => (id ? html`<code title=${id}>${short(id)}</code>` : "–");

const TONES = { stored: "done", purged: "done", possible: "open", none: "plain" };

/** What each node has to do with the memory. */
function marksOf({ holders, home, receivedFrom }, ownId) {
  const marks = {};
  for (const id of receivedFrom) marks[id] = { note: C.notes.sender, tone: "done" };
  for (const { node_id: id, state } of holders) marks[id] ??= { note: C.notes[state], tone: TONES[state] };
  if (home) marks[home] = { note: home === ownId ? C.notes.own : C.notes.home, tone: "done" };
  return marks;
}

function interestText({ interest, similarity, threshold }) {
  if (!interest) return "–";
  const name = C.sources[interest.source]?.(interest.agent) ?? C.unnamed;
  return similarity === null ? name : `${name} (${C.numbers(similarity, threshold)})`;
}

/** Which interest of each member and of each local agent the memory matches. Only admins may ask. */
function Reasons({ id, mesh }) {
  const found = useAnswer(() => get(`/api/memory/${encodeURIComponent(id)}/deliveries`), [id]);
  const columns = [
    [C.verdict, (row) => C.verdicts[row.verdict] || row.verdict],
    [C.interest, interestText],
    [C.reason, (row) => row.reason],
  ];
  return html`<h3>${C.reasons}</h3><${Answer} of=${found}>${({ members, agents }) => html`
    <${Table} name=${C.reasons} rows=${[...agents, ...members]} none=${C.noReasons} columns=${[
      [C.to, (row) => (row.agent ? C.localAgent(row.agent) : html`<${NodeName} mesh=${mesh} id=${row.node_id} />`)],
      ...columns,
    ]} />`}<//>`;
}

const isUnknown = ({ home, holders, deliveries, receivedFrom }) => !home && ![holders, deliveries, receivedFrom].flat().length;

export function Copies({ id, me }) {
  const { data: mesh } = useMesh();
  const found = useAnswer(() => get(`/api/memory/${encodeURIComponent(id)}/copies`), [id]);
  return html`<${Answer} of=${found}>${({ holders, deliveries, hasMore, ...origin }) => isUnknown(found.data) ? html`<p class="quiet">${C.unknown}</p>` : html`
    ${!origin.home && html`<p class="quiet">${C.notStored}</p>`}
    <${MeshDrawing} mesh=${mesh} title=${C.path} marks=${marksOf({ holders, ...origin }, mesh?.own.node_id)} />
    ${origin.home && may(me, "admin") && html`<${Reasons} id=${id} mesh=${mesh} />`}
    <h3>${C.holders}</h3>
    <${Table} name=${C.holders} rows=${holders} none=${C.noHolders} columns=${[
      [T.mesh.node, (row) => html`<${NodeName} mesh=${mesh} id=${row.node_id} />`],
      [C.copy, (row) => C.states[row.state]],
    ]} />
    <h3>${C.deliveries}</h3>
    ${hasMore && html`<p class="quiet">${C.newest(deliveries.length)}</p>`}
    <${Table} name=${C.deliveries} rows=${deliveries} none=${C.noDeliveries} columns=${[
      [C.diff, (row) => code(row.diff_id)],
      [C.to, (row) => row.agent_id || html`<${NodeName} mesh=${mesh} id=${row.node_id} />`],
      [T.mesh.kind, (row) => C.results[row.status] || row.status],
      [T.memory.when, (row) => html`<${When} at=${row.at} />`],
    ]} />`}<//>`;
}
