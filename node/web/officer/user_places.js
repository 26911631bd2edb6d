/** Where a user's data is. */
import { html } from "../vendor/preact.js";
import { locate } from "../owner_choice.js";
import { Answer, Table, number, useAnswer } from "../parts.js";
import { T } from "../texts.js";
import { LeftOut } from "./outcome.js";
import { O } from "./texts.js";

const F = T.findUser;

/** `holders` are the agents that a search of this node has found for the user. */
export const UserPlaces = ({ user, holders }) => html`<${Table} name=${F.holders(user)} rows=${holders} none=${F.nothing} columns=${[
  [T.agent, (row) => html`<bdi>${row.node ? F.elsewhere(row) : row.name}</bdi>`, "lead"],
  [T.memory.project, (row) => row.project || "–"],
  [T.views.memories, (row) => number(row.memories), "number"],
  [T.views.sessions, (row) => number(row.sessions), "number"],
  [F.otherRecords, (row) => number(row.other_records), "number"],
]} />`;

/** The nodes that have data for the user. This asks every member. */
export function UserNodes({ user }) {
  const located = useAnswer(() => locate(user), [user]);
  return html`<${Answer} of=${located}>${({ owners, unread }) => html`
    ${owners.length > 0 && html`<p>${O.places.found(owners)}</p>`}
    <${LeftOut} sentences=${unread.map(O.places.unread)} />`}<//>`;
}
