/** The other nodes as this one sees them, and what went between them. */
import { html, useState } from "../vendor/preact.js";
import { getMetrics } from "../api.js";
import { Copies } from "../copies.js";
import { MeshDrawing, NodeName, useMesh } from "../mesh_drawing.js";
import { readMetrics } from "../metrics.js";
import { Answer, Marked, Table, When, failed, go, number, useAnswer } from "../parts.js";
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

const nearness = ({ nearness: of, projects }) =>
  Object.entries(of).map(([name, cosine]) => `${projects.length > 1 ? `${name} ` : ""}${cosine.toFixed(2)}`).join(", ");

const Quarantine = ({ of, mesh }) =>
  html`<li><strong>${of.node_id && html`${T.now.about.peer} <${NodeName} mesh=${mesh} id=${of.node_id} />: `}
    ${of.project && html`${T.now.about.project} <code>${of.project}</code>: `}${of.text}</strong>
    <p><${Marked} text=${of.todo} /></p></li>`;

function Walk({ id, me }) {
  const [asked, count] = useState(0); // the same id is read again
  const submit = (event) => {
    event.preventDefault();
    const memory = new FormData(event.target).get("memory").trim();
    if (memory === id) count(asked + 1);
    else go("mesh", { memory });
  };
  return html`<section><h2>${T.mesh.walk}</h2>
    <p class="quiet">${T.mesh.hops}</p>
    <form class="ask" onSubmit=${submit}>
      <label class="grow">${T.mesh.memory}<input name="memory" required pattern="\\s*[0-9a-fA-F\\-]{32,36}\\s*" title=${T.mesh.wholeId} defaultValue=${id} /></label>
      <button>${T.mesh.show}</button>
    </form>
    ${id && html`<${Copies} key=${asked} id=${id} me=${me} />`}</section>`;
}

export default function Mesh({ query, me }) {
  const members = useMesh();
  const mesh = members.data;
  const counted = useAnswer(async () => traffic(await getMetrics(...Object.keys(T.mesh.counters))), [], EVERY_S);
  return html`<div><h1>${T.mesh.title}</h1>
    <${Answer} of=${members}>${({ members: rows, quarantines, only_here: onlyHere }) => html`
      ${(rows.length > 0 || onlyHere > 0) && html`<p class=${onlyHere ? "fault" : "quiet"}>${T.mesh.onlyHere(onlyHere)}</p>`}
      <${MeshDrawing} mesh=${mesh} title=${T.mesh.drawing.title} />
      <${Table}
      name=${T.mesh.title}
      rows=${rows}
      none=${T.mesh.none}
      columns=${[
        [T.mesh.node, (row) => html`<${NodeName} mesh=${mesh} id=${row.node_id} />`, "lead"],
        [T.mesh.status, (row) => html`<span class=${`state ${row.status}`}>${row.status}</span>`],
        [T.mesh.link, (row) => (row.relay ? html`${T.mesh.via} <${NodeName} mesh=${mesh} id=${row.relay} />` : row.connection || (row.status === "alive" ? T.mesh.drawing.routes.onDemand : "–"))],
        [T.mesh.inStep, (row) => T.mesh.steps[row.in_step] ?? "–"],
        [T.mesh.backlog, (row) => number(row.backlog)],
        [T.mesh.deletions, ({ deletions }) => (deletions ? html`${T.mesh.whichDeletions(deletions)}, ${T.now.since} <${When} at=${deletions.since} />` : "–")],
        [T.mesh.contact, (row) => html`<${When} at=${row.last_contact} />`],
        [T.mesh.projects, (row) => row.projects.join(", ")],
        [T.mesh.interests, (row) => row.profile_entries],
        [T.mesh.nearness, (row) => nearness(row) || "–"],
        [T.mesh.clock, (row) => row.clock_ahead_s],
        [T.mesh.skipped, (row) => Object.entries(row.skipped).map((each) => each.join(" ")).join(", ") || "–"],
      ]} />
      ${rows.length > 0 && html`<p class="quiet">${T.mesh.aboutBacklog} ${T.mesh.near}</p>`}
      ${quarantines.length > 0 && html`<h2>${T.mesh.quarantines}</h2>
        <ul class="problems">${quarantines.map((each) => html`<${Quarantine} of=${each} mesh=${mesh} />`)}</ul>`}`}<//>
    ${!failed(members) && html`<h2>${T.mesh.traffic}</h2>
    <${Answer} of=${counted}>${(rows) => html`<${Table}
      name=${T.mesh.traffic}
      rows=${rows}
      none=${T.mesh.nothing}
      columns=${[
        [T.mesh.what, (row) => row.what, "lead"],
        [T.mesh.kind, (row) => row.kind.replaceAll("_", " ")],
        [T.mesh.count, (row) => number(row.value)],
      ]} />`}<//>
    <${Walk} me=${me} id=${query.get("memory") || ""} />`}</div>`;
}
