/** What dry runs have counted on this node, by kind of record. */
import { html } from "../vendor/preact.js";
import { Table, number } from "../parts.js";
import { O } from "./texts.js";

const P = O.preview;

export function Preview({ plans }) {
  const total = (count) => plans.reduce((sum, plan) => sum + count(plan), 0);
  const descriptions = Object.assign({}, ...plans.map((plan) => plan.descriptions));
  const rows = Object.entries(descriptions).map(([tier, what]) => ({ what, count: total((plan) => plan.tiers[tier]) }));
  const held = total((plan) => plan.held);
  return html`<${Table} name=${P.title} rows=${rows} none=${P.none} columns=${[
      [P.title, (row) => row.what, "lead"],
      [P.count, (row) => number(row.count), "number"],
    ]} />
    ${held > 0 && html`<p class="fault">${P.held(held)}</p>`}`;
}
