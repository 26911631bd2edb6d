/** Erases the ticked matches on every node, after a dry run and once their number has been typed. */
import { html, useState } from "../vendor/preact.js";
import { post } from "../api.js";
import { ErasureForm } from "../erasure_form.js";
import { Bullets, Fault, useAnswer } from "../parts.js";
import { T } from "../texts.js";
import { Panel, Progress, withinRateLimit } from "../work.js";
import { Preview } from "./preview.js";
import { causeOf, inPieces, selectionFields } from "./search.js";
import { O } from "./texts.js";

const E = O.eraseSelection;
const MOST = 2000; // memories of one erasure, with those that go with them

function send(matches, { nodes, nodeName }, fields, report) {
  const request = () => post("/api/erasures/selection", { ...selectionFields(matches, nodes), ...fields });
  return withinRateLimit(request, report).catch((fault) => {
    fault.message = `${causeOf(fault).replace(/\b[0-9a-f]{32}\b/g, nodeName)}.`;
    throw fault;
  });
}

/**
 * The ticked matches in parts of one erasure each, with their plans. The same ticks give the same
 * parts, and the same part the same erasure, so a repetition erases nothing twice.
 */
async function planParts(selection, report) {
  const waiting = inPieces([...selection.ticked, ...selection.along].sort((a, b) => a.id.localeCompare(b.id)), MOST);
  const parts = [];
  while (waiting.length) {
    const matches = waiting.shift();
    report({ text: O.preview.counting, done: parts.length, of: parts.length + waiting.length + 1 });
    try {
      const { plan, current_again: currentAgain = [] } = await send(matches, selection, { dry_run: true }, report);
      parts.push({ matches, plan, currentAgain });
    } catch (fault) {
      // Only the node knows how many claims and earlier versions come with a part, and refuses one that grows too large.
      if (fault.code !== "selection_too_large" || matches.length === 1) throw fault;
      waiting.unshift(...inPieces(matches, Math.ceil(matches.length / 2)));
    }
  }
  return parts;
}

/** Begin the erasure of each part. The browser asks before a reload leaves some of them undone. */
async function eraseParts(parts, selection, fields, report) {
  const begun = [];
  const askFirst = (event) => event.preventDefault();
  if (parts.length > 1) addEventListener("beforeunload", askFirst);
  try {
    for (const { matches } of parts) {
      report({ text: E.erasing(begun.length + 1, parts.length), done: begun.length, of: parts.length });
      begun.push(await send(matches, selection, fields, report));
    }
    return begun;
  } catch (fault) {
    if (begun.length) fault.message = E.interrupted(begun.length, parts.length, fault.message);
    else if (fault.code === "no_signing_key") fault.message += ` ${E.needsHome}`;
    throw fault;
  } finally {
    removeEventListener("beforeunload", askFirst);
  }
}

/** What other nodes erase, and what this erasure does not cover. */
function Elsewhere({ plans, selection: { nodes, nodeName } }) {
  const homes = new Set(plans.flatMap((plan) => Object.keys(plan.elsewhere)));
  const countAt = (home) => plans.reduce((sum, plan) => sum + (plan.elsewhere[home] ?? 0), 0);
  const missed = nodes.filter((node) => node.state !== "searched").map((node) => node.name);
  return html`${homes.size > 0 && html`<${Bullets} of=${[...homes].map((home) => E.atHome(nodeName(home), countAt(home)))} />`}
    ${plans.length > 1 && html`<p>${E.inParts(plans.length)}</p>`}
    ${missed.length > 0 && html`<p class="fault" role="note">${E.notSearched(missed)}</p>`}`;
}

export function EraseSelection({ selection, me, answering, erased, cancel }) {
  const [progress, report] = useState({ text: O.preview.counting });
  const planned = useAnswer(() => planParts(selection, report), []);
  const count = selection.ticked.length;
  const plans = planned.data?.map((part) => part.plan);
  const ticked = new Set(selection.ticked.map((match) => match.id));
  const currentAgain = planned.data?.flatMap((part) => part.currentAgain).filter((id) => !ticked.has(id));
  const erase = async (fields, reportPart) => {
    const begun = await eraseParts(planned.data, selection, fields, reportPart);
    erased(begun, { names: selection.names, unticked: selection.unticked });
  };
  return html`<${Panel} title=${E.title}>
    <p>${E.ask(count)}</p>
    ${selection.along.size > 0 && html`<p class="fault" role="note">${E.along(selection.along.size)}</p>`}
    ${planned.loading && html`<${Progress} ...${progress} />`}
    ${planned.fault && html`<${Fault} fault=${planned.fault} /><p>${E.whatNow}</p>
      <p><button class="plain" onClick=${cancel}>${T.close}</button></p>`}
    ${plans && html`<${Preview} plans=${plans} /><${Elsewhere} plans=${plans} selection=${selection} />
      ${currentAgain.length > 0 && html`<p class="fault" role="note">${E.currentAgain(currentAgain.length)}</p>`}
      <${ErasureForm} me=${me} answering=${answering} names=${selection.names} word=${String(count)} label=${E.confirm(count)} erase=${erase} cancel=${cancel} />`}
  <//>`;
}
