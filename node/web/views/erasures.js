/** Erasures with their evidence, requests of persons, legal holds, and how long data is kept. */
import { html, useState } from "../vendor/preact.js";
import { download, get, getText } from "../api.js";
import { MeshDrawing, NodeName, useMesh } from "../mesh_drawing.js";
import { Answer, Fault, Marked, Table, When, failed, go, isWhole, may, useAnswer } from "../parts.js";
import { T } from "../texts.js";

const EVERY_S = 5;
const E = T.erasures;
const NAMES = { log: "log.jsonl", page: "certificate.html" };

/** The files that an erasure has by now. */
function filesOf({ certificate, closure, receipts }) {
  const has = { closure, receipts: receipts.of };
  return E.files.filter((file) => (file in has ? has[file] : certificate));
}

const TONES = { acked: "done", never_had: "done", expelled: "plain" };

const marksOf = (recipients) =>
  Object.fromEntries(recipients.map(({ node_id: id, status }) => [id, { note: E.answers[status] || status, tone: TONES[status] || "open" }]));

/** What is done, what is left and what to do, as text from the printable page. */
function Summary({ place, erasure: { state, addenda, receipts } }) {
  // Only the body is parsed, since this page's policy forbids the style in the head.
  const read = async () => new DOMParser().parseFromString((await getText(`${place}/page`)).split("</head>")[1], "text/html");
  const page = useAnswer(read, [place, state, addenda.length, receipts.have]);
  const inline = (item) => [...item.childNodes].map((part) => (part.localName === "code" ? html`<code>${part.textContent}</code>` : part.textContent));
  const block = (part) => {
    if (part.localName === "ul") return html`<ul>${[...part.children].map((item) => html`<li>${inline(item)}</li>`)}</ul>`;
    return part.localName === "h2" ? html`<h3>${part.textContent}</h3>` : html`<p><strong>${part.textContent}</strong></p>`;
  };
  return html`<${Answer} of=${page}>${(found) => [...found.getElementById("summary").children].map(block)}<//>`;
}

/** One erasure: who confirmed it, what it waits for, and its files. */
function Erasure({ id, me }) {
  const { data: mesh } = useMesh(may(me, "diagnostics") && isWhole(me));
  const place = `/api/erasures/${encodeURIComponent(id)}`;
  const found = useAnswer(() => get(place), [id], EVERY_S);
  const [fault, fail] = useState(null);
  const save = (file) =>
    download(`${place}/${file}`, NAMES[file] || `${file}.json`).then(
      () => fail(null),
      fail,
    );
  return html`<section aria-live="polite">
    <h2>${E.evidence} <code title=${id}>${id.slice(0, 11)}…</code></h2>
    <${Answer} of=${found}>${(one) => html`
      ${one.certificate && html`<${Summary} place=${place} erasure=${one} />`}
      <p>${one.receipts.of ? E.receipts(one.receipts) : E.alone}</p>
      ${one.waits_for && html`<p>${E.waits}: ${one.waits_for}</p>`}
      ${one.held.length > 0 && html`<p>${E.held}: ${one.held.length}</p>`}
      ${one.recipients.length > 0 && html`<${MeshDrawing} mesh=${mesh} title=${E.path} marks=${marksOf(one.recipients)} />
      <${Table} name=${E.evidence} rows=${one.recipients} none="" columns=${[
        [E.node, (row) => html`<${NodeName} mesh=${mesh} id=${row.node_id} />`],
        [E.status, (row) => E.answers[row.status] || row.status],
      ]} />`}
      <p class="row">${one.certificate && html`<button onClick=${() => save("page")}>${E.page}</button>`}
      ${filesOf(one).map(
        (file) => html`<button class="plain" onClick=${() => save(file)}>${file}</button>`,
      )}</p>`}<//>
    ${fault && html`<${Fault} fault=${fault} />`}
    <p class="quiet"><${Marked} text=${E.verify} /></p>
  </section>`;
}

/** What is kept for the whole node. */
function Registers() {
  const requests = useAnswer(() => get("/api/requests"), []);
  const holds = useAnswer(() => get("/api/holds"), []);
  const retention = useAnswer(() => get("/api/retention"), []);
  return html`<div>
    <h2>${E.requests}</h2>
    <${Answer} of=${requests}>${(found) => html`<${Table} name=${E.requests} rows=${found.requests} none=${E.noRequests} columns=${[
      [E.file, (row) => row.reference],
      [E.basis, (row) => row.basis],
      [E.received, (row) => html`<${When} at=${row.received_at} />`],
      [E.due, (row) => html`<${When} at=${row.due_at} />`],
    ]} />`}<//>
    <h2>${E.holds}</h2>
    <${Answer} of=${holds}>${(found) => html`<${Table} name=${E.holds} rows=${found.holds} none=${E.noHolds} columns=${[
      [E.covers, (row) => `${row.covers} ${row.name || row.memories || ""}`],
      [E.ground, (row) => row.ground],
      [E.placed, (row) => row.placed_by],
    ]} />`}<//>
    <h2>${E.retention}</h2>
    <${Answer} of=${retention}>${(found) => html`<${Table} name=${E.retention} rows=${found.retention} none="" columns=${[
      [E.category, (row) => row.category, "lead"],
      [E.purpose, (row) => row.purpose],
      [E.kept, (row) => `${row.kept}${row.note && row.note !== "-" ? `, ${row.note}` : ""}`],
      [E.due_now, (row) => row.due],
      [E.next, (row) => html`<${When} at=${row.next_run} />`],
    ]} />`}<//></div>`;
}

export default function Erasures({ query, me }) {
  const chosen = query.get("id");
  const erasures = useAnswer(() => get("/api/erasures"), [], EVERY_S);
  return html`<div><h1>${E.title}</h1>
    <${Answer} of=${erasures}>${(found) => html`<${Table} name=${E.title} rows=${found.erasures} none=${E.none} columns=${[
      [E.scope, (row) => `${row.kind || ""} ${row.name || ""}`.trim() || "–", "lead"],
      [E.state, (row) => html`<span class=${`state ${row.state}`}>${E.states[row.state] || E.running}</span>`],
      [E.asked, (row) => html`<${When} at=${row.requested_at} />`],
      [E.due, (row) => html`<${When} at=${row.due_by} />`],
      [E.evidence, (row) => html`<button class="link" aria-pressed=${row.erasure_id === chosen}
        onClick=${() => go("erasures", { id: row.erasure_id })}>${E.details}</button>`],
    ]} />`}<//>
    ${chosen && html`<${Erasure} id=${chosen} me=${me} />`}
    ${isWhole(me) && !failed(erasures) && html`<${Registers} />`}</div>`;
}
