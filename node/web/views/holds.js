/** Who is held or restricted, which nodes have yet to confirm that, and the ways to end it. */
import { html, useState } from "../vendor/preact.js";
import { getAll } from "../api.js";
import { Orders, isOnItsWay, useReloadWhile } from "../officer/orders.js";
import { Outcome } from "../officer/outcome.js";
import { O } from "../officer/texts.js";
import { Answer, useAnswer } from "../parts.js";

const H = O.holds;

async function load() {
  const [holds, restrictions] = await Promise.all([getAll("/api/holds", "holds"), getAll("/api/restrictions/placed", "restrictions")]);
  return { holds, restrictions };
}

export default function Holds({ me }) {
  const found = useAnswer(load, []);
  useReloadWhile(Boolean(found.data) && isOnItsWay(found.data), found);
  const [result, show] = useState(null);
  const changed = async (outcome) => {
    await found.reload();
    show(outcome);
  };
  return html`<div><h1>${H.title}</h1>
    <p class="quiet">${H.about} <a href="#/erasures">${H.find}</a></p>
    <${Answer} of=${found}>${({ holds, restrictions }) => html`
      <${Outcome} result=${result} />
      <h2>${H.ofHolds.name}</h2>
      <${Orders} kind="holds" rows=${holds} none=${H.ofHolds.none} changed=${changed} me=${me} />
      <h2>${H.ofRestrictions.name}</h2>
      <${Orders} kind="restrictions" rows=${restrictions} none=${H.ofRestrictions.none} changed=${changed} me=${me} />`}<//></div>`;
}
