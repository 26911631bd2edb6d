/** An agent's sessions. Each shows its turns, those of colleagues under its key, and the contexts that the agent received. */
import { html, useRef, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { Forget, useMemory } from "../memory.js";
import { Answer, Facts, LongText, Pager, Table, When, go, may, sessionAddress, short, useAnswer, useCursors } from "../parts.js";
import { FIRST_PAGE, loadPage } from "../run.js";
import { UserLink } from "../scope.js";
import { T } from "../texts.js";

const EVERY_S = 5;
const PAGE = 20;
const S = T.sessions;

const authorOf = (turn) => [turn.agent || short(turn.agent_id), turn.node].filter(Boolean).join(" @ ");

const Details = ({ of, open }) => html`<button class="link" onClick=${() => open(of)}>${T.recall.details}</button>`;

/** Who said an entry of a context. A colleague goes by its name, since all of them speak as "assistant". */
function speakerOf(entry, receiver) {
  if (!entry.agent) return (entry.who === "assistant" && receiver) || entry.who;
  const isAuthor = !entry.who || ["assistant", entry.agent.toLowerCase()].includes(entry.who.toLowerCase());
  return isAuthor ? authorOf(entry) : `${entry.who} (${authorOf(entry)})`;
}

/** In a chat a turn is headed by its speaker. In a run it is headed by its agent, and by a speaker of another name. */
function Turn({ of, isRun, isOwn, replaced, open }) {
  const kind = isRun ? isOwn && "own" : of.who === "assistant" ? "reply" : "turn";
  const hasSpeaker = isRun && of.who && of.who.toLowerCase() !== of.agent?.toLowerCase();
  return html`<li class=${kind || ""}>
    <p class="quiet"><strong><bdi>${isRun ? authorOf(of) : of.who}</bdi></strong>${hasSpeaker && html` · <bdi>${of.who}</bdi>`} · <${When} at=${of.created_at} />
      ${replaced > 0 && html` · <em>${S.edited(replaced)}</em>`} · <${Details} of=${of} open=${open} /></p>
    <${LongText} text=${of.content} brief=${isRun} />
  </li>`;
}

const Context = ({ of, receiver, open }) => html`<li class="received"><details>
  <summary>${S.context(of, receiver)}</summary>
  <${Table} name=${S.context(of, receiver)} rows=${of.memories} none=${of.missing ? "" : S.empty} columns=${[
    [S.memory, (row) => html`<div><${LongText} brief text=${[speakerOf(row, receiver), row.content].filter(Boolean).join(": ")} /></div>`, "main"],
    [S.section, (row) => row.section],
    [S.said, (row) => html`<${When} at=${row.created_at} />`],
    [T.memories.more, (row) => html`<${Details} of=${row} open=${open} />`, "action"],
  ]} />
  ${of.missing > 0 && html`<p class="quiet">${S.missing(of.missing)}</p>`}
</details></li>`;

function Entries({ page: { entries, isRun, own }, agent, open }) {
  const replacedBy = (turn) => turn.agent_id === agent && own?.edits.find((each) => each.position === turn.position)?.replaced;
  return html`<ol class="hits talk">${entries.map(({ key, turn, context, silence }) => {
    if (turn) return html`<${Turn} key=${key} of=${turn} isRun=${isRun} isOwn=${turn.agent_id === agent} replaced=${replacedBy(turn)} open=${open} />`;
    if (context) return html`<${Context} key=${key} of=${context} receiver=${isRun && agent} open=${open} />`;
    return html`<li key=${key} class="silence quiet">${S.silence(silence)}</li>`;
  })}</ol>`;
}

/** The agents of a page. Each of this node's other agents leads to the run with its own contexts. */
function Authors({ entries, scope, session, user }) {
  const turns = new Map(entries.filter(({ turn }) => turn).map(({ turn }) => [turn.agent_id, turn]));
  return [...turns.values()].map((turn, at) => {
    const name = html`<bdi>${authorOf(turn)}</bdi>`;
    const isLink = !user && turn.agent_id !== scope.agent && scope.agents.some((each) => each.name === turn.agent_id);
    return html`${at > 0 && ", "}${isLink ? html`<a href=${sessionAddress(turn.agent_id, session)}>${name}</a>` : name}`;
  });
}

function Transcript({ scope, me, session, user, back, changed }) {
  const owner = { agent_id: scope.agent, user_id: user || undefined };
  const [starts, move] = useState([FIRST_PAGE]);
  const start = starts.at(-1);
  const found = useAnswer(() => loadPage(owner, scope.project, session, start), [start], EVERY_S);
  const [dialog, openRow] = useMemory(scope, me, found.reload, changed);
  const open = ({ id }) => openRow({ id, user_id: user });
  const top = useRef();
  const turn = (next) => {
    move(next);
    top.current.scrollIntoView();
  };
  return html`<section ref=${top}>
    <p><button class="link" onClick=${back}>${S.back}</button></p>
    <h2 class="text">${session}</h2>
    <${Answer} of=${found}>${(page) => {
      const { own, isRun, next } = page;
      const isPaged = Boolean(next || start.cursor);
      const onlyOwn = S.forgettingOwn(scope.agent);
      // Colleagues may have turns on a page that has not been read.
      const forgetting = isRun ? onlyOwn : { ...S.forgetting, ...(next && { ask: onlyOwn.ask }) };
      const pager = () => html`<p class="row">
        ${starts.length > 1 && html`<button class="plain" onClick=${() => turn([{ ...FIRST_PAGE, isRun }])}>${S.first}</button>`}
        ${starts.length > 2 && html`<button class="plain" onClick=${() => turn(starts.slice(0, -1))}>${S.earlier}</button>`}
        ${next && html`<button class="plain" onClick=${() => turn([...starts, next])}>${S.later}</button>`}
      </p>`;
      return html`
        ${isRun && html`<p class="quiet">${own ? S.run(scope.agent) : S.runOfOthers(scope.agent)}</p>`}
        <${Facts} of=${[
          user && !scope.user && [T.scope.user, html`<${UserLink} id=${user} scope=${scope} />`],
          own?.harness && [S.harness, own.harness],
          own && [S.started, html`<${When} at=${own.started_at} />`],
          own && [S.ended, own.ended_at ? html`<${When} at=${own.ended_at} />` : S.open],
          own && [isRun ? S.turnsOf(scope.agent) : S.turns, own.turn_count],
          isRun && [isPaged ? S.agentsOfPage : S.agents, html`<${Authors} entries=${page.entries} scope=${scope} session=${session} user=${user} />`],
        ].filter(Boolean)} />
        ${own?.summary && html`<h3>${S.summaries[own.summary_kind] || S.summary}</h3><p class="text">${own.summary}</p>`}
        <h3>${isRun && isPaged ? S.turnsFrom(start.skipped + 1, start.skipped + page.count) : S.turns}</h3>
        ${isRun && isPaged && pager()}
        <${Entries} page=${page} agent=${scope.agent} open=${open} />
        ${pager()}
        ${own && may(me, "forget") && html`<${Forget} path="/api/sessions/forget" body=${{ ...owner, session }} texts=${forgetting}
          forgotten=${() => {
            changed?.();
            back();
          }} />`}`;
    }}<//>
    ${dialog}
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

/**
 * The sessions of users that this tab has opened. The address has only a random name for each, since
 * a key often contains the user's id, and so "Back" still leads to the list.
 */
const opened = new Map();

export function SessionList({ query, scope, me, changed }) {
  const pages = useCursors();
  const chosen = opened.get(query.get("opened"));
  const own = chosen?.agent === scope.agent && chosen.user === scope.user ? chosen.row : null;
  const session = own?.session || (!scope.user && query.get("session"));
  const show = (place) => go(query.has("tab") ? "user" : "sessions", { agent: scope.agent, tab: query.get("tab"), ...place });
  const open = (row) => {
    if (!row.user_id) return show({ session: row.session });
    const name = crypto.getRandomValues(new Uint32Array(1))[0].toString(36);
    opened.set(name, { agent: scope.agent, user: scope.user, row });
    return show({ opened: name });
  };
  if (!session) return html`<${List} scope=${scope} pages=${pages} open=${open} />`;
  return html`<${Transcript} key=${session} scope=${scope} me=${me} session=${session} user=${own?.user_id}
    back=${() => show({})} changed=${changed} />`;
}

export default (given) => html`<div><h1>${T.views.sessions}</h1><${SessionList} ...${given} /></div>`;
