/** An agent's sessions, each with its turns and the context that each prompt received. */
import { html, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { Answer, Choice, Facts, Fault, Table, When, go, useAnswer } from "../parts.js";
import { T } from "../texts.js";

const EVERY_S = 5;
const PAGE = 20;
const S = T.sessions;

const Turn = ({ of }) => html`<li>
  <p class="quiet"><strong>${of.who}</strong> · <${When} at=${of.created_at} /></p>
  <p class="text">${of.content}</p>
</li>`;

const Context = ({ of }) => html`<li><details>
  <summary>${S.context(of)}</summary>
  <${Table} name=${S.context(of)} rows=${of.memories} none=${of.missing ? "" : S.empty} columns=${[
    [S.section, (row) => row.section],
    [S.said, (row) => html`<${When} at=${row.created_at} />`],
    [S.memory, (row) => html`<span class="text">${row.who && `${row.who}: `}${row.content}</span>`],
  ]} />
  ${of.missing > 0 && html`<p class="quiet">${S.missing(of.missing)}</p>`}
</details></li>`;

function Transcript({ owner, session, position, move }) {
  const found = useAnswer(
    () => get("/api/sessions/transcript", { ...owner, session, position }),
    [owner.agent_id, owner.user_id, session, position],
    EVERY_S,
  );
  return html`<section>
    <p><button class="link" onClick=${() => move({})}>${S.back}</button></p>
    <h2 class="text">${session}</h2>
    <${Answer} of=${found}>${(one) => html`
      <${Facts} of=${[
        [S.harness, one.harness],
        [S.started, html`<${When} at=${one.started_at} />`],
        [S.ended, one.ended_at ? html`<${When} at=${one.ended_at} />` : S.open],
        [S.turns, one.next_position],
      ]} />
      ${one.summary && html`<h3>${S.summaries[one.summary_kind] || S.summary}</h3><p class="text">${one.summary}</p>`}
      <h3>${S.turns}</h3>
      <ol class="hits">${[...one.contexts, ...one.turns]
        .sort((a, b) => a.position - b.position)
        .map((each) => html`<${each.memories ? Context : Turn} of=${each} />`)}</ol>
      ${one.has_more && html`<button class="plain"
        onClick=${() => move({ session, position: one.turns.at(-1).position + 1 })}>${S.later}</button>`}`}<//>
  </section>`;
}

function List({ owner, offset, move }) {
  const found = useAnswer(
    () => get("/api/sessions", { ...owner, offset, limit: PAGE }),
    [owner.agent_id, owner.user_id, offset],
    EVERY_S,
  );
  return html`<${Answer} of=${found}>${(page) => html`
    <${Table} name=${T.views.sessions} rows=${page.sessions} none=${S.none} columns=${[
      [S.session, (row) => html`<button class="link" onClick=${() => move({ session: row.session })}>${row.session}</button>`],
      [S.harness, (row) => row.harness || "–"],
      [S.active, (row) => html`<${When} at=${row.active_at} />`],
      [S.turns, (row) => row.next_position],
      [S.summary, (row) => html`<span class="text clipped">${row.summary || (row.ended_at ? "–" : S.open)}</span>`],
    ]} />
    <p class="row">
      ${offset > 0 && html`<button class="plain" onClick=${() => move({ offset: Math.max(offset - PAGE, 0) })}>${S.newer}</button>`}
      ${page.has_more && html`<button class="plain" onClick=${() => move({ offset: offset + PAGE })}>${S.older}</button>`}
    </p>`}<//>`;
}

export default function Sessions({ query }) {
  const agents = useAnswer(() => get("/api/agents"), []);
  const names = agents.data?.agents.map((each) => each.name) || [];
  const agent = query.get("agent") || names[0];
  // Not in the address, since the browser's history would keep them after the user's erasure. A
  // session's key often contains the user's id, so the place within their sessions is not either.
  const [own, choose] = useState({ user: "" });
  const { user } = own;
  const at = (name) => (user ? own[name] : query.get(name)) ?? null;
  const session = at("session") || "";
  const owner = { agent_id: agent, user_id: user };
  const move = (more) => {
    const { agent: next = agent, ...place } = { user, ...more };
    choose(place.user ? place : { user: "" });
    go("sessions", { agent: next, ...(place.user ? {} : place) });
  };
  const submit = (event) => {
    event.preventDefault();
    move({ user: new FormData(event.target).get("user") });
  };
  return html`<div><h1>${T.views.sessions}</h1>
    ${agents.fault && html`<${Fault} fault=${agents.fault} />`}
    ${agents.data && !names.length && html`<p class="quiet">${T.noAgents}</p>`}
    ${agent && html`<form class="ask" onSubmit=${submit}>
        <${Choice} label=${T.agent} value=${agent} options=${names.map((name) => [name, name])} change=${(name) => move({ agent: name })} />
        <label>${S.user}<input key=${user} name="user" autocomplete="off" maxlength="256" defaultValue=${user} /></label>
        <button>${S.show}</button>
      </form>
      ${session
        ? html`<${Transcript} owner=${owner} session=${session} position=${at("position")} move=${move} />`
        : html`<${List} owner=${owner} offset=${Number(at("offset"))} move=${move} />`}`}</div>`;
}
