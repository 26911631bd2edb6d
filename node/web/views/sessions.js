/** An agent's sessions, each with its turns and the context that each prompt received. */
import { html, useEffect, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { Forget } from "../memory.js";
import { Answer, Facts, Pager, Table, When, go, may, useAnswer, useCursors } from "../parts.js";
import { UserLink } from "../scope.js";
import { T } from "../texts.js";

const EVERY_S = 5;
const PAGE = 20;
const S = T.sessions;

const Turn = ({ of }) => html`<li class=${of.who === "assistant" ? "reply" : "turn"}>
  <p class="quiet"><strong>${of.who}</strong> · <${When} at=${of.created_at} /></p>
  <p class="text">${of.content}</p>
</li>`;

const Context = ({ of }) => html`<li class="received"><details>
  <summary>${S.context(of)}</summary>
  <${Table} name=${S.context(of)} rows=${of.memories} none=${of.missing ? "" : S.empty} columns=${[
    [S.memory, (row) => html`<div class="text">${row.who && `${row.who}: `}${row.content}</div>`, "main"],
    [S.section, (row) => row.section],
    [S.said, (row) => html`<${When} at=${row.created_at} />`],
  ]} />
  ${of.missing > 0 && html`<p class="quiet">${S.missing(of.missing)}</p>`}
</details></li>`;

function Transcript({ scope, me, session, user, back, changed }) {
  const owner = { agent_id: scope.agent, user_id: user || undefined };
  const [position, move] = useState(null);
  const found = useAnswer(
    () => get("/api/sessions/transcript", { ...owner, session, position }),
    [position],
    EVERY_S,
  );
  return html`<section>
    <p><button class="link" onClick=${back}>${S.back}</button></p>
    <h2 class="text">${session}</h2>
    <${Answer} of=${found}>${(one) => html`
      <${Facts} of=${[
        user && !scope.user && [T.scope.user, html`<${UserLink} id=${user} scope=${scope} />`],
        one.harness && [S.harness, one.harness],
        [S.started, html`<${When} at=${one.started_at} />`],
        [S.ended, one.ended_at ? html`<${When} at=${one.ended_at} />` : S.open],
        [S.turns, one.turn_count],
      ].filter(Boolean)} />
      ${one.summary && html`<h3>${S.summaries[one.summary_kind] || S.summary}</h3><p class="text">${one.summary}</p>`}
      <h3>${S.turns}</h3>
      <ol class="hits talk">${[...one.contexts, ...one.turns]
        .sort((a, b) => a.position - b.position)
        .map((each) => html`<${each.memories ? Context : Turn} of=${each} />`)}</ol>
      <p class="row">
        ${position && html`<button class="plain" onClick=${() => move(null)}>${S.first}</button>`}
        ${one.has_more && html`<button class="plain" onClick=${() => move(one.turns.at(-1).position + 1)}>${S.later}</button>`}
      </p>
      ${may(me, "forget") && html`<${Forget} path="/api/sessions/forget" body=${{ ...owner, session }} texts=${S.forgetting}
        forgotten=${() => {
          changed?.();
          back();
        }} />`}`}<//>
  </section>`;
}

function List({ scope, pages, open }) {
  const { cursor } = pages;
  const found = useAnswer(
    () => get("/api/sessions", { ...scope.owner, all_users: scope.everybody, cursor, limit: PAGE }),
    [cursor],
    EVERY_S,
  );
  return html`<${Answer} of=${found}>${({ sessions, next_cursor }) => html`
    <${Table} name=${T.views.sessions} rows=${sessions} none=${scope.user ? S.noneOfUser : scope.everybody ? S.none : S.noneGeneral} columns=${[
      [S.session, (row) => html`<button class="link id" title=${row.session} onClick=${() => open(row)}>${row.session}</button>`, "lead"],
      [S.summary, (row) => html`<div class=${`text clipped brief ${row.summary ? "" : "quiet"}`}>${row.summary || (row.ended_at ? "–" : S.open)}</div>`, "main"],
      !scope.user && sessions.some((row) => row.user_id) && [T.scope.user, (row) => row.user_id && html`<${UserLink} id=${row.user_id} scope=${scope} />`],
      sessions.some((row) => row.harness) && [S.harness, (row) => row.harness],
      [S.turns, (row) => row.turn_count, "number"],
      [S.active, (row) => html`<${When} at=${row.active_at} />`],
    ]} />
    <${Pager} pages=${pages} next=${next_cursor} />`}<//>`;
}

export function SessionList({ query, scope, me, changed }) {
  // A user's session is not in the address, since its key often contains the user's id.
  const [own, choose] = useState(null);
  useEffect(() => choose(null), [query]);
  const pages = useCursors();
  const session = own?.session || (!scope.user && query.get("session"));
  const show = (key) => go("sessions", { agent: scope.agent, session: key });
  if (!session) return html`<${List} scope=${scope} pages=${pages} open=${(row) => (row.user_id ? choose(row) : show(row.session))} />`;
  return html`<${Transcript} key=${session} scope=${scope} me=${me} session=${session} user=${own?.user_id}
    back=${() => (own ? choose(null) : show(""))} changed=${changed} />`;
}

export default (given) => html`<div><h1>${T.views.sessions}</h1><${SessionList} ...${given} /></div>`;
