/** Restricts a user, lifts that or places a hold. A search by names does not find what users have stored under their id. */
import { html, useState } from "../vendor/preact.js";
import { post } from "../api.js";
import { Choice } from "../parts.js";
import { Confirm, withinRateLimit } from "../work.js";
import { HoldFields, holdFacts } from "./hold_form.js";
import { changedOn, outcomesOf, resultOf } from "./outcome.js";
import { O } from "./texts.js";

const K = O.keepUser;
const EVERYWHERE = { label: K.everywhere, fields: { all_agents: true } };

async function send(action, body, report) {
  const answer = await withinRateLimit(() => post(`/api/users/${action}`, body), report);
  const nodes = outcomesOf([answer]);
  const said = action === "hold" ? K.hold.done(answer) : K[action].done(answer.changed + changedOn(nodes));
  return resultOf(said, nodes, (again) => send(action, { ...body, repeats: answer.hold }, again));
}

/** `choices` are agents and projects, as `ownerChoices` gives them. `finish` gets the result. */
export function KeepUser({ user, choices: owners, answering, finish, cancel }) {
  const [action, chooseAction] = useState("restrict");
  const [chosen, chooseOwner] = useState(null);
  const choices = action === "hold" ? owners : [EVERYWHERE, ...owners]; // a hold has one owner
  const { label: owner, fields } = choices.find((each) => each.label === chosen) ?? choices[0];
  const act = async (form, report) => {
    const further = { hold: () => holdFacts(form), restrict: () => ({ subject_request: answering.request?.request }) };
    finish(await send(action, { user_id: user, ...fields, ...further[action]?.() }, report));
  };
  return html`<${Confirm} texts=${{ title: K.title, ...K[action] }} act=${act} cancel=${cancel}>
    <${Choice} label=${K.action} value=${action} options=${Object.entries(K.actions)} change=${chooseAction} />
    <${Choice} label=${K.whose} value=${owner} options=${choices.map(({ label }) => [label, label])} change=${chooseOwner} />
    ${action === "hold" && html`<${HoldFields} answering=${answering} />`}<//>`;
}
