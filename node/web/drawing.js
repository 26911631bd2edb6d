/** Drawings of many points and lines by sigma, and the colours of their groups. */
import { html, useEffect, useRef, useState } from "./vendor/preact.js";
import { colour, library, useDark } from "./parts.js";
import { T } from "./texts.js";

export const COLOURS = [
  "#2a7f78", "#c2611f", "#6d5bb5", "#b23a6f", "#5a7d1e", "#2467a8", "#a8810f", "#8a5a44", "#d0443e", "#8d9aa1",
];

/** Values with their colours, the most frequent first; what is beyond the palette is grey. */
export function palette(values) {
  const counts = new Map();
  for (const value of values) counts.set(value, (counts.get(value) || 0) + 1);
  const ranked = [...counts].sort(([, a], [, b]) => b - a);
  return new Map(ranked.map(([value], index) => [value, COLOURS[Math.min(index, COLOURS.length - 1)]]));
}

/** What the colours of a palette mean. */
export const Legend = ({ of }) =>
  of.size > 1 &&
  html`<p class="legend">${[...of].slice(0, COLOURS.length).map(
    ([name, shade], index) =>
      html`<span><i style=${{ background: shade }}></i>${
        index === COLOURS.length - 1 && of.size > COLOURS.length ? T.other : name
      }</span>`,
  )}</p>`;

const NO_EDGES = [];
const FEW = 50; // nodes that all have their label
const MANY = 1000; // nodes, or links, from which drawings are simpler
const LABELLED = 7; // radius in pixels
const PADDING = 4; // pixels around a label
const CLOSE = 0.1; // share of a large drawing that is shown around a marked node
const MOVES = {
  ArrowLeft: ({ x, ratio }) => ({ x: x - ratio / 8 }),
  ArrowRight: ({ x, ratio }) => ({ x: x + ratio / 8 }),
  ArrowUp: ({ y, ratio }) => ({ y: y + ratio / 8 }),
  ArrowDown: ({ y, ratio }) => ({ y: y - ratio / 8 }),
  "+": ({ ratio }) => ({ ratio: ratio / 1.5 }),
  "-": ({ ratio }) => ({ ratio: ratio * 1.5 }),
};

/** The size from which nodes have a label; in a small graph the largest ones always have. */
function labelledSize(nodes, edges) {
  if (nodes.length < FEW) return 0;
  if (!edges.length || nodes.length > MANY) return LABELLED;
  return Math.min(LABELLED, Math.floor(Math.max(...nodes.map(({ size }) => size))));
}

/** The settings of sigma that differ between light and dark pages. */
const colours = (edges) => ({
  defaultEdgeColor: colour(edges.length < MANY ? "--edge" : "--thin"),
  labelColor: { color: colour("--text"), halo: colour("--surface") },
  edgeLabelColor: { color: colour("--quiet") },
});

/**
 * `nodes` are `{ id, x, y, size, color, label }`, `edges` are `{ source, target, label }`. `chosen` is
 * called with the id of a clicked node; `ready` with the renderer, and with null at its end. `marked` is
 * the id of a node to point at; `children` lie over the drawing.
 */
