/** The evidence of one request: its download, and for each erasure what is done and what is left. */
import { html } from "./vendor/preact.js";
import { download, get, post } from "./api.js";
import { Certificate } from "./certificate.js";
import { Leftovers } from "./erase_user.js";
import { ErasureTable } from "./erasure_table.js";
import { MeshDrawing, useMesh } from "./mesh_drawing.js";
import { Answer, Bullets, Marked, Table, isWhole, may, short, useAnswer } from "./parts.js";
import { T } from "./texts.js";
import { Action, Progress } from "./work.js";

const EVERY_S = 5;
const V = T.evidence;
/** The final answers of nodes, each with its tone in the drawing. */
const TONES = { acked: "done", never_had: "done", expelled: "plain" };

const answerOf = (status) => V.answers[status] || V.answers.unreachable;
const placeOf = (id) => `/api/erasures/${encodeURIComponent(id)}`;
const pendingOf = (certificate, kind) => certificate.pending.filter((each) => each.kind === kind);

const nameIn = (review, nodeId) => review.nodes.find((each) => each.node_id === nodeId)?.name || short(nodeId);

/** The names of the nodes that none of the searches behind a request's erasures has covered. */
function unsearchedNodes(review) {
  const missed = review.erasures.filter(({ erasure }) => erasure.kind === "selection").map((each) => each.not_searched ?? []);
  return (missed[0] ?? []).filter((id) => missed.every((ids) => ids.includes(id))).map((id) => nameIn(review, id));
}

/** The verifier's result in words. Waiting completes neither a peer's evidence nor a lone node's. */
function resultText(result, erasures) {
  if (result !== "pending") return V.results[result] || V.invalid;
  if (erasures[0].erasure.role === "peer") return V.results.partial;
  const lacksOnlyWitness = erasures.every(({ certificate }) => certificate.pending.every(({ kind }) => kind === "witness"));
  return lacksOnlyWitness ? V.results.unwitnessed : V.results.pending;
}

/** The verifier's result for all certificates of the request, and their one file. */
function Download({ review: { result, erasures } }) {
  const first = erasures[0].erasure.erasure_id;
  const name = `evidence-${first.slice(0, 11)}.zip`;
  const isSigned = erasures.every((each) => each.certificate);
  const isHeld = erasures.some((each) => each.certificate?.held);
  const tone = { complete: "good", pending: "" }[result] ?? "fault";
  return html`<section class="card title" aria-label=${V.title}>
    <div class="grow">
      <p class=${tone} aria-live="polite"><strong>${isSigned ? resultText(result, erasures) : V.unsigned} ${isHeld && V.stillHeld}</strong></p>
      <p class="quiet"><${Marked} text=${V.contents(erasures.length, name)} /></p>
    </div>
    <p class="row"><${Action} disabled=${!isSigned} act=${() => download(`${placeOf(first)}/evidence`, name)}>${V.download}<//></p>
  </section>`;
}

/** What the reader can do, or ask an operator for. */
function nextSteps({ certificate, recipients }, nameOf) {
  const silent = recipients.filter(({ status }) => !TONES[status]);
  const lost = recipients.filter(({ status }) => status === "expelled");
  const forEach = (items, sentence) => items.map((each) => sentence(nameOf(each.node_id), each.until?.slice(0, 10)));
  return [
    ...forEach(silent, V.steps.silent),
    ...forEach(lost, V.steps.lost),
    ...forEach(pendingOf(certificate, "physical"), V.steps.rewrite),
    ...forEach(pendingOf(certificate, "backup"), V.steps.backups),
    certificate.held > 0 && V.steps.hold,
    pendingOf(certificate, "witness").length > 0 && (recipients.length > lost.length ? V.steps.peersSign : V.steps.witness),
  ].filter(Boolean);
}

function Summary({ reviewed, nameOf }) {
  const { erasure, certificate } = reviewed;
  const parts = [
    [V.errors, certificate.errors],
    [V.done, certificate.done],
    [T.erasures.left, certificate.left],
    [V.next, nextSteps(reviewed, nameOf)],
  ];
  if (erasure.role === "peer" && !certificate.errors.length) return html`<p>${V.ofPeer(nameOf(certificate.node_id))}</p>`;
  return html`<p aria-live="polite"><strong>${certificate.headline}</strong></p>
    ${parts.map(([heading, sentences]) => sentences.length > 0 && html`<h3>${heading}</h3><${Bullets} of=${sentences} />`)}`;
}

function OtherNodes({ recipients, nameOf, me }) {
  const { data: mesh } = useMesh(may(me, "diagnostics") && isWhole(me));
  const marks = Object.fromEntries(recipients.map(({ node_id: id, status }) => [id, { note: answerOf(status), tone: TONES[status] || "open" }]));
  const confirmed = recipients.filter(({ status }) => TONES[status] === "done");
  return html`<h3>${V.nodes}</h3>
    <p>${V.receipts(confirmed.length, recipients.length)}</p>
    <${MeshDrawing} mesh=${mesh} title=${V.path} marks=${marks} />
    <${Table} name=${V.nodes} rows=${recipients} none="" columns=${[
      [V.node, (row) => html`<bdi title=${row.node_id}>${nameOf(row.node_id)}</bdi>`],
      [V.answer, (row) => answerOf(row.status)],
    ]} />`;
}

function Review({ id, review, reload, me, followUp }) {
  const reviewed = review.erasures.find((each) => each.erasure.erasure_id === id);
  const { erasure, certificate, recipients } = reviewed;
  const nameOf = (nodeId) => nameIn(review, nodeId);
  const unsearched = unsearchedNodes(review);
  const awaitsRewrite = certificate && pendingOf(certificate, "physical").some((each) => each.node_id === review.node_id);
  const rewrite = () => post(`${placeOf(id)}/physical`, {}).then(reload).then(() => "");
  return html`<h1><bdi>${V.heading(erasure.ticket)}</bdi></h1>
    <${Leftovers} of=${review} />
    ${unsearched.length > 0 && html`<p class="fault" role="note" aria-label=${V.unsearched}><strong>${V.mayBeLeft(unsearched)}</strong></p>`}
    ${followUp(erasure)}
    <${ErasureTable} rows=${review.erasures.map((each) => each.erasure)} chosen=${id} />
    <${Download} review=${review} />
    <h2>${V.about(T.erasures.subject(erasure))}</h2>
    ${certificate ? html`<${Summary} reviewed=${reviewed} nameOf=${nameOf} />` : html`<${Progress} text=${V.running} />`}
    ${awaitsRewrite && may(me, "erase") && isWhole(me) && html`<p class="row">
      <${Action} kind="plain" act=${rewrite}>${V.rewrite}<//><span class="said quiet">${V.rewriteBlocks}</span></p>`}
    ${recipients.length > 0 && html`<${OtherNodes} recipients=${recipients} nameOf=${nameOf} me=${me} />`}
    ${certificate && html`<${Certificate} erasure=${erasure} certificate=${certificate} nameOf=${nameOf} />`}`;
}

/** `followUp` gets the erasure's summary, and shows what can be done next. */
export function Evidence({ id, me, followUp }) {
  const found = useAnswer(() => get(`${placeOf(id)}/review`), [id], EVERY_S);
  return html`<${Answer} of=${found}>${(review) => html`<${Review} id=${id} review=${review} reload=${found.reload} me=${me} followUp=${followUp} />`}<//>`;
}
