/** Whether a user is held or restricted, and which steps about them are still on their way to other nodes. */
import { html } from "../vendor/preact.js";
import { post } from "../api.js";
import { ErasureTable } from "../erasure_table.js";
import { Answer, mayReadRegister, useAnswer } from "../parts.js";
import { Orders, isOnItsWay, useReloadWhile } from "./orders.js";
import { O } from "./texts.js";

const S = O.userState;

/** The answer for `UserState`; it has no data for a key that may not read holds. */
export function useUserState(user, me) {
  const state = useAnswer(async () => mayReadRegister(me) && post("/api/users/orders", { user_id: user }), [user]);
  useReloadWhile(Boolean(state.data) && (isOnItsWay(state.data) || state.data.erasures.length > 0), state);
  return state;
}

function summary({ holds, restrictions }) {
  const extent = (rows) => {
    const open = rows.filter((each) => !each.released_at);
    if (open.length) return open.some((each) => each.covers === "user") ? "user" : "some";
    return rows.length ? "ending" : "none";
  };
  return `${S.held[extent(holds)]} ${S.restricted[extent(restrictions)]}`;
}

/** `of` is from `useUserState`. `changed` gets the result when a hold or restriction has ended. */
export function UserState({ of, changed, me }) {
  if (!mayReadRegister(me)) return null;
  const reload = async (result) => {
    await of.reload();
    await changed(result);
  };
  return html`<div class="covering"><${Answer} of=${of}>${(state) => html`
    <p role="note" aria-label=${S.title}>${summary(state)}</p>
    <${Orders} kind="holds" rows=${state.holds} changed=${reload} me=${me} />
    <${Orders} kind="restrictions" rows=${state.restrictions} changed=${reload} me=${me} />
    ${state.erasures.length > 0 && html`<p>${S.erasing}</p><${ErasureTable} rows=${state.erasures} />`}`}<//></div>`;
}
