/** The knowledge graph of an agent as a drawing and as a list, its claims, and waiting proposals. */
import { html, useEffect, useMemo, useRef, useState } from "../vendor/preact.js";
import { get, post, remove } from "../api.js";
import { Drawing, Legend, palette } from "../drawing.js";
import { Answer, Choice, Marked, When, failed, go, may, moveTo, useAnswer } from "../parts.js";
import { Proposals, useProposals } from "../proposals.js";
import { T } from "../texts.js";
import { Action } from "../work.js";

const LISTED = 300;
const FEW = 150; // entities that are drawn unless all are wanted

/** Nodes and edges of the first `most` entities, and of `extra` with those that are linked with it. */
function drawnPart({ entities, links }, most, extra) {
  const places = new Set(entities.slice(0, most).keys());
  const place = entities.findIndex((each) => each.id === extra);
  if (place >= most) {
    const near = links.filter(([source, target]) => source === place || target === place);
    for (const each of [place, ...near.flatMap(([source, target]) => [source, target])]) places.add(each);
  }
  const colours = palette(entities.map((each) => each.entityType));
  const scale = Math.min(1, 25 / Math.sqrt(places.size));
  const weights = entities.map((each) => 1 + each.mentions);
  for (const each of links.flatMap(([source, target]) => [source, target])) weights[each]++;
  const nodes = [...places].map((each) => ({
    id: entities[each].id,
    size: scale * (3 + 1.5 * Math.log2(weights[each])),
    color: colours.get(entities[each].entityType),
    label: entities[each].name,
  }));
  const edges = links
    .filter(([source, target]) => places.has(source) && places.has(target))
    .map(([source, target, type, strength]) => ({
      source: entities[source].id,
      target: entities[target].id,
      label: type,
      size: scale * (1 + 2 * strength),
    }));
  return { nodes, edges, colours };
}

/** The drawing, as soon as a worker has placed its nodes. */
function Picture({ nodes, edges, choose, chosen }) {
  const [placed, place] = useState(null);
  useEffect(() => {
    place(null);
    const numbers = new Map(nodes.map(({ id }, index) => [id, index]));
    const pairs = edges.flatMap(({ source, target }) => [numbers.get(source), numbers.get(target)]);
    const worker = new Worker("layout_worker.js");
    worker.onmessage = ({ data }) =>
      place({ nodes: nodes.map((node, index) => ({ ...node, x: data[2 * index], y: data[2 * index + 1] })), edges });
    worker.postMessage({ nodes: nodes.length, edges: Uint32Array.from(pairs) });
    return () => worker.terminate();
  }, [nodes, edges]);
  if (!placed) return html`<div class="drawing quiet" role="status">${T.loading}</div>`;
  return html`<${Drawing} name=${T.graph.picture} ...${placed} chosen=${choose} marked=${chosen} />`;
}

function VersionList({ path }) {
  const found = useAnswer(() => get("/api/ontology/claims/versions", path), []);
  return html`<${Answer} of=${found}>${({ items }) => html`<ul>${items.map(
    (each) => html`<li>${each.content}<small class="quiet">${T.graph.version(each)}<${When} at=${each.createdAt} /></small></li>`,
  )}</ul>`}<//>`;
}

/** All values that a claim had; they are read when it is opened. */
function Versions({ path }) {
  const [opened, open] = useState(false);
  return html`<details onToggle=${(event) => open(event.target.open)}>
    <summary>${T.graph.versions}</summary>${opened && html`<${VersionList} path=${path} />`}
  </details>`;
}

function Pin({ entity, owner, changed }) {
  const toggle = async () => {
    const send = entity.pinned ? remove : post;
    await send(`/api/knowledge/entities/${entity.id}/pin`, owner);
    await changed();
  };
  return html`<${Action} kind="plain" act=${toggle}>${entity.pinned ? T.graph.unpin : T.graph.pin}<//>`;
}

