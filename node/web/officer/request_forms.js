/** The forms that write to the register: a new request, more time for one, and its answer. */
import { html, useState } from "../vendor/preact.js";
import { getAll, post } from "../api.js";
import { Select, dayToSend, go, today } from "../parts.js";
import { T } from "../texts.js";
import { Confirm } from "../work.js";
import { asksForErasure } from "./request_steps.js";
import { O } from "./texts.js";

const R = O.requests;

export function Register({ cancel }) {
  const [answered, noteAnswered] = useState(null); // an earlier request with the same ticket
  const act = async (form) => {
    const reference = form.reference.trim();
    const namesakes = (await getAll("/api/requests", "requests", { answered: true, limit: 200 })).filter((each) => each.reference === reference);
    // A reload can hide whether a request was registered, and the node would register it again.
    const known = namesakes.find((each) => !each.decision && each.basis === form.basis);
    if (known) throw new Error(R.register.exists(known.request));
    const earlier = namesakes.find((each) => each.decision);
    if (earlier && earlier.request !== answered?.request) return noteAnswered(earlier);
    const body = { reference, basis: form.basis, received: dayToSend(form.received), identity_checked: "identity" in form };
    go("requests", { id: (await post("/api/requests", body)).request });
  };
  return html`<${Confirm} texts=${R.register} kind="card" act=${act} cancel=${cancel}>
    <label>${T.erasureForm.ticket}<input name="reference" required pattern=".*\\S.*" autocomplete="off" maxlength="200"
      onInput=${() => noteAnswered(null)} /></label>
    <${Select} label=${R.basis} name="basis" options=${O.requestBases} required />
    <label>${T.erasureForm.received}<input name="received" type="date" required max=${today()} defaultValue=${today()} /></label>
    <label class="tick line"><input name="identity" type="checkbox" />${T.erasureForm.identity}</label>
    ${answered && html`<p class="line fault" role="alert">${R.register.answered(answered)}</p>
      <label class="tick line"><input key=${answered.request} type="checkbox" required />${R.register.isNew}</label>`}<//>`;
}

export function Extend({ request, change, cancel }) {
  const act = (form) => change({ due_date: form.due, extension_reason: form.reason });
  return html`<${Confirm} texts=${R.extend} kind="card" act=${act} cancel=${cancel}>
    <label>${R.extend.due}<input name="due" type="date" required min=${request.due_at.slice(0, 10)} /></label>
    <label class="grow">${R.extend.reason}<input name="reason" required pattern=".*\\S.*" autocomplete="off" maxlength="1000" /></label><//>`;
}

/** Why the node would accept only a refusal; nothing if it accepts any decision. */
function whyOnlyRefusal(request) {
  if (!request.identity_checked_at) return R.answer.needsIdentity;
  return asksForErasure(request) && !request.erasures.length && R.answer.needsErasure;
}

/** `step` is the request's next step, which is a warning here if that is not the answer. */
export function RecordAnswer({ request, step, change, cancel }) {
  const obstacle = whyOnlyRefusal(request);
  const [decision, choose] = useState("");
  const act = (form) => change({ decision: form.decision, refusal_ground: form.ground });
  return html`<${Confirm} texts=${R.answer} kind="card" act=${act} cancel=${cancel}>
    ${obstacle && html`<p class="line">${obstacle}</p>`}
    ${step.isUnfinished && html`<p class="line fault" role="note">${R.answer.tooEarly} ${step.long}</p>`}
    <${Select} label=${R.decision} name="decision" options=${obstacle ? { refused: R.decisions.refused } : R.decisions} required change=${choose} />
    ${decision && decision !== "granted" && html`<${Select} label=${R.ground} name="ground" options=${O.refusalGrounds} required />`}<//>`;
}
