/** An agent's memories by user and time, newest first, and the way to erase a user. */
import { html, useEffect, useLayoutEffect, useRef, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { EraseUser } from "../erase_user.js";
import { Memory } from "../memory.js";
import { Answer, Fault, Table, When, go, may, useAnswer } from "../parts.js";
import { T } from "../texts.js";

const M = T.memories;
const LIMIT = 50;
/** The local times that the filters by day stand for. */
const DAYS = { since: "T00:00", until: "T23:59:59.999" };

/** The parameters of the list. Without a user it has everybody's memories, if the key may see them. */
function listOf(query, agent, user, me) {
  const days = Object.entries(DAYS).filter(([name]) => query.get(name));
  return {
    agent_id: agent,
    limit: LIMIT,
    ...(user ? { user_id: user, include_general: false } : { all_users: may(me, "all_users") }),
    ...Object.fromEntries(days.map(([name, time]) => [name, new Date(query.get(name) + time).toISOString()])),
  };
}

export default function Memories({ query, me }) {
  const agents = useAnswer(() => get("/api/agents"), []);
  const known = agents.data?.agents || [];
  const agent = query.get("agent") || known[0]?.name;
  // Not in the address, since the browser's history would keep the id of an erased user.
  const [user, choose] = useState(me.claims?.user_id || "");
  const [cursors, turn] = useState([]); // of the pages before this one
  const [opened, open] = useState(null);
  const filters = [agent, user, String(query)];
  useEffect(() => turn([]), filters);
  const found = useAnswer(
    async () => agent && get("/api/memories", { ...listOf(query, agent, user, me), cursor: cursors.at(-1) }),
    [...filters, cursors.at(-1)],
  );
  const form = useRef();
  useLayoutEffect(() => form.current?.reset(), filters);
  const submit = (event) => {
    event.preventDefault();
    const { user: typed, ...rest } = Object.fromEntries(new FormData(event.target));
    choose(typed);
    go("memories", rest);
    found.reload();
  };
  if (agents.fault) return html`<div><h1>${T.views.memories}</h1><${Fault} fault=${agents.fault} /></div>`;
  return html`<div><h1>${T.views.memories}</h1>
    ${agents.data && !known.length && html`<p class="quiet">${T.noAgents}</p>`}
    <form class="ask" ref=${form} onSubmit=${submit}>
      <label>${T.agent}<select name="agent">
        ${known.map(({ name }) => html`<option value=${name} defaultSelected=${name === agent}>${name}</option>`)}</select></label>
      <label class="grow">${M.user}<input name="user" type="search" autocomplete="off" defaultValue=${user}
        placeholder=${may(me, "all_users") ? M.everybody : M.nobody} /></label>
      ${Object.keys(DAYS).map((name) => html`<label>${M[name]}
        <input name=${name} type="date" defaultValue=${query.get(name) || ""} /></label>`)}
      <button>${M.submit}</button>
    </form>
    ${user && agent && (may(me, "erase") || may(me, "forget")) && html`<${EraseUser} key=${`${agent}/${user}`}
      user=${user} agent=${agent} project=${known.find(({ name }) => name === agent)?.project} me=${me} erased=${found.reload} />`}
    <${Answer} of=${found}>${(page) => html`
      <${Table} name=${T.views.memories} rows=${page.memories} none=${M.none} columns=${[
        [T.memory.title, (row) => html`<div class="text clipped">${row.content}</div>`],
        [M.user, (row) => (row.user_id ? html`<button class="link" onClick=${() => choose(row.user_id)}><bdi>${row.user_id}</bdi></button>` : "–")],
        [T.memory.by, (row) => [row.agent, row.node].filter(Boolean).join(" @ ")],
        [T.memory.created, (row) => html`<${When} at=${row.created_at} />`],
        [M.more, (row) => html`<button class="link" onClick=${() => open(row)}>${T.recall.details}</button>`],
      ]} />
      <p class="row">
        ${cursors.length > 0 && html`<button class="plain" onClick=${() => turn(cursors.slice(0, -1))}>${M.newer}</button>`}
        ${page.next_cursor && html`<button class="plain" onClick=${() => turn([...cursors, page.next_cursor])}>${M.older}</button>`}
      </p>`}<//>
    ${opened && html`<${Memory} id=${opened.id} agent=${agent} user=${opened.user_id} me=${me} close=${(forgotten) => {
      open(null);
      if (forgotten) found.reload();
    }} />`}</div>`;
}
