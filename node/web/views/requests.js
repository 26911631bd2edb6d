/** The register of data subject requests: what is due, and each request with its next step. */
import { html, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { useOpenRequests } from "../erasure_form.js";
import { Request } from "../officer/request.js";
import { Register } from "../officer/request_forms.js";
import { Due, nextStep } from "../officer/request_steps.js";
import { O } from "../officer/texts.js";
import { Answer, Pager, Table, may, useAnswer, useCursors } from "../parts.js";
import { T } from "../texts.js";

const R = O.requests;

const SHARED_COLUMNS = [
  [T.erasureForm.ticket, (row) => html`<a href=${`#/requests?id=${row.request}`}><bdi class="ticket">${row.reference}</bdi></a>`, "lead"],
  [R.basis, (row) => O.requestBases[row.basis]],
  [R.received, (row) => html`<time>${row.received_at.slice(0, 10)}</time>`],
];

function Answered() {
  const pages = useCursors("");
  const found = useAnswer(() => get("/api/requests", { answered: true, cursor: pages.cursor }), [pages.cursor]);
  return html`<${Answer} of=${found}>${(page) => html`
    <${Table} name=${R.answered} rows=${page.requests.filter((each) => each.decision)} none=${page.nextCursor ? R.noneOnPage : R.noneAnswered}
      columns=${[...SHARED_COLUMNS, [R.decision, R.decided], [R.next, (row) => (row.next_step === "send" ? "–" : nextStep(row).short)]]} />
    <${Pager} pages=${pages} next=${page.nextCursor} />`}<//>`;
}

function Overview({ me }) {
  const open = useOpenRequests(me);
  const [isAdding, add] = useState(false);
  return html`<div>
    <div class="title"><h1>${R.title}</h1>
      ${may(me, "erase") && html`<p class="row"><button onClick=${() => add(true)}>${R.register.open}</button></p>`}</div>
    ${isAdding && html`<${Register} cancel=${() => add(false)} />`}
    <h2>${R.open}</h2>
    <${Answer} of=${open}>${(requests) => html`
      <${Table} name=${R.open} rows=${requests.toSorted((a, b) => a.due_at.localeCompare(b.due_at))} none=${R.noneOpen} columns=${[
        ...SHARED_COLUMNS,
        [R.due, (row) => html`<${Due} request=${row} />`],
        [R.next, (row) => nextStep(row).short],
      ]} />`}<//>
    ${open.data && html`<h2>${R.answered}</h2><${Answered} />`}</div>`;
}

export default function Requests({ query, me }) {
  const number = query.get("id");
  if (!number) return html`<${Overview} me=${me} />`;
  return html`<div><p class="back"><a href="#/requests">${R.back}</a></p><${Request} key=${number} number=${number} me=${me} /></div>`;
}
