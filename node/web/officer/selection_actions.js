/** What an officer can do with the ticked matches: export, restrict, lift, hold or erase them. */
import { html, useState } from "../vendor/preact.js";
import { post, save } from "../api.js";
import { Bullets, Fault, mayReadRegister, useAnswer } from "../parts.js";
import { Confirm, Panel, withinRateLimit } from "../work.js";
import { T } from "../texts.js";
import { EraseSelection } from "./erase_selection.js";
import { HoldFields, holdFacts } from "./hold_form.js";
import { lift, restrict, restrictedMemories } from "./restrictions.js";
import { listFile } from "./search.js";
import { O } from "./texts.js";

const S = O.selection;

const idsOf = (matches) => matches.map((each) => each.id);

/** Restrictions and holds work on one node, and not on logged queries. These sentences say what that leaves out. */
function leftOut({ ticked, nodes, nodeName }, sentence) {
  const memories = ticked.filter((each) => each.kind === "memory");
  const byHome = Map.groupBy(memories.filter((each) => each.node_id !== nodes[0].id), (each) => each.node_id);
  const queries = ticked.length - memories.length;
  return [...[...byHome].map(([home, theirs]) => sentence(nodeName(home), theirs.length)), queries > 0 && S.queries(queries)].filter(Boolean);
}

const LeftOut = ({ sentences }) => sentences.length > 0 && html`<div class="line fault" role="note"><${Bullets} of=${sentences} /></div>`;

/** Says where an action can be done, if this node can do none of it. */
const NotHere = ({ title, sentences, cancel }) => html`<${Panel} title=${title}>
  <p>${S.noneHere}</p><${LeftOut} sentences=${sentences} />
  <p><button class="plain" onClick=${cancel}>${T.close}</button></p><//>`;

function Restrict({ selection, finish, cancel }) {
  const here = selection.ticked.filter((each) => each.kind === "memory" && !each.elsewhere);
  const own = here.filter((each) => each.node_id === selection.nodes[0].id);
  const sentences = leftOut(selection, O.restrict.elsewhere);
  if (!own.length) return html`<${NotHere} title=${O.restrict.title} sentences=${sentences} cancel=${cancel} />`;
  const act = async (_, report) => {
    await restrict(idsOf(here), report); // the copies too, for what this node has derived from them
    finish(O.restrict.done(own.length), sentences);
  };
  return html`<${Confirm} texts=${{ ...O.restrict, ask: O.restrict.ask(own.length) }} act=${act} cancel=${cancel}>
    <${LeftOut} sentences=${sentences} /><//>`;
}

function Lift({ selection, restricted, finish, cancel }) {
  const ids = idsOf(selection.ticked).filter((id) => restricted.has(id));
  const act = async (_, report) => finish(await lift(ids, report));
  return html`<${Confirm} texts=${{ ...O.lift, ask: O.lift.ask(ids.length) }} act=${act} cancel=${cancel} />`;
}

function Hold({ selection, answering, finish, cancel }) {
  const memories = idsOf(selection.ticked.filter((each) => each.kind === "memory" && !each.elsewhere));
  const sentences = leftOut(selection, O.hold.elsewhere);
  if (!memories.length) return html`<${NotHere} title=${O.hold.title} sentences=${sentences} cancel=${cancel} />`;
  const act = async (form, report) => {
    const body = { memories, ...holdFacts(form) };
    finish(O.hold.done(await withinRateLimit(() => post("/api/holds", body), report)), sentences);
  };
  return html`<${Confirm} texts=${{ ...O.hold, ask: O.hold.ask(memories.length) }} act=${act} cancel=${cancel}>
    <${LeftOut} sentences=${sentences} />
    <${HoldFields} answering=${answering} /><//>`;
}

const FORMS = { restrict: Restrict, lift: Lift, hold: Hold, erase: EraseSelection };

export function SelectionActions({ selection, total, restricted, markRestricted, me, ...given }) {
  const { ticked } = selection;
  const [opened, open] = useState(null);
  const [result, show] = useState(null);
  const isOfNode = mayReadRegister(me);
  const marks = useAnswer(async () => isOfNode && markRestricted(new Set(idsOf(await restrictedMemories()))), []);

  const finish = (said, sentences = []) => {
    open(null);
    show({ said, sentences });
    marks.reload();
  };
  const exportTicked = () => {
    save(listFile(selection.names, ticked, selection.nodes), "matches.jsonl");
    finish(S.exported(ticked.length));
  };
  const opener = (name, kind = "plain") => html`<button class=${kind} disabled=${!ticked.length} onClick=${() => {
    show(null);
    open({ name, ticked });
  }}>${S.open[name]}</button>`;
  // A form is for the ticks with which it was opened, so it closes when they change.
  const Form = opened?.ticked === ticked && FORMS[opened.name];
  return html`<p class="row">
      <strong class="said" role="status">${S.count(ticked.length, total)}</strong>
      <button class="plain" disabled=${!ticked.length} onClick=${exportTicked}>${S.export}</button>
      ${isOfNode && opener("restrict")}
      ${ticked.some((each) => restricted.has(each.id)) && opener("lift")}
      ${isOfNode && opener("hold")}
      ${opener("erase", "danger")}
    </p>
    ${marks.fault && html`<${Fault} fault=${marks.fault} />`}
    <div role="status">${result && html`<p><strong>${result.said}</strong></p><${LeftOut} sentences=${result.sentences} />`}</div>
    ${Form && html`<${Form} selection=${selection} restricted=${restricted} me=${me} finish=${finish} cancel=${() => open(null)} ...${given} />`}`;
}
