/** One end user: their profile, sessions and memories, and the ways to export and erase them. */
import { html, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { EraseUser, Erased, ownerChoices } from "../erase_user.js";
import { ExportUser } from "../export_user.js";
import { Outcome } from "../officer/outcome.js";
import { Fault, When, failed, may, useAnswer } from "../parts.js";
import { Profile } from "../profile.js";
import { dropUser, mayListUsers } from "../scope.js";
import { T } from "../texts.js";
import { WorkState, useWork } from "../work.js";
import { TryPrompt } from "./context.js";
import { MemoryList } from "./memories.js";
import { SessionList } from "./sessions.js";
import Users from "./users.js";

const U = T.users;
const TABS = { profile: Profile, sessions: SessionList, memories: MemoryList, context: TryPrompt };

function User({ query, scope, me }) {
  const tab = Object.hasOwn(TABS, query.get("tab")) ? query.get("tab") : "profile";
  const totals = useAnswer(() => get("/api/totals", scope.listed), []);
  const [asking, ask] = useState(false);
  const [erasure, erased] = useState(null);
  const exporting = useWork();
  const [result, show] = useState(null);
  if (erasure) return html`<div><h1>${U.erased}</h1><${Erased} erasure=${erasure} me=${me} /></div>`;
  const { data } = totals;
  const choices = ownerChoices(me, [scope.agent], scope.project ? [scope.project] : []);
  return html`<div>
    <div class="title">
      <div><h1><bdi>${scope.user}</bdi></h1>
        <p class="quiet">${data && (data.active_at ? html`${U.counts(data)} <${When} at=${data.active_at} />` : U.unknown)}</p></div>
      <p class="row">
        ${may(me, "erase") && html`<${ExportUser} whose=${{ user_id: scope.user }} work=${exporting} show=${show} />`}
        ${(may(me, "erase") || may(me, "forget")) && html`<button class="danger" onClick=${() => ask(true)}>${T.eraseUser.open}</button>`}
      </p>
    </div>
    <${WorkState} of=${exporting} />
    <${Outcome} result=${result} />
    ${totals.fault && html`<${Fault} fault=${totals.fault} />`}
    ${asking && html`<${EraseUser} user=${scope.user} choices=${choices} me=${me} cancel=${() => ask(false)} erased=${([begun]) => {
      dropUser();
      erased(begun);
    }} />`}
    <nav class="tabs" aria-label=${U.tabs}>${Object.keys(TABS).map(
      (each) => html`<a href=${`#/user?${new URLSearchParams({ agent: scope.agent, tab: each })}`}
        aria-current=${each === tab ? "page" : undefined}>${U.tab[each]}</a>`,
    )}</nav>
    ${!failed(totals) && html`<${TABS[tab]} query=${query} scope=${scope} me=${me} changed=${totals.reload} />`}</div>`;
}

export default function UserView(given) {
  if (given.scope.user) return html`<${User} ...${given} />`;
  return mayListUsers(given.me) ? html`<${Users} ...${given} />` : html`<p class="quiet">${U.choose}</p>`;
}
