/** Erasures with their ticket, their state in plain words, and what is left. */
import { html } from "./vendor/preact.js";
import { Table, When, go } from "./parts.js";
import { T } from "./texts.js";

const E = T.erasures;
const TONES = { erased: "good", "documents disagree": "fault", "erased in part": "fault" };

export const ErasureTable = ({ rows, chosen }) => html`<${Table} name=${E.title} rows=${rows} none=${E.none} columns=${[
  [E.ticket, (row) => html`<bdi class="ticket">${row.ticket || "–"}</bdi>`, "lead"],
  [E.concerns, E.subject],
  [E.state, (row) => html`<strong class=${`state ${TONES[row.outcome] || ""}`}>${row.outcome}</strong>`],
  [E.confirmed, (row) => E.confirmations[row.confirmed] ?? "–"],
  [E.left, (row) => html`<div>${row.left.length ? row.left.map((each) => html`<div>${each}</div>`) : "–"}</div>`],
  [E.asked, (row) => html`<${When} at=${row.requested_at} />`],
  [E.due, (row) => html`<${When} at=${row.due_by} />`],
  [E.details, (row) => (row.erasure_id === chosen
    ? html`<span class="quiet">${E.shown}</span>`
    : html`<button class="link" onClick=${() => go("erasures", { id: row.erasure_id })}>${E.details}</button>`), "action"],
]} />
  ${rows.some((row) => row.kind === "user") && html`<p class="quiet">${E.onlyItsScope}</p>`}`;
