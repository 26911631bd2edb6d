/** One end user: their profile, sessions and memories. An officer also sees where their data is and what covers it, and can act on it. */
import { html, useState } from "../vendor/preact.js";
import { get, post } from "../api.js";
import { EraseUser, Erased, ownerChoices } from "../erase_user.js";
import { ExportUser } from "../export_user.js";
import { KeepUser } from "../officer/keep_user.js";
import { Outcome } from "../officer/outcome.js";
import { O } from "../officer/texts.js";
import { UserNodes, UserPlaces } from "../officer/user_places.js";
import { UserState, useUserState } from "../officer/user_state.js";
import { Answer, Fault, When, failed, isWhole, may, useAnswer } from "../parts.js";
import { Profile } from "../profile.js";
import { dropUser, mayListUsers } from "../scope.js";
import { T } from "../texts.js";
import { WorkState, useWork } from "../work.js";
import { TryPrompt } from "./context.js";
import { MemoryList } from "./memories.js";
import { SessionList } from "./sessions.js";
import Users from "./users.js";

const U = T.users;

function Places({ scope }) {
  const found = useAnswer(() => post("/api/users/find", { contains: scope.user, limit: 200 }), []);
  const holders = ({ users }) => users.find((each) => each.user_id === scope.user)?.agents ?? [];
  return html`<${Answer} of=${found}>${(data) => html`<${UserPlaces} user=${scope.user} holders=${holders(data)} />`}<//>
    <${UserNodes} user=${scope.user} />`;
}

const TABS = { profile: Profile, sessions: SessionList, memories: MemoryList, context: TryPrompt, places: Places };

function User({ query, scope, me }) {
  const tabs = Object.keys(TABS).filter((each) => each !== "places" || may(me, "erase"));
  const tab = tabs.includes(query.get("tab")) ? query.get("tab") : "profile";
  const totals = useAnswer(() => get("/api/totals", scope.listed), []);
  const state = useUserState(scope.user, me);
  const [changes, count] = useState(0); // a restriction changes what the tabs show
  const [opened, open] = useState(null); // the form that is shown: "erase" or "keep"
  const [erasure, erased] = useState(null);
  const exporting = useWork();
  const [result, show] = useState(null);
  if (erasure) return html`<div><h1>${U.erased}</h1><${Erased} erasure=${erasure} me=${me} /></div>`;
  const { data } = totals;
  const choices = ownerChoices(me, [scope.agent], scope.project ? [scope.project] : []);
  const changed = (outcome) => {
    show(outcome);
    count((before) => before + 1);
    return totals.reload();
  };
  const kept = async (outcome) => {
    await Promise.all([state.reload(), changed(outcome)]);
    open(null);
  };
  return html`<div>
    <div class="title">
      <div><h1><bdi>${scope.user}</bdi></h1>
        <p class="quiet">${data && (data.active_at ? html`${U.counts(data)} <${When} at=${data.active_at} />` : U.unknown)}</p></div>
      <p class="row">
        ${may(me, "erase") && html`<${ExportUser} whose=${{ user_id: scope.user }} work=${exporting} show=${show} />`}
        ${may(me, "erase") && isWhole(me) && html`<button class="plain" onClick=${() => open("keep")}>${O.keepUser.open}</button>`}
        ${(may(me, "erase") || may(me, "forget")) && html`<button class="danger" onClick=${() => open("erase")}>${T.eraseUser.open}</button>`}
      </p>
    </div>
    <${WorkState} of=${exporting} />
    <${Outcome} result=${result} />
    ${totals.fault && html`<${Fault} fault=${totals.fault} />`}
    ${opened === "keep" && html`<${KeepUser} user=${scope.user} choices=${choices} answering=${{}} finish=${kept} cancel=${() => open(null)} />`}
    ${opened === "erase" && html`<${EraseUser} user=${scope.user} choices=${choices} me=${me} cancel=${() => open(null)} erased=${([begun]) => {
      dropUser();
      erased(begun);
    }} />`}
    <${UserState} of=${state} changed=${changed} me=${me} />
    <nav class="tabs" aria-label=${U.tabs}>${tabs.map(
      (each) => html`<a href=${`#/user?${new URLSearchParams({ agent: scope.agent, tab: each })}`}
        aria-current=${each === tab ? "page" : undefined}>${U.tab[each]}</a>`,
    )}</nav>
    ${!failed(totals) && html`<${TABS[tab]} key=${changes} query=${query} scope=${scope} me=${me} changed=${totals.reload} />`}</div>`;
}

export default function UserView(given) {
  if (given.scope.user) return html`<${User} ...${given} />`;
  return mayListUsers(given.me) ? html`<${Users} ...${given} />` : html`<p class="quiet">${U.choose}</p>`;
}
