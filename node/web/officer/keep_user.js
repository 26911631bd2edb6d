/** Restricts or holds a user. A search by names does not find what users have stored under their id. */
import { html, useState } from "../vendor/preact.js";
import { post } from "../api.js";
import { Choice } from "../parts.js";
import { Confirm, withinRateLimit } from "../work.js";
import { HoldFields, holdFacts } from "./hold_form.js";
import { changedElsewhere } from "./outcome.js";
import { O } from "./texts.js";

const K = O.keepUser;
const EVERYWHERE = { label: K.everywhere, fields: { all_agents: true } };

/**
 * `choices` are the agents and projects to which the step can be limited, as `ownerChoices` gives them. `finish` gets
 * the result. That names no nodes, because `UserState` shows them as they confirm.
 */
export function KeepUser({ user, choices: owners, answering, finish, cancel }) {
  const [action, chooseAction] = useState("restrict");
  const [owner, chooseOwner] = useState(EVERYWHERE.label);
  const choices = [EVERYWHERE, ...owners.filter((each) => !each.fields.all_agents)];
  const { fields } = choices.find((each) => each.label === owner);
  const act = async (form, report) => {
    const further = action === "hold" ? holdFacts(form) : { subject_request: answering.request?.request };
    const answer = await withinRateLimit(() => post(`/api/users/${action}`, { user_id: user, ...fields, ...further }), report);
    const said = action === "hold" ? K.hold.done(answer) : K.restrict.done(answer.changed + changedElsewhere([answer]));
    await finish({ said, sentences: [] });
  };
  return html`<${Confirm} texts=${{ title: K.title, ...K[action] }} act=${act} cancel=${cancel}>
    <${Choice} label=${K.action} value=${action} options=${Object.entries(K.actions)} change=${chooseAction} />
    <${Choice} label=${K.whose} value=${owner} options=${choices.map(({ label }) => [label, label])} change=${chooseOwner} />
    ${!fields.all_agents && html`<p class="line fault" role="note">${K.limited}</p>`}
    ${action === "hold" && html`<${HoldFields} answering=${answering} />`}<//>`;
}
