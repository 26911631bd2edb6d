/** How long data is kept: the operator's rules, and the periods of the node's own records. */
import { html } from "./vendor/preact.js";
import { get } from "./api.js";
import { Answer, Table, When, useAnswer } from "./parts.js";
import { T } from "./texts.js";

const E = T.erasures;
const DAY_MS = 86_400_000;

const isRule = (row) => "oldest" in row;
const kept = (row) => `${row.kept}${row.note && row.note !== "-" ? `, ${row.note}` : ""}`;
const nextRun = (row) => html`<${When} at=${row.next_run} />`;

/** An age in days, because "3 months ago" cannot be compared with a TTL of 90 days. */
function oldest(row) {
  const days = Math.floor((Date.now() - new Date(row.oldest)) / DAY_MS);
  if (!row.oldest || days < 2) return html`<${When} at=${row.oldest} />`;
  return html`<time datetime=${row.oldest} title=${new Date(row.oldest).toLocaleString("en-GB")}>${E.daysAgo(days)}</time>`;
}

function Tables({ found }) {
  const rules = found.retention.filter(isRule);
  return html`<div>
    ${found.paused && html`<div class="warning" role="alert"><p>${E.paused(found.paused)}</p></div>`}
    ${rules.length > 0 && html`<p class="quiet">${E.aboutRules}</p>`}
    <${Table} name=${E.rules} rows=${rules} none=${E.noRules} columns=${[
      [E.category, (row) => (row.warning ? `${row.category} (${row.warning})` : row.category), "lead"],
      [E.kept, kept],
      [E.oldest, oldest],
      [E.due_now, (row) => row.due, "number"],
      [E.heldNow, (row) => row.held, "number"],
      [E.next, nextRun],
    ]} />
    <details class="folded"><summary>${E.retention}</summary>
    <${Table} name=${E.retention} rows=${found.retention.filter((row) => !isRule(row))} none="" columns=${[
      [E.category, (row) => row.category, "lead"],
      [E.purpose, (row) => row.purpose],
      [E.kept, kept],
      [E.due_now, (row) => row.due, "number"],
      [E.heldNow, (row) => row.held, "number"],
      [E.next, nextRun],
    ]} /></details></div>`;
}

export function Retention() {
  const retention = useAnswer(() => get("/api/retention"), []);
  return html`<div><h2>${E.rules}</h2><${Answer} of=${retention}>${(found) => html`<${Tables} found=${found} />`}<//></div>`;
}
