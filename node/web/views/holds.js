/** Legal holds and restrictions, and the ways to release and lift them. */
import { html, useState } from "../vendor/preact.js";
import { getAll, remove } from "../api.js";
import { LeftOut, Outcome, outcomesOf, resultOf } from "../officer/outcome.js";
import { lift, restrictedMemories } from "../officer/restrictions.js";
import { O } from "../officer/texts.js";
import { Answer, Table, may, number, useAnswer } from "../parts.js";
import { Confirm, withinRateLimit } from "../work.js";

const H = O.holds;

/**
 * A table whose rows each have a button that asks, runs `end` for the row, and then `reload`.
 * `texts` gives the texts of the question for a row, and `end` returns its result.
 */
function Endable({ texts, end, reload, me, columns, ...table }) {
  const [chosen, choose] = useState(null);
  const [result, show] = useState(null);
  const ended = async (outcome) => {
    show(outcome);
    await reload();
    choose(null);
  };
  const act = async (_, report) => ended(await end(chosen, report));
  const button = (row) => html`<button class="link" aria-label=${texts(row).title} onClick=${() => choose(row)}>${texts(row).open}</button>`;
  return html`<h2>${table.name}</h2>
    <${Outcome} result=${result} show=${ended} />
    ${chosen && html`<${Confirm} key=${texts(chosen).title} texts=${texts(chosen)} act=${act} cancel=${() => choose(null)} />`}
    <${Table} ...${table} columns=${[...columns, may(me, "erase") && [H.action, button, "action"]]} />`;
}

async function release({ hold }, report) {
  const answer = await withinRateLimit(() => remove(`/api/holds/${hold}`), report);
  return resultOf(H.released(hold), outcomesOf([answer]), (again) => release({ hold }, again));
}

/** The restricted memories by the call that restricted them, which gave them all one time on all nodes; newest first. */
async function restrictions() {
  const { memories: all, ...ofMembers } = await restrictedMemories();
  const byTime = Map.groupBy(all, (each) => each.restricted_at);
  return { rows: [...byTime].map(([at, memories]) => ({ at, memories })).sort((a, b) => b.at.localeCompare(a.at)), ...ofMembers };
}

const moment = (at) => `${at.slice(0, 19).replace("T", " ")} UTC`;
const liftRow = ({ memories }, report) => lift(memories, report);
const liftTexts = ({ at, memories }) => ({ ...O.lift, title: H.liftOf(moment(at)), open: H.lift, ask: `${O.lift.ask(memories.length)} ${H.usersStay}` });

/** Nothing waits for a node that a release has missed, so the release can be repeated here. */
const Released = ({ holds, ...given }) => holds.length > 0 && html`
  <${Endable} name=${H.releasedHolds} rows=${holds} texts=${H.releaseAgain} end=${release} ...${given} columns=${[
    [H.number, (row) => row.hold],
    [H.covers, H.covered, "lead"],
    [H.by, (row) => html`<bdi class="ticket">${row.placed_by}</bdi>`],
    [H.releasedOn, (row) => html`<time>${row.released_at.slice(0, 10)}</time>`],
  ]} />`;

const Lists = ({ holds, restricted, ...given }) => html`
  <${Endable} name=${H.holds} rows=${holds.filter((row) => !row.released_at)} none=${H.noHolds} texts=${H.release} end=${release} ...${given} columns=${[
    [H.number, (row) => row.hold],
    [H.covers, H.covered, "lead"],
    [H.ground, (row) => O.holdGrounds[row.ground]],
    [H.by, (row) => html`<bdi class="ticket">${row.placed_by}</bdi>`],
    [H.placed, (row) => html`<time>${row.placed_at.slice(0, 10)}</time>`],
    [H.review, (row) => html`<time>${row.review_at?.slice(0, 10) ?? "–"}</time>`],
  ]} />
  <${Endable} name=${H.restrictions} rows=${restricted.rows} none=${H.noRestrictions} texts=${liftTexts} end=${liftRow} ...${given} columns=${[
    [H.restricted, (row) => html`<time>${moment(row.at)}</time>`, "lead"],
    [H.memories, (row) => number(row.memories.length), "number"],
    [H.agents, (row) => [...new Set(row.memories.map((each) => each.agent))].sort().join(", ")],
  ]} />
  <${LeftOut} sentences=${restricted.sentences} />
  ${restricted.hasMembers && html`<${Released} holds=${holds.filter((row) => row.released_at)} ...${given} />`}`;

export default function Holds({ me }) {
  const found = useAnswer(() => Promise.all([getAll("/api/holds", "holds", { released: true, limit: 200 }), restrictions()]), []);
  return html`<div><h1>${H.title}</h1>
    <p class="quiet">${H.about} <a href="#/erasures">${H.find}</a></p>
    <${Answer} of=${found}>${([holds, restricted]) => html`<${Lists} holds=${holds} restricted=${restricted} reload=${found.reload} me=${me} />`}<//></div>`;
}
