/** The matches of a search with a tick each: in pages, and with filters to tick or untick many at once. */
import { html, useMemo, useRef, useState } from "../vendor/preact.js";
import { Choice, Table, moveTo } from "../parts.js";
import { T } from "../texts.js";
import { folded, isFoundBy, keyOf } from "./search.js";
import { O } from "./texts.js";

const M = O.matches;
const PAGE = 50;
const PASSAGE = { before: 120, length: 400 }; // characters

const escaped = (text) => text.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&");
const withAny = (any, values) => [["", any], ...values.map((each) => [each, each])];
/** An expression that captures any of these texts, and prefers the longest. */
const anyOf = (texts) => new RegExp(`(${texts.toSorted((a, b) => b.length - a.length).map(escaped).join("|")})`, "iu");

/** The part of a long text around the first place where one of the expressions, best first, matches. */
function passageOf(text, expressions) {
  if (text.length <= PASSAGE.length) return text;
  const place = expressions.map((each) => text.search(each)).find((index) => index >= 0) ?? 0;
  const start = Math.max(0, Math.min(place - PASSAGE.before, text.length - PASSAGE.length));
  const end = start + PASSAGE.length;
  const inside = text.slice(start, end)
    .replace(/^[\udc00-\udfff]|[\ud800-\udbff]$/g, "") // no half of a surrogate pair
    .replace(/\s+/g, " ");
  return `${start ? "… " : ""}${inside}${end < text.length ? " …" : ""}`;
}

function MatchText({ text, passage, words }) {
  const [isOpen, open] = useState(false);
  const marked = (isOpen ? text : passage).split(words).map((part, index) => (index % 2 ? html`<mark>${part}</mark>` : part));
  return html`<div class=${isOpen ? "text unfolded" : "text"} tabindex=${isOpen ? 0 : undefined} dir="auto">${marked}</div>
    ${passage !== text && html`<button class="link" aria-expanded=${isOpen} onClick=${() => open(!isOpen)}>${isOpen ? T.fold : T.unfold(text.length)}</button>`}`;
}

/** Why a match is listed, unless its text shows that, and what is special about it. */
function notesOf(match, restricted) {
  const reasons = match.matched.map((reason) => reason.split(/: (.*)/s)); // each has a kind, and most a name
  const inText = reasons.filter(([kind]) => kind === "text").map(([, name]) => name);
  const notes = reasons.filter(([, name]) => !inText.includes(name)).map(([kind, name]) => (Object.hasOwn(M.reasons, kind) ? M.reasons[kind](name) : kind));
  return [...new Set(notes), restricted.has(match.id) && M.restricted].filter(Boolean).join(" ");
}

export function Matches({ matches, selection: { names, unticked, along, nodeName }, restricted, untick }) {
  const [filter, changeFilter] = useState({ text: "", name: "", author: "", ticks: "" });
  const [wantedPage, turn] = useState(0);
  const setFilter = (change) => {
    changeFilter({ ...filter, ...change });
    turn(0);
  };
  const authorOf = (match) => M.author(match.agent, nodeName(match.node_id));
  const isTicked = (match) => !unticked.has(keyOf(match));
  const foldedTexts = useMemo(() => matches.map((each) => folded(each.text)), [matches]);
  const wanted = folded(filter.text.trim());
  const listed = matches
    .filter((_, index) => foldedTexts[index].includes(wanted))
    .filter((each) => !filter.name || isFoundBy(each, filter.name))
    .filter((each) => !filter.author || authorOf(each) === filter.author)
    .filter((each) => !filter.ticks || isTicked(each) === (filter.ticks === "ticked"));
  const pages = Math.max(1, Math.ceil(listed.length / PAGE));
  const page = Math.min(wantedPage, pages - 1);

  const words = anyOf(names.flatMap((name) => name.split(/\s+/)));
  const expressions = [wanted && anyOf([wanted]), anyOf(names), words].filter(Boolean);
  const rows = listed.slice(page * PAGE, (page + 1) * PAGE).map((match) => ({ match, passage: passageOf(match.text, expressions) }));
  const setTicks = (chosen, tick) => {
    const next = new Set(unticked);
    for (const key of chosen.map(keyOf)) {
      if (tick) next.delete(key);
      else next.add(key);
    }
    untick(next);
  };
  const tickBox = ({ match, passage }) => html`<input type="checkbox" aria-label=${passage}
    checked=${isTicked(match)} onChange=${(event) => setTicks([match], event.target.checked)} />`;
  const textCell = ({ match, passage }) => html`<div key=${keyOf(match)}>
    <${MatchText} text=${match.text} passage=${passage} words=${words} />
    <div class="quiet">${notesOf(match, restricted)}</div>
    ${along.has(match) && html`<div class="fault">${M.goesAlong}</div>`}</div>`;
  const authors = [...new Set(matches.map(authorOf))].sort();
  const table = useRef();
  const goOn = () => {
    turn(page + 1);
    moveTo(table.current);
  };

  return html`<div class="row">
      <label class="grow">${M.contains}<input type="search" autocomplete="off" spellcheck=${false} value=${filter.text} onInput=${(event) => setFilter({ text: event.target.value })} /></label>
      ${names.length > 1 && html`<${Choice} label=${M.foundBy} value=${filter.name} options=${withAny(M.anyName, names)} change=${(name) => setFilter({ name })} />`}
      <${Choice} label=${M.writtenBy} value=${filter.author} options=${withAny(M.anyAuthor, authors)} change=${(author) => setFilter({ author })} />
      <${Choice} label=${M.show} value=${filter.ticks} options=${Object.entries(M.ticks)} change=${(ticks) => setFilter({ ticks })} />
    </div>
    <p class="row">
      <button class="plain" onClick=${() => setTicks(listed, true)}>${M.tickAll(listed.length)}</button>
      <button class="plain" onClick=${() => setTicks(listed, false)}>${M.untickAll(listed.length)}</button>
      ${pages > 1 && html`<span class="said quiet" role="status">${M.page(page + 1, pages)}</span>
        <button class="plain" onClick=${() => turn((page + pages - 1) % pages)}>${M.previous}</button>
        <button class="plain" onClick=${() => turn((page + 1) % pages)}>${M.next}</button>`}
    </p>
    <section tabindex="-1" ref=${table}><${Table} name=${M.title} rows=${rows} none=${M.none} columns=${[
      [M.selected, tickBox],
      [M.text, textCell, "main"],
      [M.agent, ({ match }) => html`<bdi class="ticket">${match.agent}</bdi>`],
      [M.node, ({ match }) => html`<bdi class="ticket" title=${match.node_id}>${nodeName(match.node_id)}</bdi>`],
      [M.written, ({ match }) => html`<time datetime=${match.created_at}>${match.created_at.slice(0, 10)}</time>`],
    ]} /></section>
    ${page + 1 < pages && html`<p><button class="plain" onClick=${goOn}>${M.more}</button></p>`}`;
}
