/**
 * The mesh as this node sees it, as a tree: this node, its neighbours, and behind each relay the
 * members that are reached through it. Unlike a force layout, it stays still between updates.
 */
import { html } from "./vendor/preact.js";
import { get } from "./api.js";
import { number, short, useAnswer } from "./parts.js";
import { T } from "./texts.js";

const D = T.mesh.drawing;
const EVERY_S = 5;
const MOST = 40; // members that are drawn; the table has all
const LONGEST = 18; // characters of a name
const [WIDTH, HEIGHT, GAP, ROW, MARGIN] = [196, 52, 72, 66, 4];

/** This node, the members and the quarantines; nothing is read unless `allowed`. */
export function useMesh(allowed = true) {
  const load = async () => {
    if (!allowed) return null;
    const [own, mesh] = await Promise.all([get("/api/node"), get("/api/members")]);
    return { own, ...mesh };
  };
  return useAnswer(load, [allowed], EVERY_S);
}

/** A node's name, with the start of its id if it has no name or shares it with another. */
export function nameOf(mesh, id) {
  const nodes = mesh ? [mesh.own, ...mesh.members] : [];
  const name = nodes.find((each) => each.node_id === id)?.name;
  if (!name) return short(id);
  return nodes.some((each) => each.name === name && each.node_id !== id) ? `${name} ${short(id)}` : name;
}

/** Cut in the middle, because similar names tend to differ at the end. */
function fitted(name) {
  const letters = [...name];
  return letters.length > LONGEST ? [...letters.slice(0, LONGEST - 9), "…", ...letters.slice(-8)].join("") : name;
}

export const NodeName = ({ mesh, id }) => html`<bdi title=${id}>${nameOf(mesh, id)}</bdi>`;

/** The members to draw: those on the path and their relays first, then those with a link. */
function chosen(members, marks) {
  const relays = new Set(members.map((each) => each.relay));
  const rank = ({ node_id: id, linked }) => (relays.has(id) ? 0 : marks?.[id] ? 1 : linked ? 2 : 3);
  const kept = new Set(members.toSorted((a, b) => rank(a) - rank(b)).slice(0, MOST));
  return members.filter((each) => kept.has(each));
}

/** Each member with its position and, if it is relayed, the place of its relay. */
function layout(members) {
  const ids = new Set(members.map((each) => each.node_id));
  const places = [];
  let rows = 0;
  for (const member of members.filter((each) => !ids.has(each.relay))) {
    const behind = members.filter((each) => each.relay === member.node_id);
    const place = { member, x: WIDTH + GAP, y: (rows + Math.max(behind.length - 1, 0) / 2) * ROW };
    places.push(place, ...behind.map((each, at) => ({ member: each, x: 2 * (WIDTH + GAP), y: (rows + at) * ROW, relay: place })));
    rows += Math.max(behind.length, 1);
  }
  return { places, rows, own: { x: 0, y: ((rows - 1) / 2) * ROW } };
}

/** A curve from the right side of one box to the left side of another, `lower` than their middles. */
function curve(from, to, lower = 0) {
  const [left, right, middle] = [from.x + WIDTH, to.x, from.x + WIDTH + GAP / 2];
  const [start, end] = [from.y + HEIGHT / 2 + lower, to.y + HEIGHT / 2 + lower];
  return `M${left},${start} C${middle},${start} ${middle},${end} ${right},${end}`;
}

function Link({ own, place: { member, relay, ...place }, mark }) {
  const path = relay ? `${curve(own, relay, 10)} ${curve(relay, place)}` : curve(own, place);
  return html`<path class=${`edge ${member.route || "none"} ${mark?.tone || ""}`} d=${path} />`;
}

function Box({ x, y, id, name, note, kind, backlog }) {
  const waiting = backlog > 0 && D.waiting(number(backlog));
  return html`<g class=${`box ${kind}`} transform=${`translate(${x} ${y})`}>
    <title>${name} (${id})</title>
    <rect width=${WIDTH} height=${HEIGHT} rx="8" />
    <text class="name" x="12" y="22">${fitted(name)}</text>
    <text class="note" x="12" y="40">${note}</text>
    ${waiting && html`<text class="backlog" x=${WIDTH - 10} y="40">${waiting}</text>`}
  </g>`;
}

/**
 * `marks` draws a path instead of the members' states. By node id, it has a `note` and a `tone`:
 * `done`, `open` or `plain`.
 */
export function MeshDrawing({ mesh, title, marks }) {
  if (!mesh?.members.length) return null;
  const members = chosen(mesh.members, marks);
  const { places, rows, own } = layout(members);
  const [width, height] = [Math.max(...places.map((each) => each.x)) + WIDTH + 2 * MARGIN, rows * ROW + 2 * MARGIN];
  const boxOf = ({ node_id: id, status, route, backlog }) => {
    if (marks) return { note: marks[id]?.note || "", kind: marks[id]?.tone || "aside" };
    const way = route || (status === "alive" && "onDemand");
    return { note: way ? `${status}, ${D.routes[way]}` : status, kind: status, backlog };
  };
  const ownId = mesh.own.node_id;
  return html`<figure class="mesh" aria-label=${title}>
    <div class="wide" tabindex="0"><svg width=${width} height=${height} viewBox=${`${-MARGIN} ${-MARGIN} ${width} ${height}`}>
      ${places.map((place) => html`<${Link} own=${own} place=${place} mark=${marks?.[place.member.node_id]} />`)}
      <${Box} ...${own} id=${ownId} name=${nameOf(mesh, ownId)} note=${marks?.[ownId]?.note || D.own} kind="own" />
      ${places.map(({ member, x, y }) => html`<${Box} x=${x} y=${y} id=${member.node_id} name=${nameOf(mesh, member.node_id)} ...${boxOf(member)} />`)}
    </svg></div>
    <figcaption>${marks ? D.pathLegend : D.legend} ${members.length < mesh.members.length && D.some(members.length, mesh.members.length)}</figcaption>
  </figure>`;
}
