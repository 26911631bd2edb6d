/** A certificate with a note on each part: the request, the counts by tier, digests and signature. */
import { html } from "./vendor/preact.js";
import { Bullets, Facts, Table, number } from "./parts.js";
import { T } from "./texts.js";

const C = T.certificate;
const DIGEST_START = 12; // characters that a table shows

const Annotated = ({ text: [term, note], value }) => html`<div><dt>${term}</dt><dd><code>${value}</code><p class="quiet">${note}</p></dd></div>`;

export const Certificate = ({ erasure, certificate, nameOf }) => html`<section class="card" aria-label=${C.title}>
  <h2>${C.title}</h2>
  <p class="quiet">${C.about} ${certificate.addenda > 0 && C.addenda(certificate.addenda)}</p>
  <${Facts} of=${[
    [C.signer, html`<bdi title=${certificate.node_id}>${nameOf(certificate.node_id)}</bdi>`],
    [T.erasureForm.basis, T.bases[certificate.basis]],
    [T.erasures.asked, erasure.requested_at.slice(0, 10)],
    [C.completed, `${certificate.completed_at.slice(0, 16).replace("T", " ")} UTC`],
  ]} />
  <h3>${C.counts}</h3>
  <p class="quiet">${C.tiers(certificate.tiers_searched)}</p>
  <${Table} name=${C.counts} rows=${certificate.tiers} none=${C.noRecords} columns=${[
    [C.records, (row) => row.what, "lead"],
    [C.tier, (row) => html`<code>${row.tier}</code>`],
    [C.found, (row) => number(row.found), "number"],
    [C.deleted, (row) => number(row.deleted), "number"],
    [C.held, (row) => number(row.held), "number"],
    [C.level, (row) => (row.deleted ? `${row.level_text} (${row.level})` : "–")],
    [C.digest, (row) => html`<code title=${row.digest}>${row.digest.slice(0, DIGEST_START)}…</code>`],
  ]} />
  <h3>${C.seals}</h3>
  <dl class="annotated">
    <${Annotated} text=${C.id} value=${erasure.erasure_id} />
    <${Annotated} text=${C.handle} value=${certificate.handle} />
    <${Annotated} text=${C.planRoot} value=${certificate.plan_root} />
    <${Annotated} text=${C.removalRoot} value=${certificate.removal_root} />
    <${Annotated} text=${C.sha256(certificate.ledger_entry)} value=${certificate.sha256} />
    ${certificate.signatures.map(({ keyid, sig }) => html`
      <${Annotated} text=${C.signature} value=${sig} />
      <${Annotated} text=${C.key} value=${keyid} />`)}
  </dl>
  <h3>${C.notCovered}</h3>
  <${Bullets} of=${certificate.not_covered} />
  <h3>${C.kept}</h3>
  <${Bullets} of=${certificate.kept} />
</section>`;
