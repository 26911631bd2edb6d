/** The changes of a knowledge graph that wait for a decision, each with what it changes and where it comes from. */
import { html, useEffect } from "./vendor/preact.js";
import { get, post } from "./api.js";
import { useMemory } from "./memory.js";
import { Answer, Fault, LongText, Pager, Table, When, may, useAnswer, useCursors } from "./parts.js";
import { UserLink } from "./scope.js";
import { T } from "./texts.js";
import { useWork } from "./work.js";

const P = T.proposals;
const PAGE = 20;

/** A page of the pending proposals. It is never refreshed by itself, which would move the rows under the pointer. */
export function useProposals(scope) {
  const pages = useCursors();
  const wanted = { ...scope.owner, all_users: scope.everybody, status: "pending", limit: PAGE, offset: pages.cursor };
  const found = useAnswer(() => get("/api/ontology/proposals", wanted), [pages.cursor]);
  useEffect(() => {
    if (found.data?.items.length === 0 && found.data.offset > 0) pages.turn(pages.cursors.slice(0, -1));
  }, [found.data]);
  return { pages, found };
}

const words = (name) => name.replaceAll("_", " ");

/** All fields of an operation, since `force` alone changes what it does. Ids give way to their names. */
function Change({ of: { operation, payload, names } }) {
  const told = (value) => {
    if (Array.isArray(value)) return value.map(told).join(", ");
    if (typeof value === "object") return JSON.stringify(value);
    return Object.hasOwn(names, value) ? names[value] : value;
  };
  const lines = Object.entries(payload).filter(([, value]) => value !== null).map(([name, value]) => `${words(name)}: ${told(value)}`);
  return html`<div class="change"><strong>${words(operation)}</strong><${LongText} brief text=${lines.join("\n")} /></div>`;
}

function Source({ of: { source, sourceKind, sourcePath, sourceId, evidence, rationale, userId }, open }) {
  const quotes = evidence.map((each) => each.quote).filter(Boolean);
  const name = [sourceKind, sourcePath || sourceId].filter(Boolean).join(" ");
  return html`<div class="remark">
    ${(quotes.length || !source ? quotes : [source.excerpt]).map((text) => html`<p class="text clipped"><q>${text}</q></p>`)}
    ${source
      ? html`<p class="quiet">${source.who && html`<bdi>${source.who}</bdi> · `}<${When} at=${source.createdAt} />${" · "}
          <button class="link" onClick=${() => open({ id: source.memoryId, user_id: userId })}>${T.recall.details}</button></p>`
      : !quotes.length || name ? html`<p class="quiet">${name || P.noSource}</p>` : null}
    ${rationale && html`<p class="text clipped">${P.why} ${rationale}</p>`}
  </div>`;
}

const Current = ({ of }) =>
  html`<div class="remark">${of.length ? of.map((text) => html`<p class="text clipped">${text}</p>`) : "–"}</div>`;

/** The list of `useProposals`, with buttons for those who may decide. `changed` runs when the graph may have changed. */
export function Proposals({ of: { pages, found }, scope, me, changed }) {
  const work = useWork(); // one for all rows, so that none is decided while the list is about to move
  const [dialog, open] = useMemory(scope, me, found.reload, changed);
  const decide = (row, decision) =>
    work.run(async () => {
      try {
        await post(`/api/ontology/proposals/${row.id}/${decision}`, { agent_id: scope.agent, user_id: row.userId });
      } finally {
        await Promise.all([found.reload(), changed()]); // somebody else may have decided
      }
      return P.decided[decision](words(row.operation));
    });
  if (!found.fault && !found.data?.total && !work.said && !work.fault && !pages.cursor) return null;
  return html`<h2>${P.title}</h2>
    ${work.fault && html`<${Fault} fault=${work.fault} />`}
    <${Answer} of=${found}>${({ items, offset, total }) => html`
      <p class="quiet" role="status">${items.length ? P.shown(offset + 1, offset + items.length, total) : P.none} ${work.said}</p>
      ${items.length > 0 && html`<${Table} name=${P.title} rows=${items} keyOf=${(row) => row.id} columns=${[
        [P.change, (row) => html`<${Change} of=${row} />`, "main"],
        [P.current, (row) => html`<${Current} of=${row.current} />`],
        [P.source, (row) => html`<${Source} of=${row} open=${open} />`],
        !scope.user && items.some((row) => row.userId) && [T.scope.user, (row) => html`<${UserLink} id=${row.userId} scope=${scope} />`],
        [P.author, (row) => html`<div><bdi>${row.createdBy}</bdi><br /><small class="quiet"><${When} at=${row.createdAt} /></small></div>`],
        may(me, "modify") && [P.decision, (row) => html`<div class="buttons">
          <button disabled=${work.busy} onClick=${() => decide(row, "apply")}>${P.apply}</button>
          <button class="plain" disabled=${work.busy} onClick=${() => decide(row, "reject")}>${P.reject}</button></div>`, "action"],
      ]} />`}
      <${Pager} pages=${pages} next=${offset + items.length < total && offset + PAGE} />`}<//>
    ${dialog}`;
}
