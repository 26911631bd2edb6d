/** The memories of an agent as points: near ones are alike. An area can be selected and read. */
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "../vendor/preact.js";
import { get } from "../api.js";
import { COLOURS, Drawing, Legend, palette } from "../drawing.js";
import { useMemory } from "../memory.js";
import { Answer, Choice, go, useAnswer } from "../parts.js";
import { T } from "../texts.js";

const DAYS = [1, 7, 30];
const LISTED = 200;
const LABEL = 60; // characters
const AGAIN_S = 1;

const age = (at) => {
  const days = (Date.now() - new Date(at)) / 86_400_000;
  return T.map.ages[DAYS.findIndex((limit) => days < limit)] || T.map.ages.at(-1);
};
const labelOf = ({ content }) => (content.length > LABEL ? `${content.slice(0, LABEL)}…` : content);
const groupOf = (node, kind) => (kind === "age" ? age(node.createdAt) : node[kind] || T.map.empty);
/** Rare colours lie on frequent ones, and all on the grey of the rest. */
const layer = ({ color }) => (COLOURS.indexOf(color) + 1) % COLOURS.length;

/** Whether a point is inside a polygon: a ray from it crosses the border an odd number of times. */
function isInside({ x, y }, polygon) {
  let inside = false;
  polygon.forEach((a, index) => {
    const b = polygon.at(index - 1);
    if (a.y > y !== b.y > y && x < ((b.x - a.x) * (y - a.y)) / (b.y - a.y) + a.x) inside = !inside;
  });
  return inside;
}

/** Lies over the drawing and takes the line around the memories to select; Enter selects all in view. */
function Lasso({ done }) {
  const [line, draw] = useState([]);
  const box = useRef();
  useLayoutEffect(() => box.current.focus(), []); // before the next key
  const at = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    return { x: event.clientX - box.left, y: event.clientY - box.top };
  };
  const begin = (event) => {
    event.currentTarget.setPointerCapture(event.pointerId);
    draw([at(event)]);
  };
  const press = (event) => {
    const { width, height } = box.current.getBoundingClientRect();
    if (event.key === "Escape") done([]);
    if (event.key !== "Enter") return;
    event.preventDefault(); // else it also presses the button, which gets the focus
    done([{ x: 0, y: 0 }, { x: width, y: 0 }, { x: width, y: height }, { x: 0, y: height }]);
  };
  return html`<svg class="lasso" ref=${box} tabindex="0" role="img" aria-label=${T.map.selecting}
    onKeyDown=${press}
    onPointerDown=${begin}
    onPointerMove=${(event) => line.length && draw([...line, at(event)])}
    onPointerUp=${() => done(line)}>
    <polygon points=${line.map(({ x, y }) => `${x},${y}`).join(" ")} />
  </svg>`;
}

function Points({ found, kind, scope, me, reload }) {
  const renderer = useRef(null);
  const button = useRef();
  const [selecting, select] = useState(false);
  const [chosen, choose] = useState([]);
  const [dialog, openRow] = useMemory(scope, me, reload);
  const open = (id) => openRow(id ? { id } : null);
  const colours = useMemo(() => palette(found.nodes.map((each) => groupOf(each, kind))), [found, kind]);
  const nodes = useMemo(
    () =>
      found.nodes.map((each) => ({
        id: each.id,
        x: each.x,
        y: each.y,
        size: 3 + 3 * each.importance,
        color: colours.get(groupOf(each, kind)),
        label: labelOf(each),
      })).sort((a, b) => layer(a) - layer(b)),
    [found, kind, colours],
  );
  const finish = (line) => {
    select(false);
    button.current.focus();
    if (line.length < 3 || !renderer.current) return;
    choose(found.nodes.filter((each) => isInside(renderer.current.graphToViewport(each), line)));
  };
  if (!found.nodes.length) return html`<p class="quiet">${T.map.none}</p>`;
  return html`
    <${Legend} of=${colours} />
    <div class="beside">
      <${Drawing} name=${T.map.picture} nodes=${nodes} chosen=${open} ready=${(made) => (renderer.current = made)}>
        ${selecting && html`<${Lasso} done=${finish} />`}<//>
      <aside>
        <button ref=${button} aria-pressed=${selecting} onClick=${() => select(!selecting)}>${selecting ? T.map.selecting : T.map.select}</button>
        <p class="quiet">${T.map.help} ${T.map.shown(found.nodes.length, found.total)}. ${kind === "agent" && T.map.others}</p>
        ${chosen.length > 0 && html`<h2>${T.map.selected(chosen.length)}</h2>`}
        <ul class="list">${(chosen.length ? chosen : found.nodes).slice(0, LISTED).map(
          (each) => html`<li><button class="link" onClick=${() => open(each.id)}>${labelOf(each)}</button></li>`,
        )}</ul>
      </aside>
    </div>
    ${dialog}`;
}

export default function MapView({ query, scope, me }) {
  const kind = query.get("colour") || "type";
  const others = kind === "agent";
  const found = useAnswer(
    () => get("/api/embeddings/projection", { ...scope.owner, include_general: !scope.user, others, limit: 5000 }),
    [others],
  );
  const computing = found.data?.status === "computing";
  useEffect(() => {
    if (!computing) return undefined;
    const timer = setTimeout(found.reload, AGAIN_S * 1000);
    return () => clearTimeout(timer);
  }, [found.data]);
  return html`<div><h1>${T.map.title}</h1>
    ${scope.everybody && html`<p class="quiet">${T.scope.general}</p>`}
    <div class="row">
      <${Choice} label=${T.map.colour} value=${kind} options=${Object.entries(T.map.kinds)}
        change=${(colour) => go("map", { agent: scope.agent, colour })} />
    </div>
    <${Answer} of=${found}>${(answer) =>
      computing
        ? html`<p class="quiet" role="status">${T.map.computing}</p>`
        : html`<${Points} found=${answer} kind=${kind} scope=${scope} me=${me} reload=${found.reload} />`}<//></div>`;
}
