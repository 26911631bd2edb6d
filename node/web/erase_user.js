/** Erases a user once their id has been typed again, and links to the evidence. */
import { html } from "./vendor/preact.js";
import { post } from "./api.js";
import { ErasureForm } from "./erasure_form.js";
import { ALL_AGENTS, OwnerChoice, useOwnerChoice } from "./owner_choice.js";
import { Fault, Marked, isWhole, may, useAnswer } from "./parts.js";
import { T } from "./texts.js";
import { Panel } from "./work.js";

const E = T.eraseUser;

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
    <ul>${of.leftovers.map((each) => html`<li><bdi>${each.text}</bdi> <${Marked} text=${each.page_remedy ?? each.remedy} /></li>`)}</ul></div>`;
}

/** An id in ASCII, which tells apart two that look alike. */
const escaped = (id) => id.replace(/[^ -~]/gu, (character) => `\\u{${character.codePointAt(0).toString(16)}}`);

export const Erased = ({ erasure, me }) => html`<p role="status">${erasure.notice || (erasure.certificate ? E.done : E.running)}${" "}
  ${erasure.certificate && erasure.confirmed === false && `${E.unconfirmed} `}
  ${may(me, "erase") && html`<a href=${`#/erasures?id=${erasure.erasure_id}`}>${E.evidence}</a>`}</p>
  <${Leftovers} of=${erasure} />
  <${OtherSpellings} erasure=${erasure} />
  ${may(me, "erase") && html`<p>${E.mentionsStay} <a href="#/erasures?tab=person">${E.findMentions}</a></p>`}`;

/**
 * For whom the key may erase a user, given the names of agents and projects, the narrowest first.
 * `covers` says whether a choice includes an agent that a search for the user has found.
 */
export function ownerChoices(me, agents, projects) {
  const ofAgents = agents.map((name) => ({ label: T.ownerChoice.agent(name), fields: { agent_id: name }, covers: (each) => !each.node && each.name === name }));
  const ofProjects = projects.map((name) => ({ label: T.ownerChoice.project(name), fields: { project: name }, covers: (each) => each.project === name }));
  const ofNode = { ...ALL_AGENTS, covers: (each) => !each.node };
  if (!may(me, "erase")) return ofAgents;
  if (isWhole(me)) return [...ofAgents, ...ofProjects, ofNode];
  return me.claims.scope.project ? ofProjects : ofAgents;
}

/**
 * The form starts with the choice that covers the user, and asks for their id only once a dry run has found no reason for a refusal.
 * `erased` gets a list with the erasure once it has begun, and the person's id as `names`.
 */
export function EraseUser({ user, choices, me, answering, erased, cancel }) {
  const owners = useOwnerChoice(user, choices, me);
  const { label, fields } = owners.chosen || {};
  const listsUsers = may(me, "erase") || may(me, "all_users");
  const plan = async () => ({ label, ...(listsUsers && await post("/api/erasures/user", { user_id: user, dry_run: true, ...fields })) });
  const dryRun = useAnswer(async () => label && plan(), [user, label]);
  const planned = label && dryRun.data?.label === label ? dryRun.data : null;
  const refusal = planned?.plan?.refusal;
  const mayAsk = Boolean(planned ? !refusal : label && dryRun.fault);
  const erase = async (request) => {
    const begun = await post("/api/erasures/user", { user_id: user, wait: false, ...fields, ...request });
    erased([begun], { names: [user] });
  };
  return html`<${Panel} title=${E.title}>
    <${OwnerChoice} of=${owners} label=${E.whose} />
    ${refusal && html`<${Fault} fault=${{ message: E.refused(refusal) }} />`}
    ${dryRun.fault && html`<${Fault} fault=${dryRun.fault} />`}
    ${!mayAsk && html`<p><button class="plain" onClick=${cancel}>${T.close}</button></p>`}
    <div hidden=${!mayAsk}>
      ${mayAsk && html`<p>${E.ask(label)} ${fields.all_agents ? E.onlyWithKey : E.onlyThese}</p>
        <${Leftovers} of=${planned} />
        <${OtherSpellings} erasure=${planned} />`}
      <${ErasureForm} me=${me} answering=${answering} names=${[user]} word=${user} label=${E.confirm} isReady=${mayAsk} erase=${erase} cancel=${cancel} />
    </div>
  <//>`;
}
