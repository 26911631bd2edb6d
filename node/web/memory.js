/** A memory with its history and copies, and the way to forget it. */
import { html, useEffect, useRef, useState } from "./vendor/preact.js";
import { get, post } from "./api.js";
import { Copies } from "./copies.js";
import { Answer, Facts, Fault, Table, When, isWhole, may, sessionAddress, short, useAnswer } from "./parts.js";
import { T } from "./texts.js";

/** Asks before it posts `body` to `path`. `texts` has the labels `open`, `ask`, `yes` and `no`. */
export function Forget({ path, body, texts, forgotten }) {
  const [step, move] = useState("");
  const [fault, fail] = useState(null);
  const forget = async () => {
    move("doing");
    try {
      await post(path, body);
      forgotten();
    } catch (error) {
      fail(error);
      move("");
    }
  };
  if (!step) {
    return html`<div>${fault && html`<${Fault} fault=${fault} />`}
      <button class="danger" onClick=${() => move("asking")}>${texts.open}</button></div>`;
  }
  return html`<div class="warning"><p>${texts.ask}</p><p class="row">
    <button class="danger" disabled=${step === "doing"} onClick=${forget}>${texts.yes}</button>
    <button class="plain" onClick=${() => move("")}>${texts.no}</button></p></div>`;
}

/** What happened to a memory. */
function History({ id, agent, user }) {
  const found = useAnswer(() => get(`/api/memory/${id}/history`, { agent_id: agent, user_id: user }), [id, agent]);
  return html`<h2>${T.memory.history}</h2>
    <${Answer} of=${found}>${({ events }) => html`<${Table}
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

/** A dialog about the memory `id`, read as `agent`, who may forget its own ones alone. `close` gets the id if it was forgotten. */
function Memory({ id, agent, user, me, close }) {
  const dialog = useRef();
  const found = useAnswer(() => get(`/api/memory/${id}`, { agent_id: agent, user_id: user }), [id, agent]);
  useEffect(() => dialog.current.showModal(), []);
  return html`<dialog ref=${dialog} onClose=${() => close()} aria-label=${T.memory.title}>
    <button class="plain end" onClick=${() => dialog.current.close()}>${T.close}</button>
    <${Answer} of=${found}>${(row) => html`
      <p class="text">${row.content}</p>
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
      ].filter(([, value]) => value)} />
      ${row.agent_id === agent && html`
        ${may(me, "forget") && html`<${Forget} path="/api/memory/forget" texts=${T.forgetting}
          body=${{ id, agent_id: agent, user_id: row.user_id }} forgotten=${() => close(id)} />`}
        <${History} id=${id} agent=${agent} user=${row.user_id} />`}
      ${may(me, "diagnostics") && isWhole(me) && html`<h2>${T.copies.title}</h2><${Copies} id=${id} me=${me} />`}`}<//>
  </dialog>`;
}

/** The dialog of a view, and the function that opens it for a row. `reloads` run after a memory was forgotten. */
export function useMemory(scope, me, ...reloads) {
  const [row, open] = useState(null);
  const close = (forgotten) => {
    open(null);
    if (forgotten) reloads.forEach((reload) => reload?.());
  };
  return [row && html`<${Memory} id=${row.id} agent=${scope.agent} user=${row.user_id || scope.user} me=${me} close=${close} />`, open];
}
