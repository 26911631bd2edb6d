/** Memories, newest first, with a search by text, speaker and day. */
import { html, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { useMemory } from "../memory.js";
import { ANY_DAY, Answer, Pager, Table, When, filtersOf, useAnswer, useCursors } from "../parts.js";
import { UserLink, withSpellings } from "../scope.js";
import { T } from "../texts.js";

const M = T.memories;
const LIMIT = 50;

/** Memories as a table, with a column for their users if it has those of several. */
export function MemoryTable({ rows, scope, open, none }) {
  const author = (row) => [row.agent, row.node].filter(Boolean).join(" @ ");
  return html`<${Table} name=${T.views.memories} rows=${rows} none=${none} columns=${[
    [T.memory.title, (row) => html`<div class="text clipped">${row.content}</div>`, "main"],
    rows.some((row) => row.who) && [M.who, (row) => row.who],
    !scope.user && rows.some((row) => row.user_id) && [T.scope.user, (row) => row.user_id && html`<${UserLink} id=${row.user_id} scope=${scope} />`],
    rows.some((row) => author(row) !== scope.agent) && [T.memory.by, author],
    [T.memory.created, (row) => html`<${When} at=${row.created_at} />`],
    [M.more, (row) => html`<button class="link" onClick=${() => open(row)}>${T.recall.details}</button>`, "action"],
  ]} />`;
}

export function MemoryList({ scope, me, changed }) {
  const [filters, filter] = useState({}); // not in the address, since a search can name a person
  const pages = useCursors(filters);
  const found = useAnswer(
    async () => get("/api/memories", { ...scope.listed, ...(await withSpellings(filters, scope.listed)), limit: LIMIT, cursor: pages.cursor }),
    [filters, pages.cursor],
  );
  const [dialog, open] = useMemory(scope, me, found.reload, changed);
  const submit = (event) => {
    event.preventDefault();
    filter(filtersOf(event.target));
  };
  const speakers = new Set((found.data?.memories || []).map((row) => row.who).filter(Boolean));
  return html`<div>
    <form class="ask" onSubmit=${submit}>
      <label class="grow">${M.contains}<input name="contains" type="search" autocomplete="off" maxlength="256" /></label>
      <label>${M.who}<input name="who" list="speakers" autocomplete="off" size="12" /></label>
      <datalist id="speakers">${[...speakers].map((each) => html`<option value=${each} />`)}</datalist>
      ${["since", "until"].map((name) => html`<label>${M[name]}<input name=${name} type="date" ...${ANY_DAY} /></label>`)}
      <button>${M.submit}</button>
    </form>
    <${Answer} of=${found}>${(page) => html`
      <${MemoryTable} rows=${page.memories} scope=${scope} open=${open} none=${Object.keys(filters).length ? M.noMatch : M.none} />
      <${Pager} pages=${pages} next=${page.nextCursor} />`}<//>
    ${dialog}</div>`;
}

export default (given) => html`<div><h1>${T.views.memories}</h1><${MemoryList} ...${given} /></div>`;
