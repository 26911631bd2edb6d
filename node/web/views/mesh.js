/** The other nodes as this one sees them, and what went between them. */
import { html } from "../vendor/preact.js";
import { get, getMetrics } from "../api.js";
import { readMetrics } from "../metrics.js";
import { Answer, Table, When, failed, number, short, useAnswer } from "../parts.js";
import { T } from "../texts.js";

const EVERY_S = 5;

/** Rows of the counters that the texts name, without zeros. */
function traffic(text) {
  const metrics = readMetrics(text);
  return Object.entries(T.mesh.counters).flatMap(([name, what]) =>
    (metrics.get(name) || [])
      .filter(({ value }) => value > 0)
      .map(({ labels, value }) => ({ what, kind: Object.values(labels).join(", "), value })),
  );
}

export default function Mesh() {
  const members = useAnswer(() => get("/api/members"), [], EVERY_S);
  const counted = useAnswer(async () => traffic(await getMetrics(...Object.keys(T.mesh.counters))), [], EVERY_S);
  return html`<div><h1>${T.mesh.title}</h1>
    <${Answer} of=${members}>${({ members: rows }) => html`<${Table}
      name=${T.mesh.title}
      rows=${rows}
      none=${T.mesh.none}
      columns=${[
        [T.mesh.node, (row) => html`<code title=${row.node_id}>${short(row.node_id)}</code>`],
        [T.mesh.status, (row) => html`<span class=${`state ${row.status}`}>${row.status}</span>`],
        [T.mesh.link, (row) => row.connection || "–"],
        [T.mesh.contact, (row) => html`<${When} at=${row.last_contact} />`],
        [T.mesh.projects, (row) => row.projects.join(", ")],
        [T.mesh.interests, (row) => row.profile_entries],
        [T.mesh.clock, (row) => row.clock_ahead_s],
        [T.mesh.skipped, (row) => Object.entries(row.skipped).map((each) => each.join(" ")).join(", ") || "–"],
      ]} />`}<//>
    ${!failed(members) && html`<h2>${T.mesh.traffic}</h2>
    <${Answer} of=${counted}>${(rows) => html`<${Table}
      name=${T.mesh.traffic}
      rows=${rows}
      none=${T.mesh.nothing}
      columns=${[
        [T.mesh.what, (row) => row.what],
        [T.mesh.kind, (row) => row.kind.replaceAll("_", " ")],
        [T.mesh.count, (row) => number(row.value)],
      ]} />`}<//>`}</div>`;
}
