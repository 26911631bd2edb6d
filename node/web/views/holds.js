/** This node's legal holds and restrictions, and the ways to release and lift them. */
import { html, useState } from "../vendor/preact.js";
import { getAll, remove } from "../api.js";
import { lift, restrictedMemories } from "../officer/restrictions.js";
import { O } from "../officer/texts.js";
import { Answer, Table, may, number, useAnswer } from "../parts.js";
import { Confirm, withinRateLimit } from "../work.js";

const H = O.holds;

/**
 * A table whose rows each have a button that asks, runs `end` for the row, and loads the rows again.
 * `texts` gives the texts of the question for a row, and `end` returns a sentence about its result.
 */
function Endable({ load, texts, end, me, columns, ...table }) {
  const found = useAnswer(load, []);
  const [chosen, choose] = useState(null);
  const [said, say] = useState("");
  const act = async (_, report) => {
    say(await end(chosen, report));
    await found.reload();
    choose(null);
  };
  const button = (row) => html`<button class="link" aria-label=${texts(row).title} onClick=${() => choose(row)}>${texts(row).open}</button>`;
  return html`<h2>${table.name}</h2>
    <p role="status">${said}</p>
    ${chosen && html`<${Confirm} key=${texts(chosen).title} texts=${texts(chosen)} act=${act} cancel=${() => choose(null)} />`}
    <${Answer} of=${found}>${(rows) => html`
      <${Table} ...${table} rows=${rows} columns=${[...columns, may(me, "erase") && [H.action, button, "action"]]} />`}<//>`;
}

async function release({ hold }, report) {
  await withinRateLimit(() => remove(`/api/holds/${hold}`), report);
  return H.released(hold);
}

/** The restricted memories by the call that restricted them, which gave them all one time; newest first. */
async function restrictions() {
  const byTime = Map.groupBy(await restrictedMemories(), (each) => each.restricted_at);
  return [...byTime].map(([at, memories]) => ({ at, memories })).sort((a, b) => b.at.localeCompare(a.at));
}

const moment = (at) => `${at.slice(0, 19).replace("T", " ")} UTC`;
const liftTexts = ({ at, memories }) => ({ ...O.lift, title: H.liftOf(moment(at)), open: H.lift, ask: `${O.lift.ask(memories.length)} ${H.usersStay}` });

export default function Holds({ me }) {
  return html`<div><h1>${H.title}</h1>
    <p class="quiet">${H.about} <a href="#/erasures?tab=person">${H.find}</a></p>
    <${Endable} me=${me} name=${H.holds} none=${H.noHolds} load=${() => getAll("/api/holds", "holds")} texts=${H.release} end=${release} columns=${[
      [H.number, (row) => row.hold],
      [H.covers, H.covered, "lead"],
      [H.ground, (row) => O.holdGrounds[row.ground]],
      [H.by, (row) => html`<bdi class="ticket">${row.placed_by}</bdi>`],
      [H.placed, (row) => html`<time>${row.placed_at.slice(0, 10)}</time>`],
      [H.review, (row) => html`<time>${row.review_at?.slice(0, 10) ?? "–"}</time>`],
    ]} />
    <${Endable} me=${me} name=${H.restrictions} none=${H.noRestrictions} load=${restrictions} texts=${liftTexts}
      end=${(row, report) => lift(row.memories.map((each) => each.id), report)} columns=${[
        [H.restricted, (row) => html`<time>${moment(row.at)}</time>`, "lead"],
        [H.memories, (row) => number(row.memories.length), "number"],
        [H.agents, (row) => [...new Set(row.memories.map((each) => each.agent))].sort().join(", ")],
      ]} /></div>`;
}
