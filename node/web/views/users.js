/** An agent's end users, the most recently active first. */
import { html, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { Answer, Pager, Table, When, mayReadRegister, number, useAnswer, useCursors } from "../parts.js";
import { UserLink, useSettled } from "../scope.js";
import { T } from "../texts.js";

const U = T.users;

export default function Users({ scope, me }) {
  const [typed, type] = useState("");
  const contains = useSettled(typed);
  const pages = useCursors(contains);
  const found = useAnswer(
    () => get("/api/users", { agent_id: scope.agent, contains, cursor: pages.cursor }),
    [contains, pages.cursor],
  );
  return html`<div><h1>${T.views.users}${found.data && html` <small>${number(found.data.total)}</small>`}</h1>
    <div class="row"><label class="grow">${U.find}
      <input type="search" autocomplete="off" maxlength="256" value=${typed} onInput=${(event) => type(event.target.value)} /></label></div>
    <${Answer} of=${found}>${(page) => html`
      <${Table} name=${T.views.users} rows=${page.users} none=${contains ? U.noMatch : U.none} columns=${[
        [T.scope.user, (row) => html`<${UserLink} id=${row.user_id} scope=${scope} />`, "lead"],
        [T.views.memories, (row) => number(row.memories), "number"],
        [T.views.sessions, (row) => number(row.sessions), "number"],
        [T.sessions.active, (row) => html`<${When} at=${row.active_at} />`],
      ]} />
      <${Pager} pages=${pages} next=${page.nextCursor} />`}<//>
    <p class="quiet">${U.leftOut} ${mayReadRegister(me) && html`<a href="#/holds">${U.restricted}</a>`}</p></div>`;
}
