/** The three ways to find and erase data, the erasures with their evidence, and how long data is kept. */
import { html, useEffect, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { OtherSpellings } from "../erase_user.js";
import { useOpenRequests } from "../erasure_form.js";
import { ErasureTable } from "../erasure_table.js";
import { Evidence } from "../evidence.js";
import { FindUser } from "../find_user.js";
import { EraseOwner } from "../officer/erase_owner.js";
import { FindPerson } from "../officer/find_person.js";
import { O } from "../officer/texts.js";
import { Answer, Pager, addressOf, failed, go, isWhole, may, useAnswer, useCursors } from "../parts.js";
import { Retention } from "../retention.js";
import { T } from "../texts.js";

const EVERY_S = 5;
const PAGE = 20;
const E = T.erasures;

const RequestLink = ({ request }) => html`<a href=${addressOf("requests", { id: request.request })}><bdi>${O.requests.heading(request)}</bdi></a>`;

/** The search for a person stays while another tab is shown, since its review can take long. */
function Tools({ tab, request, start, ...shared }) {
  const given = { ...shared, answering: { request, ticket: start.ticket } };
  return html`<nav class="tabs" aria-label=${O.ways}>${Object.entries(O.tabs).map(([each, text]) => html`
      <a href=${addressOf("erasures", { tab: each, request: request?.request })} aria-current=${each === tab ? "page" : undefined}>${text}</a>`)}</nav>
    ${tab === "user" && html`<${FindUser} ...${given} />`}
    <div hidden=${tab !== "person"}><${FindPerson} start=${start} ...${given} /></div>
    ${tab === "owner" && html`<${EraseOwner} ...${given} />`}`;
}

/** The tools for one request of the register, to which they link each erasure. */
function ForRequest({ number, ...given }) {
  const found = useAnswer(() => get(`/api/requests/${encodeURIComponent(number)}`), []);
  const withIds = (request) => ({ ...request, erasures: request.erasures.map((each) => each.erasure_id) });
  return html`<${Answer} of=${found}>${(request) => html`
    <p class="back"><${RequestLink} request=${request} /></p>
    <h1><bdi>${O.dataFor(request)}</bdi></h1>
    <${Tools} request=${withIds(request)} ...${given} />`}<//>`;
}

function Overview({ me, ...given }) {
  const pages = useCursors("");
  const erasures = useAnswer(() => get("/api/erasures", { cursor: pages.cursor, limit: PAGE }), [pages.cursor], EVERY_S);
  const { data: open } = useOpenRequests(me);
  return html`<div><h1>${E.title}</h1>
    ${open?.length > 0 && html`<p><a href="#/requests">${O.openRequests(open.length, open.map((each) => each.due_at).sort()[0])}</a></p>`}
    ${may(me, "erase") && html`<${Tools} me=${me} ...${given} />`}
    <h2>${E.list}</h2>
    <${Answer} of=${erasures}>${(found) => html`<${ErasureTable} rows=${found.erasures} /><${Pager} pages=${pages} next=${found.nextCursor} />`}<//>
    ${isWhole(me) && !failed(erasures) && html`<${Retention} />`}</div>`;
}

/** What can follow an erasure: a search for the person, the other parts of a long list, and the answer to its request. */
function FollowUp({ erasure, begun, search, me }) {
  const { data: open } = useOpenRequests(me);
  const request = open?.find((each) => each.erasures.includes(erasure.erasure_id));
  const offer = O.offers[erasure.kind];
  return html`${request && html`<p>${O.answers} <${RequestLink} request=${request} /></p>`}
    ${open && !request && begun.length > 1 && html`<p role="note">${O.parts(begun.length)}${begun.map(
      (each, index) => html` <a href=${addressOf("erasures", { id: each.erasure_id })}>${O.part(index + 1)}</a>`)}</p>`}
    ${offer && open && erasure.role === "origin" && may(me, "erase") && html`<p class="row">
      <button class="plain" onClick=${() => search(request, erasure.ticket)}>${offer.button}</button>
      <span class="said quiet">${offer.why}</span></p>`}`;
}

export default function Erasures({ query, me }) {
  const chosen = query.get("id");
  // What the last form has begun, and for whom. It serves the next search, and is in no address.
  const [last, keep] = useState({ begun: [] });
  const [start, offer] = useState({});
  useEffect(() => {
    if (chosen) offer({});
  }, [chosen]);

  if (!chosen) {
    const erased = (begun, person) => {
      keep({ begun, person });
      go("erasures", { id: begun[0].erasure_id });
    };
    const tab = Object.hasOwn(O.tabs, query.get("tab")) ? query.get("tab") : "user";
    const number = may(me, "erase") && query.get("request");
    return html`<${number ? ForRequest : Overview} key=${number} number=${number} tab=${tab} start=${start} me=${me} erased=${erased} />`;
  }

  const isLast = last.begun.some((each) => each.erasure_id === chosen || each.related?.includes(chosen));
  const { begun, person } = isLast ? last : { begun: [] };
  const search = (request, ticket) => {
    offer({ ...person, ticket });
    go("erasures", { tab: "person", request: request?.request });
  };
  const followUp = (erasure) => html`<${FollowUp} erasure=${erasure} begun=${begun} search=${search} me=${me} />`;
  return html`<div><p class="back"><a href="#/erasures">${E.back}</a></p>
    <${OtherSpellings} erasure=${begun[0]} />
    <${Evidence} key=${chosen} id=${chosen} me=${me} followUp=${followUp} /></div>`;
}