/** The claims and links of one entity, which can be in the graph of another agent. */
function Entity({ id, scope: { agent, owner }, me, network, choose, changed }) {
  const { entities, links } = network;
  const place = entities.findIndex((each) => each.id === id);
  const known = useAnswer(
    () =>
      get("/api/knowledge/constellation", {
        ...owner,
        entity: id,
        max_aspects_per_entity: 25,
        max_attributes_per_aspect: 250,
      }).catch((fault) => (fault.status === 404 ? { entities: [] } : Promise.reject(fault))),
    [id, agent],
  );
  const shownNetwork = useRef(network);
  useEffect(() => {
    if (network !== shownNetwork.current) known.reload(); // the graph was changed
    shownNetwork.current = network;
  }, [network]);
  const near = links.filter(([source, target]) => source === place || target === place);
  const end = (other) =>
    other === place
      ? html`<strong>${entities[other].name}</strong>`
      : html`<button class="link" onClick=${() => choose(entities[other].id)}>${entities[other].name}</button>`;
  const isOwn = known.data?.entities[0]?.agent === agent;
  const pinned = () => Promise.all([known.reload(), changed()]);
  const pathOf = (aspect, { groupKey, claimKey, kind }) =>
    ({ ...owner, entity: id, aspect: aspect.name, group: groupKey, claim: claimKey, kind });
  const claims = (aspects) =>
    aspects.flatMap((aspect) =>
      aspect.attributes.map(
        (claim) => html`<li key=${claim.id}>${claim.content} <small class="quiet">${aspect.name} / ${claim.claimKey}</small>
          ${isOwn && html`<${Versions} path=${pathOf(aspect, claim)} />`}</li>`,
      ),
    );
  return html`<section aria-live="polite">
    <${Answer} of=${known}>${({ entities: [found] }) =>
      found
        ? html`<h2>${found.name}</h2>
          ${isOwn && may(me, "modify") && html`<${Pin} entity=${found} owner=${owner} changed=${pinned} />`}
          ${isOwn && found.pinned && html`<p class="quiet">${T.graph.pinned}</p>`}
          ${found.aspects.some((aspect) => aspect.attributes.length)
            ? html`<ul class="claims">${claims(found.aspects)}</ul>`
            : html`<p class="quiet">${T.graph.noClaims}</p>`}`
        : html`<p class="quiet">${T.graph.gone}</p>`}<//>
    ${near.length > 0 && html`<h3>${T.graph.links}</h3><ul class="list">${near.slice(0, LISTED).map(
      ([source, target, type]) => html`<li>${end(source)} ${type.replaceAll("_", " ")} ${end(target)}</li>`,
    )}</ul>`}
  </section>`;
}

function Graph({ network, scope, me, chosen, all, changed }) {
  const [wanted, find] = useState("");
  const { entities } = network;
  const most = all ? entities.length : FEW;
  const extra = entities.slice(0, most).some((each) => each.id === chosen) ? null : chosen;
  const { nodes, edges, colours } = useMemo(() => drawnPart(network, most, extra), [network, most, extra]);
  const choose = (entity) => go("graph", { agent: scope.agent, entity, show: all && "all" });
  if (!entities.length) return html`<p class="quiet"><${Marked} text=${T.graph.none} /></p>`;
  const listed = entities.filter((each) => each.name.toLowerCase().includes(wanted.toLowerCase()));
  return html`<${Legend} of=${colours} />
    <div class="beside">
      <${Picture} nodes=${nodes} edges=${edges} choose=${choose} chosen=${chosen} />
      <aside>
        ${chosen && html`<${Entity} id=${chosen} scope=${scope} me=${me} network=${network} choose=${choose} changed=${changed} />`}
        <h2>${T.graph.entities}</h2>
        <label>${T.graph.find}<input type="search" value=${wanted} onInput=${(event) => find(event.target.value)} /></label>
        <ul class="list" aria-label=${T.graph.entities}>${listed.slice(0, LISTED).map(
          (each) => html`<li><button class="link" aria-pressed=${each.id === chosen} onClick=${() => choose(each.id)}>${each.name}</button>
            ${each.mentions > 0 && html`<small class="quiet">${T.graph.mentions(each.mentions)}</small>`}</li>`,
        )}</ul>
        ${listed.length > LISTED && html`<p class="quiet">${T.graph.more(listed.length - LISTED)}</p>`}
      </aside>
    </div>`;
}

export default function GraphView({ query, scope, me }) {
  const all = query.get("show") === "all";
  const found = useAnswer(() => get("/api/knowledge/network", scope.owner), []);
  const proposals = useProposals(scope);
  const waiting = proposals.found.data?.total;
  const list = useRef();
  const count = found.data?.entities.length || 0;
  return html`<div><div class="title"><h1>${T.graph.title}</h1>
      ${waiting > 0 && html`<button class="link" onClick=${() => moveTo(list.current)}>${T.proposals.waiting(waiting)}</button>`}</div>
    ${scope.everybody && html`<p class="quiet">${T.scope.general}</p>`}
    ${count > FEW && html`<div class="row"><${Choice} label=${T.graph.show} value=${all ? "all" : ""}
      options=${[["", T.graph.most(FEW)], ["all", count < found.data.limit ? T.graph.all(count) : T.graph.most(count)]]}
      change=${(show) => go("graph", { agent: scope.agent, entity: query.get("entity"), show })} /></div>`}
    <${Answer} of=${found}>${(network) => html`
      <${Graph} network=${network} scope=${scope} chosen=${query.get("entity")} all=${all} me=${me} changed=${found.reload} />`}<//>
    <section tabindex="-1" ref=${list}>
      ${!failed(found) && html`<${Proposals} of=${proposals} scope=${scope} me=${me} changed=${found.reload} />`}
    </section></div>`;
}
