/** Holds and restrictions: whom each covers, which nodes have yet to confirm it, and the button that ends it. */
import { html, useEffect, useState } from "../vendor/preact.js";
import { remove } from "../api.js";
import { Table, may } from "../parts.js";
import { Confirm, withinRateLimit } from "../work.js";
import { O } from "./texts.js";

const H = O.holds;
const EVERY_MS = 3000;

/** Load an answer of `useAnswer` again every few seconds while `isWaiting`. */
export function useReloadWhile(isWaiting, answer) {
  useEffect(() => {
    if (!isWaiting) return undefined;
    let timer;
    const later = () => {
      timer = setTimeout(async () => {
        if (!document.hidden) await answer.reload();
        if (timer) later();
      }, EVERY_MS);
    };
    later();
    return () => {
      clearTimeout(timer);
      timer = null;
    };
  }, [isWaiting, answer.reload]);
}

/** Whether a node has yet to confirm any of these. */
export const isOnItsWay = ({ holds, restrictions }) => [...holds, ...restrictions].some((each) => !each.complete);

const Day = ({ at }) => html`<time>${at?.slice(0, 10) ?? "–"}</time>`;

const Covered = ({ row }) =>
  row.covers === "user" && row.user_id !== null ? html`<span><bdi class="text">${row.user_id}</bdi> ${H.forOwner(row.name)}</span>` : H.covered(row);

function State({ row, ended }) {
  const state = row.released_at ? ended : H.inForce;
  const missing = row.nodes.filter((each) => !each.reached);
  const confirmed = row.nodes.filter((each) => each.reached).map((each) => each.name);
  return html`<div><strong class=${`state ${row.complete ? "" : "fault"}`}>${row.complete ? state : H.notEverywhere(state)}</strong>
    ${missing.map((node) => html`<div>${O.reach.unconfirmed(node)}</div>`)}
    ${confirmed.length > 0 && html`<div class="quiet">${H.confirmedBy(confirmed)}</div>`}
    ${row.placed_on && html`<div class="quiet">${H.placedOn(row.placed_on)}</div>`}</div>`;
}

const KINDS = {
  holds: {
    texts: H.ofHolds,
    numberOf: (row) => row.hold,
    columns: [
      [H.ground, (row) => O.holdGrounds[row.ground]],
      [H.review, (row) => html`<${Day} at=${row.review_at} />`],
    ],
  },
  restrictions: { texts: H.ofRestrictions, numberOf: (row) => row.restriction, columns: [] },
};

/** The `rows` of a `kind`, which is "holds" or "restrictions". `none` is shown without any, and `changed` gets the result when one has ended. */
export function Orders({ kind, rows, none, changed, me }) {
  const { texts, numberOf, columns } = KINDS[kind];
  const [chosen, choose] = useState(null);
  const end = async (_, report) => {
    await withinRateLimit(() => remove(`/api/${kind}/${numberOf(chosen)}`), report);
    await changed({ said: texts.done(numberOf(chosen)), sentences: [] }); // the row stays until every node has confirmed
    choose(null);
  };
  const question = (row) => ({ title: texts.title(numberOf(row)), ask: texts.ask(numberOf(row), H.covered(row)), yes: texts.yes });
  const button = (row) => {
    if (row.released_at) return null;
    if (row.ends_on) return html`<span class="quiet">${H.endsOn(row.ends_on)}</span>`;
    return html`<button class="link" aria-label=${question(row).title} onClick=${() => choose(row)}>${texts.open}</button>`;
  };
  return html`${chosen && html`<${Confirm} key=${numberOf(chosen)} texts=${question(chosen)} act=${end} cancel=${() => choose(null)} />`}
    ${(rows.length > 0 || none) && html`<${Table} name=${texts.name} rows=${rows} none=${none} columns=${[
      [texts.number, numberOf],
      [H.covers, (row) => html`<${Covered} row=${row} />`, "lead"],
      [H.state, (row) => html`<${State} row=${row} ended=${texts.ended} />`],
      ...columns,
      [H.by, (row) => html`<bdi class="ticket">${row.placed_by}</bdi>`],
      [H.placed, (row) => html`<${Day} at=${row.placed_at} />`],
      may(me, "erase") && [H.action, button, "action"],
    ]} />`}`;
}
