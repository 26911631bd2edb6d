/** Restricts or holds a user. A search by names does not find what users have stored under their id. */
import { html, useState } from "../vendor/preact.js";
import { post } from "../api.js";
import { choiceOf, isAmbiguous, locate } from "../owner_choice.js";
import { Choice, useAnswer } from "../parts.js";
import { T } from "../texts.js";
import { Confirm, withinRateLimit } from "../work.js";
import { HoldFields, holdFacts } from "./hold_form.js";
import { changedElsewhere } from "./outcome.js";
import { O } from "./texts.js";

const K = O.keepUser;
const EVERYWHERE = { label: K.everywhere, fields: { all_agents: true } };

/**
 * `choices` are the agents and projects to which the step can be limited, as `ownerChoices` gives them. `finish` gets
 * the result. That names no nodes, because `UserState` shows them as they confirm. If the id may mean different people,
 * a restriction needs a choice; a hold does not, since it takes nothing from a namesake.
 */
export function KeepUser({ user, choices: owners, answering, finish, cancel }) {
  const [action, chooseAction] = useState("restrict");
  const [owner, chooseOwner] = useState("");
  const located = useAnswer(() => locate(user), [user]);
  const offered = [EVERYWHERE, ...(located.data?.owners.map(choiceOf) ?? []), ...owners.filter((each) => !each.fields.all_agents)];
  const choices = new Map(offered.map((each) => [each.label, each.fields]));
  const ambiguity = (location) => location && isAmbiguous(location) && T.ownerChoice.ambiguous(location.owners);
  const needsChoice = action === "restrict" && !owner;
  const isOpen = needsChoice && ambiguity(located.data);
  const fields = choices.get(owner) ?? EVERYWHERE.fields;
  const options = [...(isOpen ? [["", T.ownerChoice.choose]] : []), ...choices.keys().map((label) => [label, label])];
  const act = async (form, report) => {
    if (needsChoice && ambiguity(located.data ?? (await locate(user)))) throw new Error(K.chooseFirst);
    const further = action === "hold" ? holdFacts(form) : { subject_request: answering.request?.request };
    const answer = await withinRateLimit(() => post(`/api/users/${action}`, { user_id: user, ...fields, ...further }), report);
    const said = action === "hold" ? K.hold.done(answer) : K.restrict.done(answer.changed + changedElsewhere([answer]));
    await finish({ said, sentences: [] });
  };
  return html`<${Confirm} texts=${{ title: K.title, ...K[action] }} act=${act} cancel=${cancel}>
    <${Choice} label=${K.action} value=${action} options=${Object.entries(K.actions)} change=${chooseAction} />
    <${Choice} label=${K.whose} value=${owner || (isOpen ? "" : EVERYWHERE.label)} options=${options} change=${chooseOwner} />
    ${ambiguity(located.data) && html`<p class="line fault" role="note">${ambiguity(located.data)}</p>`}
    ${!fields.all_agents && html`<p class="line fault" role="note">${K.limited}</p>`}
    ${action === "hold" && html`<${HoldFields} answering=${answering} />`}<//>`;
}
