/** Erases a user once their id has been typed again, and links to the evidence. */
import { html, useState } from "./vendor/preact.js";
import { get, post } from "./api.js";
import { Choice, Fault, Marked, isWhole, localTime, may, useAnswer } from "./parts.js";
import { T } from "./texts.js";

const E = T.eraseUser;
const MOST_REQUESTS = 200;

/** The ids that an erasure or its dry run names as other spellings, whose data stays. */
export function OtherSpellings({ erasure }) {
  if (!erasure?.other_spellings) return null;
  return html`<div role="note" aria-label=${E.spellings}><p class="fault">${E.spellingsStay}</p>
    <ul>${erasure.other_spellings.map((id) => html`<li>“<bdi class="text">${id}</bdi>”
      ${escaped(id) !== id && html` <span class="quiet">(${escaped(id)})</span>`}</li>`)}</ul></div>`;
}

/** Where data for an erased user is or may be left, or that none is. `of` is an erasure, its dry run or its review. */
export function Leftovers({ of }) {
  if (of?.complete) return html`<p class="good" role="note" aria-label=${E.leftovers}><strong>${E.complete}</strong></p>`;
  if (!of?.leftovers?.length) return null;
  const isKnown = of.leftovers.some((each) => each.known);
  const heading = of.plan ? E.wouldBeLeft : isKnown ? E.isLeft : E.mayBeLeft;
  return html`<div role="note" aria-label=${E.leftovers}><p class=${isKnown ? "fault" : ""}><strong>${heading}</strong></p>
    <ul>${of.leftovers.map((each) => html`<li><bdi>${each.text}</bdi> <${Marked} text=${each.remedy} /></li>`)}</ul></div>`;
}

/** An id in ASCII, which tells apart two that look alike. */
const escaped = (id) => id.replace(/[^ -~]/gu, (character) => `\\u{${character.codePointAt(0).toString(16)}}`);

export const Erased = ({ erasure, me }) => html`<p role="status">${erasure.notice || (erasure.certificate ? E.done : E.running)}${" "}
  ${erasure.certificate && erasure.confirmed === false && `${E.unconfirmed} `}
  ${may(me, "erase") && html`<a href=${`#/erasures?id=${erasure.erasure_id}`}>${E.evidence}</a>`}</p>
  <${Leftovers} of=${erasure} />
  <${OtherSpellings} erasure=${erasure} />`;

/**
 * For whom the key may erase a user, given the names of agents and projects, the narrowest first.
 * `covers` says whether a choice includes an agent that a search for the user has found.
 */
export function ownerChoices(me, agents, projects) {
  const ofAgents = agents.map((name) => ({ label: E.agent(name), fields: { agent_id: name }, covers: (each) => !each.node && each.name === name }));
  const ofProjects = projects.map((name) => ({ label: E.project(name), fields: { project: name }, covers: (each) => each.project === name }));
  const ofNode = { label: E.everyAgent, fields: { all_agents: true }, covers: (each) => !each.node };
  if (!may(me, "erase")) return ofAgents;
  if (isWhole(me)) return [...ofAgents, ...ofProjects, ofNode];
  return me.claims.scope.project ? ofProjects : ofAgents;
}

/** The open requests of the register, if the key may read it. */
function useOpenRequests(me) {
  const found = useAnswer(async () => may(me, "erase") && isWhole(me) && get("/api/requests", { limit: MOST_REQUESTS }), []);
  return found.data?.requests || [];
}

/** The basis and date of a request, unless the register has them. */
function RequestFields({ registered }) {
  const today = localTime().slice(0, 10);
  if (registered) {
    return html`<p>${E.registered(registered)}</p>
      ${!registered.identity_checked_at && html`<label class="tick"><input type="checkbox" required />${E.identity}</label>`}`;
  }
  return html`<label>${E.basis}<select name="basis">
      ${Object.entries(T.bases).map(([value, text]) => html`<option value=${value}>${text}</option>`)}</select></label>
    <label>${E.received}<input name="received" type="date" max=${today} defaultValue=${today} /></label>`;
}

/** The fields of an erasure that describe its request. Records the check of a person's identity. */
async function describeRequest(form, registered) {
  if (!registered) {
    const received = form.get("received");
    const isEarlier = received && received < localTime().slice(0, 10);
    return { basis: form.get("basis"), request_date: isEarlier ? received : undefined };
  }
  if (!registered.identity_checked_at) await post(`/api/requests/${registered.request}`, { identity_checked: true });
  return { subject_request: registered.request };
}

/** `erased` gets the erasure once it has begun. */
export function EraseUser({ user, choices, me, erased, cancel }) {
  const [busy, work] = useState(false);
  const [typed, type] = useState("");
  const [ticket, enterTicket] = useState("");
  const [fault, fail] = useState(null);
  const [chosen, choose] = useState(choices[0].label);
  const requests = useOpenRequests(me);
  const registered = requests.find((each) => each.reference === ticket.trim());
  const { fields } = choices.find((each) => each.label === chosen);
  const listsUsers = may(me, "erase") || may(me, "all_users");
  const dryRun = useAnswer(async () => listsUsers && post("/api/erasures/user", { user_id: user, dry_run: true, ...fields }), [user, chosen]);
  const submit = async (event) => {
    event.preventDefault();
    work(true);
    try {
      const request = await describeRequest(new FormData(event.target), registered);
      erased(await post("/api/erasures/user", { user_id: user, by: ticket.trim() || undefined, wait: false, ...fields, ...request }));
    } catch (error) {
      fail(error);
      work(false);
    }
  };
  return html`<section class="warning" aria-label=${E.title}>
    <p>${E.ask(chosen)} ${fields.all_agents ? E.onlyThisNode : E.onlyThese}</p>
    <${Leftovers} of=${dryRun.data} />
    <${OtherSpellings} erasure=${dryRun.data} />
    <form class="ask" onSubmit=${submit}>
      ${choices.length > 1 && html`<${Choice} label=${E.whose} value=${chosen} options=${choices.map(({ label }) => [label, label])} change=${choose} />`}
      <label>${E.ticket}<input list="tickets" autocomplete="off" maxlength="200" value=${ticket} onInput=${(event) => enterTicket(event.target.value)} /></label>
      <datalist id="tickets">${requests.map((each) => html`<option value=${each.reference} />`)}</datalist>
      <${RequestFields} registered=${registered} />
      <p class=${`line ${ticket.toLowerCase().includes(user.toLowerCase()) ? "fault" : "quiet"}`}>${E.ticketStays}</p>
      <label class="grow">${E.confirm}<input autocomplete="off" value=${typed} onInput=${(event) => type(event.target.value)} /></label>
      <button class="danger" disabled=${asSeen(typed) !== asSeen(user) || !typed || busy}>${E.yes}</button>
      <button class="plain" type="button" onClick=${cancel}>${E.no}</button>
    </form>
    ${(fault || dryRun.fault) && html`<${Fault} fault=${fault || dryRun.fault} />`}
  </section>`;
}

/** An id without the differences that nobody can see, and so cannot type again. */
const asSeen = (id) => id.normalize().replace(/\p{Cf}/gu, "").replace(/\s+/g, " ").trim();
