/** One request of the register: its next step, its erasures, its answer and its letter. */
import { html, useRef, useState } from "../vendor/preact.js";
import { get, getText, post, save } from "../api.js";
import { ErasureTable } from "../erasure_table.js";
import { Answer, Facts, addressOf, may, useAnswer } from "../parts.js";
import { T } from "../texts.js";
import { Action } from "../work.js";
import { Extend, RecordAnswer } from "./request_forms.js";
import { Due, nextStep } from "./request_steps.js";
import { O } from "./texts.js";

const R = O.requests;
const EVERY_S = 5;
const FORMS = { extend: Extend, answer: RecordAnswer };

/** The reviews that cover these erasures. One covers all that were begun for the same request. */
async function reviewAll(erasures) {
  const reviews = [];
  for (const { erasure_id: id } of erasures) {
    const isCovered = reviews.some((review) => review.erasures.some(({ erasure }) => erasure.erasure_id === id));
    if (!isCovered) reviews.push(await get(`/api/erasures/${id}/review`));
  }
  return reviews;
}

function Letter({ request }) {
  const letter = useAnswer(() => getText(`/api/requests/${request.request}/letter`), [JSON.stringify(request)]);
  const kind = request.decision ? "answer" : request.extension_reason ? "extension" : "receipt";
  return html`<h2>${R.letters[kind]}</h2>
    <${Answer} of=${letter}>${(text) => html`<p class="row">
        <${Action} kind="plain" act=${() => save(new Blob([text]), `request-${request.request}-${kind}.txt`)}>${R.saveLetter}<//>
        <span class="said quiet">${R.completeLetter}</span></p>
      <div class="context text" role="region" aria-label=${R.letters[kind]}>${text}</div>`}<//>`;
}

const Ways = ({ request }) => html`<nav class="row" aria-label=${R.findData}>${Object.entries(R.ways).map(
  ([tab, text]) => html`<a class="button" href=${addressOf("erasures", { tab, request: request.request })}>${text}</a>`)}</nav>`;

function Steps({ request, step, changed }) {
  const [opened, open] = useState(null);
  const change = async (fields) => {
    await post(`/api/requests/${request.request}`, fields);
    await changed();
    open(null);
  };
  const Form = FORMS[opened];
  return html`${request.identity_checked_at
      ? html`<${Ways} request=${request} />`
      : html`<p class="row"><${Action} act=${() => change({ identity_checked: true })}>${T.erasureForm.identity}<//></p>`}
    <p class="row">
      <button class=${step.isAnswer ? "" : "plain"} onClick=${() => open("answer")}>${R.answer.open}</button>
      ${!request.extension_reason && html`<button class="plain" onClick=${() => open("extend")}>${R.extend.open}</button>`}
    </p>
    ${Form && html`<${Form} request=${request} step=${step} change=${change} cancel=${() => open(null)} />`}`;
}

function Details({ request, reload, me }) {
  const reviews = useAnswer(() => reviewAll(request.erasures), [request.erasures.length], EVERY_S);
  const step = nextStep(request, reviews.data);
  const card = useRef();
  const changed = async () => {
    await reload();
    card.current.focus(); // the button that had the focus goes with its step
  };
  const rowsOf = (found) => found.flatMap((review) => review.erasures.map((each) => each.erasure));
  return html`<h1><bdi>${R.heading(request)}</bdi></h1>
    <${Facts} of=${[
      [R.basis, O.requestBases[request.basis]],
      [R.received, request.received_at.slice(0, 10)],
      [R.due, html`<${Due} request=${request} />`],
      [R.identityChecked, request.identity_checked_at?.slice(0, 10) ?? R.notYet],
      [R.sameTicket, request.same_reference?.map((each) => html`<a href=${addressOf("requests", { id: each })}>${R.numbered(each)}</a> `)],
      [R.extended, request.extension_reason],
      [R.decision, request.decision && R.decided(request)],
      [R.ground, O.refusalGrounds[request.refusal_ground]],
    ].filter(([, value]) => value)} />
    <section class="card" aria-label=${R.next} tabindex="-1" ref=${card}>
      <h2>${R.next}</h2>
      <p aria-live="polite"><strong>${step.short}.</strong> ${step.long}</p>
      ${!request.decision && may(me, "erase") && html`<${Steps} request=${request} step=${step} changed=${changed} />`}
      ${request.decision && step.isUnfinished && may(me, "erase") && html`<${Ways} request=${request} />`}
    </section>
    ${request.erasures.length > 0 && html`<h2>${R.erasures}</h2>
      <${Answer} of=${reviews}>${(found) => html`<${ErasureTable} rows=${rowsOf(found)} />`}<//>`}
    <${Letter} request=${request} />`;
}

export function Request({ number, me }) {
  const found = useAnswer(() => get(`/api/requests/${encodeURIComponent(number)}`), [number], EVERY_S);
  return html`<${Answer} of=${found}>${(request) => html`<${Details} request=${request} reload=${found.reload} me=${me} />`}<//>`;
}
