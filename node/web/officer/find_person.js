/**
 * Finds what is written about a person on all nodes, for review. The names, the matches and the
 * ticks are only in this component's state, so they end with it.
 */
import { html, useEffect, useMemo, useRef, useState } from "../vendor/preact.js";
import { post } from "../api.js";
import { Fault, Marked, Table, moveTo, number, short, useAnswer } from "../parts.js";
import { Progress, WorkState, useWork } from "../work.js";
import { Matches } from "./matches.js";
import { MOST_MATCHES, causeOf, isFoundBy, keyOf, mergeMatches, searchNode, takenAlong } from "./search.js";
import { SelectionActions } from "./selection_actions.js";
import { O } from "./texts.js";

const P = O.person;

const namesIn = (text) => [...new Set(text.split("\n").map((line) => line.trim().replace(/\s+/g, " ")).filter(Boolean))];
const isWorthRetrying = (node) => ["refused", "failed"].includes(node.state);

/** The search's `names` and the result of each of its `nodes`, which grow while it runs. */
function useSearch() {
  const [search, change] = useState(null);
  const isShown = useRef(true);
  useEffect(() => () => (isShown.current = false), []);

  const searchMembers = (names, members) => {
    const update = (node) => {
      change((old) => ({ ...old, nodes: old.nodes.map((each) => (each.id === node.id ? node : each)) }));
      return isShown.current;
    };
    return Promise.all(members.map(async (member) => update(await searchNode(names, member, update))));
  };
  const begin = async (names, report) => {
    change(null);
    const own = await searchNode(names, null, (node) => {
      report({ text: P.searchingHere(node.matches.length) });
      return isShown.current;
    });
    const members = (own.members || []).map((member) => ({ ...member, state: "searching", matches: [] }));
    members.sort((a, b) => a.name.localeCompare(b.name));
    change({ names, nodes: [own, ...members] });
    await searchMembers(names, members);
  };
  const retry = async () => {
    await searchMembers(search.names, search.nodes.filter(isWorthRetrying));
  };
  return { search, begin, retry };
}

function stateText(node, ownId) {
  const { states, remedies } = P;
  if (node.state === "refused") return [states.refused, remedies.refused(ownId)];
  if (node.state === "failed") return [states.failed(causeOf(node.fault)), remedies.failed];
  if (node.state === "partial") return [states.partial(node.otherProjects), remedies.partial];
  if (node.state === "cut") return [states.cut(MOST_MATCHES), remedies.cut];
  return [states[node.state]];
}

function Nodes({ nodes, retry }) {
  const state = (node) => {
    const [said, remedy] = stateText(node, nodes[0].id);
    return html`<div><span class=${remedy && "fault"}><${Marked} text=${said} /></span>${remedy && html` <${Marked} text=${remedy} />`}</div>`;
  };
  return html`<${Table} name=${P.nodes} rows=${nodes} none="" columns=${[
      [P.node, (node) => html`<bdi class="ticket" title=${node.id}>${node.isOwn ? P.thisNode(node.name) : node.name}</bdi>`, "lead"],
      [P.matches, (node) => (isWorthRetrying(node) && !node.matches.length ? "–" : number(node.matches.length)), "number"],
      [P.state, state, "main"],
    ]} />
    ${retry && nodes.some(isWorthRetrying) && html`<p><button class="plain" onClick=${retry}>${P.retry}</button></p>`}`;
}

/** How many matches each name has, which shows a name that was mistyped. */
function summary({ names, nodes }, matches) {
  const countOf = (name) => matches.filter((each) => isFoundBy(each, name)).length;
  const missed = nodes.filter((node) => node.state !== "searched").map((node) => node.name);
  return `${P.found(matches.length, names.map((name) => [name, countOf(name)]))} ${missed.length ? P.notSearched(missed) : P.allSearched(nodes.length)}`;
}

function Review({ search, unticked, untick, ...given }) {
  const matches = useMemo(() => mergeMatches(search.nodes), [search]);
  const ticked = useMemo(() => matches.filter((each) => !unticked.has(keyOf(each))), [matches, unticked]);
  const along = useMemo(() => new Set(takenAlong(matches, ticked)), [ticked]);
  const [restricted, markRestricted] = useState(new Map());
  const nodeName = (id) => search.nodes.find((node) => node.id === id)?.name ?? short(id);
  const selection = { ...search, ticked, unticked, along, nodeName };
  const { request } = given.answering;
  const isClear = !matches.length && search.nodes.every((node) => node.state === "searched");
  const closesGap = Boolean(isClear && request?.not_searched && !request.decision);
  const noted = useAnswer(async () => closesGap && post(`/api/requests/${request.request}`, { searched: true }), [closesGap]);
  return html`<p role="status">${summary(search, matches)}</p>
    ${noted.fault && html`<${Fault} fault=${noted.fault} />`}
    ${matches.length > 0 && html`<h2>${P.review}</h2>
      <p class="quiet">${P.howToReview}</p>
      <${SelectionActions} selection=${selection} total=${matches.length} restricted=${restricted} markRestricted=${markRestricted} ...${given} />
      <${Matches} matches=${matches} selection=${selection} restricted=${restricted} untick=${untick} />`}`;
}

/** `start` can have the `names` of an earlier search or erasure, and the matches that were `unticked`. */
export function FindPerson({ start, ...given }) {
  const { search, begin, retry } = useSearch();
  const [unticked, untick] = useState(start.unticked ?? new Set());
  const work = useWork();
  const find = (form, report) => {
    const names = namesIn(form.names);
    if (!names.length) throw new Error(P.noNames);
    const isSamePerson = (search ?? start).names?.some((name) => names.includes(name));
    if (!isSamePerson) untick(new Set());
    return begin(names, report);
  };
  const answered = search?.nodes.filter((node) => node.state !== "searching").length;
  const results = useRef();
  const isDone = Boolean(search) && !work.busy;
  useEffect(() => isDone && moveTo(results.current), [isDone]);
  return html`<section aria-label=${P.title}>
    <form class="ask" autocomplete="off" onSubmit=${work.submit(find)}>
      <label class="grow">${P.names}<textarea name="names" rows="4" required spellcheck=${false} defaultValue=${(start.names || []).join("\n")} /></label>
      <button disabled=${work.busy}>${P.submit}</button>
      <p class="line quiet">${P.help}</p>
    </form>
    ${search && work.busy
      ? html`<${Progress} text=${P.searchingNodes(answered, search.nodes.length)} done=${answered} of=${search.nodes.length} />`
      : html`<${WorkState} of=${work} />`}
    <section tabindex="-1" ref=${results}>
      ${search && html`<${Nodes} nodes=${search.nodes} retry=${isDone && (() => work.run(retry))} />`}
      ${isDone && html`<${Review} search=${search} unticked=${unticked} untick=${untick} ...${given} />`}
    </section>
  </section>`;
}
