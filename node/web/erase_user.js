/** Erases a user once their id has been typed again, and links to the evidence. */
import { html, useEffect, useState } from "./vendor/preact.js";
import { post } from "./api.js";
import { ErasureForm } from "./erasure_form.js";
import { Choice, Fault, Marked, isWhole, may, useAnswer } from "./parts.js";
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
  const ofAgents = agents.map((name) => ({ label: E.agent(name), fields: { agent_id: name }, covers: (each) => !each.node && each.name === name }));
  const ofProjects = projects.map((name) => ({ label: E.project(name), fields: { project: name }, covers: (each) => each.project === name }));
  const ofNode = { label: E.everyAgent, fields: { all_agents: true }, covers: (each) => !each.node };
  if (!may(me, "erase")) return ofAgents;
  if (isWhole(me)) return [...ofAgents, ...ofProjects, ofNode];
  return me.claims.scope.project ? ofProjects : ofAgents;
}

/** The choice that also covers all that an erasure would leave, if there is one. */
function widerChoice(choices, leftovers = []) {
  const holders = leftovers.filter(({ cause }) => cause === "stored");
  const isOfOneProject = (choice) => choice.fields.project && holders.every(({ project }) => project === choice.fields.project);
  return holders.length > 0 ? choices.find(isOfOneProject) : undefined;
}

/**
 * The form starts with a choice that leaves nothing, if it finds one, and cannot be sent before it has looked.
 * `erased` gets a list with the erasure once it has begun, and the person's id as `names`.
 */
export function EraseUser({ user, choices, me, answering, erased, cancel }) {
  const [chosen, choose] = useState(choices[0].label);
  const { fields } = choices.find((each) => each.label === chosen);
  const listsUsers = may(me, "erase") || may(me, "all_users");
  const dryRun = useAnswer(async () => listsUsers && post("/api/erasures/user", { user_id: user, dry_run: true, ...fields }), [user, chosen]);
  const [isSettled, settle] = useState(choices.length === 1); // whether the officer or the first dry run has chosen
  useEffect(() => {
    if (isSettled || dryRun.loading) return;
    settle(true);
    const wider = widerChoice(choices, dryRun.data?.leftovers);
    if (wider) choose(wider.label);
  }, [dryRun.loading]);
  const chooseByHand = (label) => {
    settle(true);
    choose(label);
  };
  const erase = async (request) => {
    const begun = await post("/api/erasures/user", { user_id: user, wait: false, ...fields, ...request });
    erased([begun], { names: [user] });
  };
  return html`<${Panel} title=${E.title}>
    <p>${E.ask(chosen)} ${fields.all_agents ? E.onlyThisNode : E.onlyThese}</p>
    <${Leftovers} of=${dryRun.data} />
    <${OtherSpellings} erasure=${dryRun.data} />
    <${ErasureForm} me=${me} answering=${answering} names=${[user]} word=${user} label=${E.confirm} isReady=${isSettled} erase=${erase} cancel=${cancel}>
      ${choices.length > 1 && html`<${Choice} label=${E.whose} value=${chosen} options=${choices.map(({ label }) => [label, label])} change=${chooseByHand} />`}
    <//>
    ${dryRun.fault && html`<${Fault} fault=${dryRun.fault} />`}
  <//>`;
}
