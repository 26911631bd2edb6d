/** Restricts a user, lifts that or places a hold. A search by names does not find what users have stored under their id. */
import { html, useState } from "../vendor/preact.js";
import { post } from "../api.js";
import { Choice } from "../parts.js";
import { Confirm, withinRateLimit } from "../work.js";
import { HoldFields, holdFacts } from "./hold_form.js";
import { O } from "./texts.js";

const K = O.keepUser;

/** `choices` are agents and projects, as `ownerChoices` gives them. `finish` gets a sentence about the result. */
export function KeepUser({ user, choices, answering, finish, cancel }) {
  const [action, chooseAction] = useState("restrict");
  const [owner, chooseOwner] = useState(choices[0].label);
  const act = async (form, report) => {
    const { fields } = choices.find((each) => each.label === owner);
    const body = { user_id: user, ...fields, ...(action === "hold" && holdFacts(form)) };
    finish(K[action].done(await withinRateLimit(() => post(`/api/users/${action}`, body), report)));
  };
  return html`<${Confirm} texts=${{ title: K.title, ...K[action] }} act=${act} cancel=${cancel}>
    <${Choice} label=${K.action} value=${action} options=${Object.entries(K.actions)} change=${chooseAction} />
    <${Choice} label=${K.whose} value=${owner} options=${choices.map(({ label }) => [label, label])} change=${chooseOwner} />
    ${action === "hold" && html`<${HoldFields} answering=${answering} />`}<//>`;
}
