/** The form that begins every erasure: the request that it answers, and a word to type again. */
import { html, useState } from "./vendor/preact.js";
import { getAll, post } from "./api.js";
import { Fault, Select, dayToSend, mayReadRegister, today, useAnswer } from "./parts.js";
import { T } from "./texts.js";
import { WorkState, useWork } from "./work.js";

const E = T.erasureForm;
const UNPRINTABLE = /(?! )[\p{C}\p{Z}]/u;

/** A text without the differences that nobody can see, and so cannot type again. */
const asSeen = (text) => text.normalize().replace(/\p{Cf}/gu, "").replace(/\s+/g, " ").trim();

/** The open requests of the register; none if the key may not read it. */
export const useOpenRequests = (me) => useAnswer(async () => (mayReadRegister(me) ? getAll("/api/requests", "requests") : []), []);

/** The basis and date of a request, unless the register has them. */
function RequestFields({ registered }) {
  if (registered) {
    return html`<p>${E.registered(registered)}</p>
      ${!registered.identity_checked_at && html`<label class="tick"><input type="checkbox" required />${E.identity}</label>`}`;
  }
  return html`<${Select} label=${E.basis} name="basis" options=${T.bases} />
    <label>${E.received}<input name="received" type="date" max=${today()} defaultValue=${today()} /></label>`;
}

/** The fields of an erasure that describe its request. Records the check of a person's identity. */
async function describeRequest(form, by, registered) {
  if (!registered) return { by, basis: form.basis, request_date: dayToSend(form.received) };
  if (!registered.identity_checked_at) await post(`/api/requests/${registered.request}`, { identity_checked: true });
  return { by, subject_request: registered.request };
}

/** A form whose button stays disabled until `word` is typed. `erase` gets the form's fields. */
export function TypedConfirmation({ word, label, yes = E.yes, isReady = true, erase, cancel, children }) {
  const [typed, type] = useState("");
  const work = useWork();
  const isConfirmed = typed !== "" && asSeen(typed) === asSeen(word);
  const fault = [0, 503].includes(work.fault?.status) ? { message: `${work.fault.message} ${E.mayHaveBegun}` } : work.fault;
  return html`<form class="ask" onSubmit=${work.submit(erase)}>
      ${children}
      <label class="grow">${label}<input autocomplete="off" spellcheck=${false} value=${typed} onInput=${(event) => type(event.target.value)} /></label>
      <button class="danger" disabled=${!isConfirmed || !isReady || work.busy}>${yes}</button>
      <button class="plain" type="button" disabled=${work.busy} onClick=${cancel}>${T.cancel}</button>
    </form>
    <${WorkState} of=${{ ...work, fault }} />`;
}

/**
 * `erase` gets the fields that describe the request. `answering` has the registered `request` that
 * the erasure is for, or a `ticket` to start with. The form warns if the ticket has one of the person's `names`.
 */
export function ErasureForm({ me, answering = {}, names = [], isReady = true, erase, children, ...confirmation }) {
  const [ticket, enterTicket] = useState(answering.request?.reference ?? answering.ticket ?? "");
  const open = useOpenRequests(me);
  const requests = open.data || [];
  const registered = answering.request ?? requests.find((each) => each.reference === ticket.trim());
  const namesPerson = names.some((name) => ticket.toLowerCase().includes(name.toLowerCase()));
  // The register's ticket cannot be changed. Without `by`, the certificate has the request's number.
  const usesNumber = registered && (namesPerson || UNPRINTABLE.test(ticket));
  const by = usesNumber ? undefined : ticket.trim() || undefined;
  const begin = async (form, report) => erase(await describeRequest(form, by, registered), report);
  return html`<${TypedConfirmation} isReady=${isReady && !open.loading} erase=${begin} ...${confirmation}>
      ${children}
      <label>${E.ticket}<input list="tickets" autocomplete="off" maxlength="200" readonly=${Boolean(answering.request)}
        value=${ticket} onInput=${(event) => enterTicket(event.target.value)} /></label>
      <datalist id="tickets">${requests.map((each) => html`<option value=${each.reference} />`)}</datalist>
      <${RequestFields} registered=${registered} />
      <p class=${`line ${namesPerson ? "fault" : "quiet"}`}>${usesNumber ? E.onlyNumber : E.ticketStays}</p>
    <//>
    ${open.fault && html`<${Fault} fault=${open.fault} />`}`;
}
