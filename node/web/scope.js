/**
 * The agent and the user that all views show, and their selector.
 *
 * The agent is in the address. The user is not, since the browser's history would keep the id of an
 * erased user; the tab keeps the id until another user is chosen.
 */
import { html, useEffect, useRef, useState } from "./vendor/preact.js";
import { get } from "./api.js";
import { Choice, go, may, useAnswer } from "./parts.js";
import { T } from "./texts.js";

const STORED = "mnemesh.user";
const COMPARED = 12; // agents among which the most recently active one is looked for
const SUGGESTED = 10;
const MAX_SPEAKERS = 64; // in a filter
const PAUSE_MS = 200;
/** Parameters of the address that mean nothing for another agent or user. */
const OWNED = ["session", "opened", "entity"];

export const mayListUsers = (me) => !me.claims?.user_id && (may(me, "all_users") || may(me, "erase"));

/** Forget the chosen user; the present view stays until the next one is opened. */
export const dropUser = () => sessionStorage.removeItem(STORED);

/** The agents, and the name of the one that stored a memory last. */
async function loadAgents(me) {
  if (!may(me, "recall")) return { agents: [] };
  const { agents } = await get("/api/agents");
  if (agents.length < 2) return { agents, latest: agents[0]?.name };
  const storedAt = ({ name }) =>
    get("/api/memories", { agent_id: name, about: name, all_users: may(me, "all_users"), limit: 1 }).then(
      ({ memories }) => Date.parse(memories[0]?.created_at) || 0,
      () => 0, // the views report the fault if this agent is chosen
    );
  const times = await Promise.all(agents.slice(0, COMPARED).map(storedAt));
  return { agents, latest: agents[times.indexOf(Math.max(...times))].name };
}

/** `owner` has the request fields for the agent and user, and `listed` those for their lists. */
export function useScope(me, query) {
  const found = useAnswer(() => loadAgents(me), [me]);
  const agents = found.data?.agents || [];
  const last = useRef();
  const agent = (last.current = query.get("agent") || last.current || found.data?.latest);
  const [, redraw] = useState(0);
  const user = me.claims?.user_id || sessionStorage.getItem(STORED) || "";
  const owner = { agent_id: agent, user_id: user || undefined };
  const everybody = !user && may(me, "all_users");
  const chooseUser = (id) => {
    if (id) sessionStorage.setItem(STORED, id);
    else dropUser();
    redraw((count) => count + 1);
  };
  return {
    found,
    agents,
    agent,
    user,
    owner,
    everybody,
    listed: { ...owner, ...(user ? { include_general: false } : { all_users: everybody }) },
    project: agents.find(({ name }) => name === agent)?.project,
    chooseUser,
    openUser: (id) => {
      chooseUser(id);
      go("user", { agent });
    },
  };
}

/** The filters with every stored spelling of their speakers, since the node compares those exactly. */
export async function withSpellings(filters, whose) {
  if (!filters.who) return filters;
  const { speakers } = await get("/api/speakers", { ...whose, who: filters.who });
  const typed = filters.who.split(",").map((name) => name.trim()).filter(Boolean); // other nodes may have these
  return { ...filters, who: JSON.stringify([...new Set([...typed, ...speakers])].slice(0, MAX_SPEAKERS)) };
}

/** A user's id, which leads to their page. */
export const UserLink = ({ id, scope }) =>
  id ? html`<button class="link id" title=${id} onClick=${() => scope.openUser(id)}><bdi>${id}</bdi></button>` : null;

/** A text once it has stopped changing. */
export function useSettled(text) {
  const [settled, settle] = useState(text);
  useEffect(() => {
    const timer = setTimeout(() => settle(text), PAUSE_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return settled;
}

function UserField({ scope, me, change }) {
  const [typed, type] = useState(null); // null until the field is used
  const part = useSettled(typed);
  const found = useAnswer(
    async () => part !== null && mayListUsers(me) && get("/api/users", { agent_id: scope.agent, contains: part, limit: SUGGESTED }),
    [scope.agent, part],
  );
  useEffect(() => type(null), [scope.user]);
  return html`<label class="user">${T.scope.user}
    <input type="search" list="users" autocomplete="off" maxlength="256" value=${typed ?? scope.user}
      disabled=${Boolean(me.claims?.user_id)} placeholder=${may(me, "all_users") ? T.scope.everybody : T.scope.nobody}
      onFocus=${(event) => type(event.target.value)}
      onInput=${(event) => (event.target.value ? type(event.target.value) : (type(""), change("")))}
      onChange=${(event) => change(event.target.value)} /></label>
    <datalist id="users">${(found.data?.users || []).map((each) => html`<option value=${each.user_id} />`)}</datalist>`;
}

/** The selector above the view `name`. */
export function Selector({ scope, me, name, query }) {
  const kept = Object.fromEntries([...query].filter(([each]) => !OWNED.includes(each)));
  const changeUser = (id) => {
    if (id === scope.user) return;
    scope.chooseUser(id);
    const next = name === "users" && id ? "user" : name;
    go(next, { ...kept, agent: scope.agent });
  };
  return html`<section class="scope" aria-label=${T.scope.title}>
    <${Choice} label=${T.agent} value=${scope.agent} options=${scope.agents.map((each) => [each.name, each.name])}
      change=${(agent) => go(name, { ...kept, agent })} />
    <${UserField} scope=${scope} me=${me} change=${changeUser} />
    ${scope.user && name !== "user" && html`<a href=${`#/user?${new URLSearchParams({ agent: scope.agent })}`}>${T.scope.open}</a>`}
    ${scope.user && !me.claims?.user_id && html`<button class="link" onClick=${() => changeUser("")}>${T.scope.clear}</button>`}
  </section>`;
}
