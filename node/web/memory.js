/** A memory with its history and copies, and the ways to correct and forget it. */
import { html, useEffect, useRef, useState } from "./vendor/preact.js";
import { get, getAll, post } from "./api.js";
import { Copies } from "./copies.js";
import { tell } from "./notice.js";
import { Answer, Facts, Fault, Table, When, isWhole, may, sessionAddress, short, useAnswer } from "./parts.js";
import { T } from "./texts.js";
import { useWork } from "./work.js";

const F = T.forgotten;
const QUOTED = 10; // memories that are current again

/** Tell what the node answered when it forgot a session or memories of `owner`. */
async function tellForgotten({ count, forgotten = [], held, current_again: returned = [] }, owner) {
  const isSession = count !== undefined;
  const deleted = isSession ? count : forgotten.filter((id) => !held?.includes(id)).length;
  const said = [
    deleted > 0 && F.deleted(deleted),
    held && (isSession ? F.heldSession : F.held(held.length)),
    !deleted && !held && (isSession ? F.emptySession : F.already),
    returned.length > 0 && F.currentAgain(returned.length),
  ];
  const sentences = html`<p>${said.filter(Boolean).join(" ")}</p>`;
  if (!returned.length) return tell(sentences, Boolean(held));
  const quotes = await post("/api/memory/get", { ...owner, ids: returned.slice(0, QUOTED) }).then(
    ({ memories }) => memories.map((each) => html`<p class="text clipped"><q>${each.content}</q></p>`),
    (fault) => html`<${Fault} fault=${fault} />`, // the deletion has succeeded all the same
  );
  return tell([sentences, quotes], true);
}

/** Asks before it posts `body` to `path`. `texts` has the labels `open`, `ask`, `yes` and `no`. */
export function Forget({ path, body, texts, forgotten }) {
  const [isAsking, ask] = useState(false);
  const work = useWork();
  const forget = async () => {
    await tellForgotten(await post(path, body), { agent_id: body.agent_id, user_id: body.user_id });
    forgotten();
  };
  if (!isAsking) return html`<div><button class="danger" onClick=${() => ask(true)}>${texts.open}</button></div>`;
  return html`<div class="warning"><p>${texts.ask}</p><p class="quiet">${F.unlessHeld}</p>
    ${work.fault && html`<${Fault} fault=${work.fault} />`}
    <p class="row">
      <button class="danger" disabled=${work.busy} onClick=${() => work.run(forget)}>${texts.yes}</button>
      <button class="plain" disabled=${work.busy} onClick=${() => ask(false)}>${texts.no}</button></p></div>`;
}

/** Changes the text of a memory, unless somebody else has changed the memory since it was read. */
function Correct({ row, agent, corrected }) {
  const [isOpen, open] = useState(false);
  const work = useWork();
  const correct = async ({ content }) => {
    const whose = { agent_id: agent, user_id: row.user_id, general: !row.user_id };
    const { scrubbed } = await post("/api/memory/modify", { ...whose, id: row.id, if_version: row.version, content });
    await corrected();
    open(false);
    return scrubbed ? T.correcting.scrubbed : T.correcting.done;
  };
  if (!isOpen) {
    return html`<p class="row"><button class="plain" onClick=${() => open(true)}>${T.correcting.open}</button>
      ${work.said && html`<span class="said" role="status">${work.said}</span>`}</p>`;
  }
  return html`<form onSubmit=${work.submit(correct)}>
    <label>${T.correcting.text}<textarea name="content" required rows="5" defaultValue=${row.content} /></label>
    ${work.fault && html`<${Fault} fault=${work.fault} />`}
    <p class="row"><button disabled=${work.busy}>${T.correcting.yes}</button>
      <button class="plain" type="button" disabled=${work.busy} onClick=${() => open(false)}>${T.cancel}</button></p></form>`;
}

/** What happened to a memory. */
function History({ id, agent, user }) {
  const found = useAnswer(() => getAll(`/api/memory/${id}/history`, "events", { agent_id: agent, user_id: user }), [id, agent]);
  return html`<h2>${T.memory.history}</h2>
    <${Answer} of=${found}>${(events) => html`<${Table}
      name=${T.memory.history}
      rows=${events}
      none=${T.memory.none}
      columns=${[
        [T.memory.event, (row) => row.event],
        [T.memory.who, (row) => row.changed_by],
        [T.memory.when, (row) => html`<${When} at=${row.created_at} />`],
        [T.memory.before, (row) => row.old_content && html`<div class="text">${row.old_content}</div>`, "main"],
      ]} />`}<//>`;
}

/** A dialog about the memory `id`, read as `agent`, who may change only its own ones. `changed` runs after each change. */
function Memory({ id, agent, user, me, close, changed }) {
  const dialog = useRef();
  const found = useAnswer(() => get(`/api/memory/${id}`, { agent_id: agent, user_id: user }), [id, agent]);
  useEffect(() => dialog.current.showModal(), []);
  const forgotten = () => {
    close();
    changed();
  };
  return html`<dialog ref=${dialog} onClose=${close} aria-label=${T.memory.title}>
    <button class="plain end" onClick=${() => dialog.current.close()}>${T.close}</button>
    <${Answer} of=${found}>${(row) => html`
      <p class="text">${row.content}</p>
      ${row.unconfirmed && html`<p class="fault">${T.memory.unconfirmed}</p>`}
      <${Facts} of=${[
        [T.memory.id, html`<code>${row.id}</code>`],
        [T.memory.by, [row.agent, row.node].filter(Boolean).join(" @ ")],
        ...(row.user_id ? [[T.scope.user, row.user_id]] : []),
        [T.memories.who, row.who],
        [T.memory.project, row.project],
        [T.memory.type, row.type],
        [T.memory.tags, row.tags.join(", ") || null],
        [T.memory.source, row.source_id],
        [T.sessions.session, row.source_type === "turn" && (user ? row.sequence : html`<a href=${sessionAddress(agent, row.sequence)}>${row.sequence}</a>`)],
        [T.memory.readers, row.visibility],
        [T.memory.home, short(row.origin_node)],
        [T.memory.created, html`<${When} at=${row.created_at} />`],
        [T.memory.changed, html`<${When} at=${row.updated_at} />`],
        [T.memory.replaced, row.superseded_at && html`<${When} at=${row.superseded_at} />`],
      ].filter(([, value]) => value)} />
      ${row.agent_id === agent && html`
        ${may(me, "modify") && html`<${Correct} row=${row} agent=${agent} corrected=${() => Promise.all([found.reload(), changed()])} />`}
        ${may(me, "forget") && html`<${Forget} path="/api/memory/forget" texts=${T.forgetting}
          body=${{ id, agent_id: agent, user_id: row.user_id }} forgotten=${forgotten} />`}
        <${History} key=${row.version} id=${id} agent=${agent} user=${row.user_id} />`}
      ${may(me, "diagnostics") && isWhole(me) && html`<h2>${T.copies.title}</h2><${Copies} id=${id} me=${me} />`}`}<//>
  </dialog>`;
}

/** The dialog of a view, and the function that opens it for a row. `reloads` run after a memory was corrected or forgotten. */
export function useMemory(scope, me, ...reloads) {
  const [row, open] = useState(null);
  const changed = () => Promise.all(reloads.map((reload) => reload?.()));
  const dialog = row && html`<${Memory} id=${row.id} agent=${scope.agent} user=${row.user_id || scope.user || undefined} me=${me}
    close=${() => open(null)} changed=${changed} />`;
  return [dialog, open];
}
