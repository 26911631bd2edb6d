/** What needs attention, what is stored, the state of the node, and rates since the page was opened. */
import { html, useEffect, useRef, useState } from "../vendor/preact.js";
import { get, getMetrics } from "../api.js";
import { readMetrics, sum } from "../metrics.js";
import { Facts, Fault, Marked, When, colour, failed, isWhole, library, may, mayReadRegister, number, useAnswer, useDark } from "../parts.js";
import { Stored } from "../stored.js";
import { T } from "../texts.js";

const EVERY_S = 5;
const KEPT = 720; // samples: one hour
const LEAST_S = 120; // seconds that a chart shows
const OPERATIONS = ["recall", "remember"];
const CALLS = "mnemesh_memory_operations_total";
const TIMES = "mnemesh_memory_seconds_bucket";
const samples = [];

/** What the charts need of the metrics: the number of calls, and how many took up to each time. */
function sampled(metrics) {
  const buckets = metrics.get(TIMES) || [];
  return OPERATIONS.map((operation) => ({
    calls: sum(metrics, CALLS, { operation }),
    times: new Map(
      buckets
        .filter(({ labels }) => labels.operation === operation)
        .map(({ labels, value }) => [Number(labels.le.replace("+Inf", "Infinity")), value]),
    ),
  }));
}

/** The 95th percentile of the calls between two samples of an operation, in ms; null without calls. */
function percentile(older, newer) {
  const between = [...newer.times].map(([edge, value]) => [edge, value - (older.times.get(edge) || 0)]);
  const all = between.at(-1)?.[1] || 0;
  const found = between.find(([, count]) => count >= 0.95 * all);
  return all && found && Number.isFinite(found[0]) ? found[0] * 1000 : null;
}

/** Two rows of values for each operation: calls a second, and the percentile. */
function series() {
  const pairs = samples.slice(1).map((newer, index) => [samples[index], newer]);
  const rows = (value) =>
    OPERATIONS.map((_, number) => pairs.map(([a, b]) => value(a.of[number], b.of[number], b.at - a.at)));
  return {
    times: pairs.map(([, newer]) => newer.at),
    rates: rows((a, b, seconds) => (b.calls - a.calls) / seconds),
    slow: rows(percentile),
  };
}

/** The samples at which a line begins or ends. Without a point, one between two gaps is invisible. */
function lineEnds(chart, row) {
  const values = chart.data[row];
  const isEnd = (at) => values[at] != null && (values[at - 1] == null || values[at + 1] == null);
  return [...values.keys()].filter(isEnd);
}

function Chart({ title, times, rows }) {
  const place = useRef();
  const chart = useRef();
  const dark = useDark();
  useEffect(() => {
    const box = place.current;
    const axis = { stroke: colour("--quiet"), grid: { stroke: colour("--line") }, ticks: { show: false } };
    const resized = new ResizeObserver(() =>
      chart.current?.setSize({ width: box.clientWidth, height: 180 }),
    );
    let gone = false;
    library("uplot").then(() => {
      if (gone) return;
      const options = {
        width: box.clientWidth,
        height: 180,
        padding: [10, 30, 0, 0],
        axes: [{ ...axis, space: 70, size: 30, values: "{HH}:{mm}:{ss}" }, { ...axis, size: 56 }],
        scales: {
          x: { range: (_, first, last) => [Math.min(first, last - LEAST_S), last] },
          y: { range: (_, low, high) => [0, 1.1 * Math.max(high, 1)] },
        },
        series: [
          {},
          ...OPERATIONS.map((operation, index) => ({
            label: T.now[operation],
            stroke: colour(`--series-${index}`),
            width: 2,
            points: { size: 6, fill: colour(`--series-${index}`), filter: lineEnds },
            value: (_, value) => (value === null ? "–" : number(Math.round(value * 10) / 10)),
          })),
        ],
      };
      chart.current = new uPlot(options, [times, ...rows], box);
      resized.observe(box);
    });
    return () => {
      gone = true;
      resized.disconnect();
      chart.current?.destroy();
      chart.current = null;
    };
  }, [dark]);
  useEffect(() => chart.current?.setData([times, ...rows]), [times.length, times.at(-1)]);
  return html`<figure><figcaption>${title}</figcaption><div ref=${place}></div></figure>`;
}

