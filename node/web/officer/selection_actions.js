/** What an officer can do with the ticked matches: export, restrict, lift, hold or erase them. */
import { html, useState } from "../vendor/preact.js";
import { post, save } from "../api.js";
import { Fault, mayReadRegister, useAnswer } from "../parts.js";
import { Confirm, Panel, WorkState, useWork, withinRateLimit } from "../work.js";
import { T } from "../texts.js";
import { EraseSelection } from "./erase_selection.js";
import { HoldFields, holdFacts } from "./hold_form.js";
import { LeftOut, Outcome, resultOf } from "./outcome.js";
import { saveCopy } from "./person_copy.js";
import { lift, restrict, restrictedMemories } from "./restrictions.js";
import { listFile, selectionFields } from "./search.js";
import { O } from "./texts.js";

const S = O.selection;

/** What a restriction or a hold covers of the selection, and `sentences` about the rest. */
function covered({ ticked, nodes }) {
  const memories = ticked.filter((each) => each.kind === "memory");
  const queries = ticked.length - memories.length;
  const unsearched = nodes.filter((node) => node.state !== "searched").map((node) => node.name);
  const sentences = [unsearched.length > 0 && S.notSearched(unsearched), queries > 0 && S.queries(queries)].filter(Boolean);
  return { memories, count: memories.length, fields: selectionFields(memories, nodes), sentences };
}

const OnlyQueries = ({ title, sentences, cancel }) => html`<${Panel} title=${title}>
  <${LeftOut} sentences=${sentences} />
  <p><button class="plain" onClick=${cancel}>${T.close}</button></p><//>`;

function Restrict({ selection, answering, finish, cancel }) {
  const { memories, count, sentences } = covered(selection);
  if (!count) return html`<${OnlyQueries} title=${O.restrict.title} sentences=${sentences} cancel=${cancel} />`;
  const bodyOf = (some) => ({ ...selectionFields(some, selection.nodes), subject_request: answering.request?.request });
  const act = async (_, report) => finish(await restrict(memories, bodyOf, sentences, report));
  return html`<${Confirm} texts=${{ ...O.restrict, ask: O.restrict.ask(count) }} act=${act} cancel=${cancel}>
    <${LeftOut} sentences=${sentences} /><//>`;
}

function Lift({ selection, restricted, finish, cancel }) {
  const memories = selection.ticked.map((each) => restricted.get(each.id)).filter(Boolean);
  const act = async (_, report) => finish(await lift(memories, report));
  return html`<${Confirm} texts=${{ ...O.lift, ask: O.lift.ask(memories.length) }} act=${act} cancel=${cancel} />`;
}

async function placeHold(body, sentences, report) {
  const hold = await withinRateLimit(() => post("/api/holds", body), report);
  return resultOf(O.hold.done(hold), [hold], sentences);
}

function Hold({ selection, answering, finish, cancel }) {
  const { count, fields: { memories, elsewhere }, sentences } = covered(selection);
  if (!count) return html`<${OnlyQueries} title=${O.hold.title} sentences=${sentences} cancel=${cancel} />`;
  const act = async (form, report) => finish(await placeHold({ memories, elsewhere, ...holdFacts(form) }, sentences, report));
  return html`<${Confirm} texts=${{ ...O.hold, ask: O.hold.ask(count) }} act=${act} cancel=${cancel}>
    <${LeftOut} sentences=${sentences} />
    <${HoldFields} answering=${answering} /><//>`;
}

const FORMS = { restrict: Restrict, lift: Lift, hold: Hold, erase: EraseSelection };

/** `restricted` has the restricted memories by id. */
export function SelectionActions({ selection, total, restricted, markRestricted, me, ...given }) {
  const { ticked, nodes } = selection;
  const [opened, open] = useState(null);
  const [result, show] = useState(null);
  const exporting = useWork();
  const isOfNode = mayReadRegister(me);
  const readMarks = async () => markRestricted(new Map((await restrictedMemories(nodes)).map((each) => [each.id, each])));
  const marks = useAnswer(async () => isOfNode && readMarks(), []);

  const finish = (outcome) => {
    open(null);
    show(outcome);
    marks.reload();
  };
  const exportTicked = async (report) => {
    open(null);
    show(null);
    const body = { ...selectionFields(ticked, nodes), words: selection.names, subject_request: given.answering.request?.request };
    show(await saveCopy("/api/subjects/copy", body, report));
  };
  const saveList = () => {
    save(listFile(selection.names, ticked, nodes), "matches.jsonl");
    finish({ said: S.listSaved(ticked.length), sentences: [] });
  };
  const opener = (name, kind = "plain") => html`<button class=${kind} disabled=${!ticked.length} onClick=${() => {
    show(null);
    open({ name, ticked });
  }}>${S.open[name]}</button>`;
  // A form is for the ticks with which it was opened, so it closes when they change.
  const Form = opened?.ticked === ticked && FORMS[opened.name];
  return html`<p class="row">
      <strong class="said" role="status">${S.count(ticked.length, total)}</strong>
      <button class="plain" disabled=${!ticked.length || exporting.busy} onClick=${() => exporting.run(exportTicked)}>${S.export}</button>
      <button class="plain" disabled=${!ticked.length} onClick=${() => exporting.run(saveList)}>${S.saveList}</button>
      ${isOfNode && opener("restrict")}
      ${ticked.some((each) => restricted.has(each.id)) && opener("lift")}
      ${isOfNode && opener("hold")}
      ${opener("erase", "danger")}
    </p>
    ${marks.fault && html`<${Fault} fault=${marks.fault} />`}
    <${WorkState} of=${exporting} />
    <${Outcome} result=${result} />
    ${Form && html`<${Form} selection=${selection} restricted=${restricted} me=${me} finish=${finish} cancel=${() => open(null)} ...${given} />`}`;
}
