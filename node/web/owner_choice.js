/** For which agent or project a step about a user is. The node says where the user's data is, and which choice covers it. */
import { html, useState } from "./vendor/preact.js";
import { post } from "./api.js";
import { Choice, Fault, isWhole, may, useAnswer } from "./parts.js";
import { T } from "./texts.js";

const C = T.ownerChoice;
export const ALL_AGENTS = { label: C.allAgents, fields: { all_agents: true } };

export const locate = (user) => post("/api/users/locate", { user_id: user });

/** Whether unrelated agents or projects have the id, so that it may mean different people. */
export const isAmbiguous = (location) => !location.default && location.owners.length > 0;

/** The choice for one of the owners that the node has found. One whose name does not identify it gets its nodes too. */
export function choiceOf({ kind, name, key, nodes }) {
  const label = C[kind](key === name || !nodes.length ? name : C.on(name, nodes));
  return { label, fields: kind === "agent" ? { agent_id: key } : { project: key } };
}

/** The given choices, after those that the node has found, and the one that covers the user; none if the officer must choose. */
function withLocation(given, location, me) {
  if (!location) return { choices: given, initial: given[0] };
  const initial = location.default ? choiceOf(location.default) : !isAmbiguous(location) && ALL_AGENTS;
  const found = isWhole(me) ? [...location.owners.map(choiceOf), ALL_AGENTS] : [];
  const all = [initial, ...found, ...(isWhole(me) ? given : [])].filter(Boolean);
  return { choices: [...new Map(all.map((each) => [each.label, each])).values()], initial };
}

/** `chosen` has the `label` and the request `fields` of the choice, once there is one. `given` are further choices to offer. */
export function useOwnerChoice(user, given, me) {
  const located = useAnswer(async () => may(me, "erase") && locate(user), [user]);
  const [label, choose] = useState(null);
  const { choices, initial } = withLocation(given, located.data, me);
  const chosen = choices.find((each) => each.label === label) ?? (!located.loading && !located.fault && initial);
  return { located, choices, chosen, choose };
}

/** `of` is from `useOwnerChoice`. */
export function OwnerChoice({ of: { located, choices, chosen, choose }, label }) {
  if (located.loading) return html`<p class="quiet" role="status">${C.locating}</p>`;
  const options = [...(chosen ? [] : [["", C.choose]]), ...choices.map((each) => [each.label, each.label])];
  return html`${located.fault && html`<${Fault} fault=${located.fault} />`}
    ${located.data && isAmbiguous(located.data) && html`<p class="fault" role="note">${C.ambiguous(located.data.owners)}</p>`}
    ${options.length > 1 && html`<div class="row"><${Choice} label=${label} value=${chosen ? chosen.label : ""} options=${options} change=${choose} /></div>`}`;
}