export function Drawing({ name, nodes, edges = NO_EDGES, chosen, marked, ready = () => undefined, children }) {
  const box = useRef();
  const choose = useRef(chosen);
  choose.current = chosen;
  const [renderer, show] = useState(null);
  const dark = useDark();
  useEffect(() => {
    let made = null;
    let gone = false;
    Promise.all([library("graphology"), library("sigma")]).then(() => {
      if (gone) return;
      const graph = new graphology.MultiDirectedGraph();
      for (const { id, ...rest } of nodes) graph.addNode(id, rest);
      for (const { source, target, ...rest } of edges) graph.addEdge(source, target, rest);
      const { EdgeArrowProgram, EdgeLineProgram, NodePointProgram } = Sigma.rendering;
      const labels = []; // the boxes of those in the present frame
      made = new Sigma(graph, box.current, {
        // Browsers without a graphics card take 30 times as long for sigma's own choice.
        nodeProgramClasses: { circle: NodePointProgram },
        edgeProgramClasses: { line: EdgeLineProgram, arrow: EdgeArrowProgram },
        allowInvalidContainer: true,
        ...colours(edges),
        defaultEdgeType: edges.length < MANY ? "arrow" : "line",
        hideEdgesOnMove: edges.length > MANY,
        labelRenderedSizeThreshold: labelledSize(nodes, edges),
        renderEdgeLabels: edges.length > 0 && edges.length < 400,
        defaultDrawNodeHover: drawHover,
        defaultDrawNodeLabel: (...given) => drawLabel(labels, ...given),
      });
      made.on("beforeRender", () => labels.splice(0));
      made.on("clickNode", ({ node }) => choose.current(node));
      show(made);
      ready(made);
    });
    return () => {
      gone = true;
      show(null);
      ready(null);
      made?.kill();
    };
  }, [nodes, edges]);
  useEffect(() => {
    renderer?.setSettings(colours(edges));
  }, [dark]);
  useEffect(() => {
    const graph = renderer?.getGraph();
    if (!graph?.hasNode(marked)) return undefined;
    graph.setNodeAttribute(marked, "highlighted", true);
    const edges = graph.edges(marked);
    for (const edge of edges) graph.setEdgeAttribute(edge, "color", colour("--accent"));
    const place = renderer.getNodeDisplayData(marked); // none in a drawing that is being replaced
    if (place && graph.order > MANY) renderer.getCamera().animate({ x: place.x, y: place.y, ratio: CLOSE });
    return () => {
      graph.removeNodeAttribute(marked, "highlighted");
      for (const edge of edges) graph.removeEdgeAttribute(edge, "color");
    };
  }, [renderer, marked, dark]);
  const move = (event) => {
    const next = MOVES[event.key];
    if (!next || !renderer || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    const camera = renderer.getCamera();
    camera.setState(next(camera.getState()));
  };
  return html`<figure>
    <div class="stage">
      <div class="drawing" ref=${box} role="img" aria-label=${name} tabindex="0" onKeyDown=${move}></div>
      ${children}
    </div>
    <figcaption>${T.drawing}</figcaption>
  </figure>`;
}

/** The text and box of a label inside the canvas: right of its node, else left, shortened if neither fits. */
function placeLabel(context, { x, y, size, label }, { labelSize, labelFont }) {
  context.font = `${labelSize}px ${labelFont}`;
  const widthOf = (text) => context.measureText(text).width + 2 * PADDING;
  const [before, after] = [x - size, context.canvas.clientWidth - x - size];
  let text = label;
  while (text.length > 1 && widthOf(text) > Math.max(before, after)) text = `${text.slice(0, -2)}…`;
  const [width, height] = [widthOf(text), labelSize + PADDING];
  return { text, width, height, left: width <= after ? x + size : before - width, top: y - height / 2 };
}

const overlap = (a, b) =>
  a.left < b.left + b.width && b.left < a.left + a.width && Math.abs(a.top - b.top) < a.height;

/** The label of a node in view, unless it would cover one of `drawn`, to which it is added. */
function drawLabel(drawn, context, node, settings) {
  if (!node.label || node.x < 0 || node.x > context.canvas.clientWidth) return;
  const box = placeLabel(context, node, settings);
  if (box.top < 0 || box.top + box.height > context.canvas.clientHeight) return;
  if (drawn.some((other) => overlap(box, other))) return;
  drawn.push(box);
  const { color, halo } = settings.labelColor;
  Object.assign(context, { fillStyle: color, strokeStyle: halo, lineWidth: 3, lineJoin: "round" });
  const text = [box.text, box.left + PADDING, node.y + settings.labelSize / 3];
  context.strokeText(...text);
  context.fillText(...text);
}

/** The label of the node under the pointer, on a plain ground that fits light and dark pages. */
function drawHover(context, node, settings) {
  if (!node.label) return;
  const { text, left, top, width, height } = placeLabel(context, node, settings);
  context.fillStyle = "#16302e";
  context.fillRect(left, top - PADDING, width, height + 2 * PADDING);
  context.fillStyle = "#ffffff";
  context.fillText(text, left + PADDING, node.y + settings.labelSize / 3);
}