function Charts() {
  const [, show] = useState(0);
  useEffect(() => {
    const sample = async () => {
      if (document.hidden) return;
      const metrics = readMetrics(await getMetrics(CALLS, TIMES).catch(() => ""));
      if (!metrics.size) return;
      samples.push({ at: Date.now() / 1000, of: sampled(metrics) });
      samples.splice(0, samples.length - KEPT);
      show((count) => count + 1);
    };
    sample();
    const timer = setInterval(sample, EVERY_S * 1000);
    return () => clearInterval(timer);
  }, []);
  if (samples.length < 3) return html`<p class="quiet">${T.now.waiting}</p>`;
  const { times, rates, slow } = series();
  return html`<div class="charts">
    <${Chart} title=${T.now.rates} times=${times} rows=${rates} />
    <${Chart} title=${T.now.latency} times=${times} rows=${slow} />
  </div>`;
}

function Problem({ of, names, isWarning }) {
  const about = { ...of, peer: names.get(of.peer) || of.peer };
  return html`<li class=${isWarning && "task"}><strong>${isWarning && T.now.warning}${Object.entries(T.now.about).map(
      ([kind, name]) => about[kind] && html`${name} <code title=${of[kind]}>${about[kind]}</code>: `,
    )}${of.text}</strong>
    <p><${Marked} text=${of.todo} /></p>
    <small><code>${of.code}</code> ${of.since && html`${T.now.since} <${When} at=${of.since} />`}</small></li>`;
}

/** What waits for a person's decision, as pairs of a text and the address that shows it. */
async function waiting(scope, me) {
  const [proposals, requests] = await Promise.all([
    scope.agent && get("/api/ontology/proposals", { ...scope.owner, all_users: scope.everybody, status: "pending", limit: 1 }),
    mayReadRegister(me) && get("/api/requests", { limit: 1 }),
  ]);
  return [
    proposals?.items?.length && [T.now.proposals, `#/graph?${new URLSearchParams({ agent: scope.agent })}`],
    requests?.requests?.length && [T.now.requests, "#/requests"],
  ].filter(Boolean);
}

function Attention({ status, scope, me }) {
  const found = useAnswer(() => waiting(scope, me), [], EVERY_S);
  const node = status.data;
  const problems = node?.problems || [];
  const warnings = node?.warnings || [];
  const tasks = found.data || [];
  const peers = [...problems, ...warnings].map((each) => each.peer).join("");
  const mesh = useAnswer(async () => peers && get("/api/members"), [peers]);
  const names = new Map((mesh.data?.members || []).map((each) => [each.node_id, each.name]));
  return html`<div>
    ${(status.fault || found.fault) && html`<${Fault} fault=${status.fault || found.fault} />`}
    ${node && !node.ready && html`<p class="fault">${T.now.notReady}</p>`}
    ${problems.length + warnings.length + tasks.length > 0
      ? html`<h2>${T.now.problems}</h2><ul class="problems">
        ${problems.map((each) => html`<${Problem} of=${each} names=${names} />`)}
        ${warnings.map((each) => html`<${Problem} of=${each} names=${names} isWarning />`)}
        ${tasks.map(([text, address]) => html`<li class="task"><a href=${address}>${text}</a></li>`)}</ul>`
      : node?.ready && !status.fault && found.data && html`<p class="good">${T.now.fine}</p>`}</div>`;
}

export default function Now({ scope, me }) {
  const diagnoses = may(me, "diagnostics") && isWhole(me);
  const status = useAnswer(async () => diagnoses && get("/api/status"), [], EVERY_S);
  const node = status.data;
  return html`<div><h1>${T.views.now}</h1>
    <${Attention} status=${status} scope=${scope} me=${me} />
    ${scope.agent && !failed(status) && html`<${Stored} scope=${scope} me=${me} />`}
    ${node && html`<section class=${status.fault && "stale"}><h2>${T.now.title}</h2>
      <${Facts} of=${[
        [T.now.residents, `${number(node.resident)} ${T.now.of} ${number(node.ceiling)}`],
        [T.now.disk, T.now.free(node.disk)],
        [T.now.agents, node.agents.join(", ")],
        [T.now.projects, node.projects.join(", ") || null],
        [T.now.members, node.mesh?.members ? T.now.alive(node.mesh.alive, node.mesh.members) : null],
        [T.now.onlyHere, node.projects.length ? (node.mesh.only_here === null ? T.now.notCounted : number(node.mesh.only_here)) : null],
        [T.now.model, node.model.split("@")[0]],
        [T.now.started, html`<${When} at=${node.startedAt} />`],
        [T.now.snapshot, html`<${When} at=${node.hot.snapshot_at} />`],
      ]} />
      <h2>${T.now.charts}</h2>
      <${Charts} /></section>`}</div>`;
}
