/** Erasures with their evidence, requests of persons, legal holds, and how long data is kept. */
import { html, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { OtherSpellings } from "../erase_user.js";
import { ErasureTable } from "../erasure_table.js";
import { Evidence } from "../evidence.js";
import { FindUser } from "../find_user.js";
import { Answer, Pager, Table, When, failed, go, isWhole, may, useAnswer, useCursors } from "../parts.js";
import { Retention } from "../retention.js";
import { T } from "../texts.js";

const EVERY_S = 5;
const PAGE = 20;
const E = T.erasures;

/** What is kept for the whole node. */
function Registers() {
  const requests = useAnswer(() => get("/api/requests"), []);
  const holds = useAnswer(() => get("/api/holds"), []);
  return html`<div>
    <h2>${E.requests}</h2>
    <${Answer} of=${requests}>${(found) => html`<${Table} name=${E.requests} rows=${found.requests} none=${E.noRequests} columns=${[
      [E.file, (row) => row.reference],
      [E.basis, (row) => T.bases[row.basis] || row.basis],
      [E.received, (row) => html`<${When} at=${row.received_at} />`],
      [E.due, (row) => html`<${When} at=${row.due_at} />`],
    ]} />`}<//>
    <h2>${E.holds}</h2>
    <${Answer} of=${holds}>${(found) => html`<${Table} name=${E.holds} rows=${found.holds} none=${E.noHolds} columns=${[
      [E.covers, (row) => E.covered(row)],
      [E.ground, (row) => row.ground],
      [E.placed, (row) => row.placed_by],
    ]} />`}<//>
    <${Retention} /></div>`;
}

function Overview({ me, erased }) {
  const pages = useCursors("");
  const erasures = useAnswer(() => get("/api/erasures", { cursor: pages.cursor, limit: PAGE }), [pages.cursor], EVERY_S);
  return html`<div><h1>${E.title}</h1>
    ${may(me, "erase") && html`<${FindUser} me=${me} erased=${erased} />`}
    <h2>${E.list}</h2>
    <${Answer} of=${erasures}>${(found) => html`<${ErasureTable} rows=${found.erasures} /><${Pager} pages=${pages} next=${found.nextCursor} />`}<//>
    ${isWhole(me) && !failed(erasures) && html`<${Registers} />`}</div>`;
}

export default function Erasures({ query, me }) {
  const chosen = query.get("id");
  const [begun, keep] = useState({});
  const erased = (erasure) => {
    keep(erasure);
    go("erasures", { id: erasure.erasure_id });
  };
  if (!chosen) return html`<${Overview} me=${me} erased=${erased} />`;
  return html`<div><p class="back"><a href="#/erasures">${E.back}</a></p>
    ${begun.erasure_id === chosen && html`<${OtherSpellings} erasure=${begun} />`}
    <${Evidence} key=${chosen} id=${chosen} me=${me} /></div>`;
}
