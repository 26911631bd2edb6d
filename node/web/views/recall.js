/** Questions as an agent asks them, with the parts of each score and how the answer was found. */
import { html, useLayoutEffect, useRef } from "../vendor/preact.js";
import { post } from "../api.js";
import { useMemory } from "../memory.js";
import { Answer, Table, When, go, localTime, short, useAnswer } from "../parts.js";
import { T } from "../texts.js";

/** Signals with a colour of their own in `page.css`; they come first in the bar. */
const PARTS = ["meaning", "words", "neighbours", "graph"];
const REACHES = ["local", "auto", "mesh"].map((reach) => [reach, T.recall[reach]]);
const LIMIT = 20;
const FILTERS = Object.keys(T.recall.filters);
const FIELDS = ["q", "reach", "around", ...FILTERS];
/** The local times that the filters by day stand for. */
const DAYS = { since: "T00:00", until: "T23:59:59.999", as_of: "T23:59:59.999" };

/** The filters in the address, as the API takes them. */
const filtersOf = (query) =>
  Object.fromEntries(
    FILTERS.filter((name) => query.get(name)).map((name) => [
      name,
      name in DAYS ? new Date(query.get(name) + DAYS[name]).toISOString() : query.get(name),
    ]),
  );

function Filters({ query }) {
  return html`<details class="filters" open=${["around", ...FILTERS].some((name) => query.get(name))}>
    <summary>${T.recall.more}</summary>
    <div>
      ${FILTERS.map((name) => html`<label>${T.recall.filters[name]}
        <input name=${name} type=${name in DAYS ? "date" : "text"} defaultValue=${query.get(name) || ""} /></label>`)}
      <label>${T.recall.around}<select name="around">${["", "1", "2", "3"].map(
        (count) => html`<option value=${count} defaultSelected=${count === query.get("around")}>${T.recall.sides(count)}</option>`,
      )}</select></label>
    </div>
    <small class="quiet">${T.recall.commas}</small>
  </details>`;
}

/** A stable hue for the name of a signal. */
const hueOf = (name) => String([...name].reduce((hue, letter) => (hue * 31 + letter.codePointAt(0)) % 360, 0));

/** The score as a bar of its parts, which a screen reader reads as text. */
function Score({ hit }) {
  const names = [...new Set([...PARTS, ...Object.keys(hit.explain || {})])];
  const parts = names.map((name) => [name, hit.explain?.[name]?.part || 0]).filter(([, part]) => part !== 0);
  const told = parts.map(([name, part]) => `${T.recall.parts[name] || name} ${part.toFixed(2)}`).join(", ");
  const styleOf = (name, part) => ({ width: `${Math.min(Math.max(part, 0), 1) * 100}%`, "--hue": hueOf(name) });
  return html`<div class="score" role="img" aria-label=${`${T.recall.score} ${hit.score.toFixed(2)}: ${told}`}>
    ${parts.map(([name, part]) => html`<i class=${PARTS.includes(name) ? name : "signal"} title=${name} style=${styleOf(name, part)}></i>`)}
  </div>
  <small>${hit.score.toFixed(2)} = ${told}; ${T.recall.relevance} ${hit.relevance.toFixed(2)}</small>`;
}

function Hit({ hit, open }) {
  const facts = [hit.user_id, hit.who, hit.agent, hit.node, hit.type, ...hit.tags, hit.type !== "turn" && hit.source_id].filter(Boolean);
  const author = (each) => each.agent_id !== hit.agent_id && html`<bdi>${each.agent || short(each.agent_id)}</bdi>: `;
  const beside = (side) =>
    (hit.around || [])
      .filter((each) => each.side === side)
      .map((each) => html`<p class="text clipped neighbour">${author(each)}${each.content}</p>`);
  return html`<li>
    ${beside("before")}
    <p class="text clipped">${hit.content}</p>
    ${beside("after")}
    <${Score} hit=${hit} />
    <p class="quiet">
      ${facts.map((fact) => html`<bdi>${fact}</bdi> · `)}<${When} at=${hit.created_at} />
      ${hit.home && hit.foreign && ` · ${T.recall.foreign} ${short(hit.home)}`}
      ${hit.unconfirmed && ` · ${T.recall.unconfirmed}`}
      ${hit.conflicts_with && ` · ${T.recall.conflict}`}
      ${hit.verified === false && ` · ${T.recall.unverified}`}
      ${hit.tier !== "mesh" && html` <button class="link" onClick=${() => open(hit)}>${T.recall.details}</button>`}
    </p>
  </li>`;
}

function Found({ answer, open }) {
  const { constraints = [], mesh, meta, results } = answer;
  return html`<div>
    ${constraints.length > 0 && html`<h2>${T.recall.constraints}</h2>
      <ul>${constraints.map((each) => html`<li><strong>${each.entity}</strong>: ${each.content}</li>`)}</ul>`}
    ${meta.weak && results.length > 0 && html`<p class="quiet">${T.recall.weak}</p>`}
    ${results.length
      ? html`<ol class="hits">${results.map((hit) => html`<${Hit} hit=${hit} open=${open} />`)}</ol>`
      : html`<p class="quiet">${T.recall.none}</p>`}
    <details>
      <summary>${T.recall.stages}</summary>
      <${Table} name=${T.recall.stages} rows=${meta.stages} none="–" columns=${[
        [T.recall.stage, (stage) => stage.name],
        [T.recall.took, (stage) => stage.durationMs.toFixed(1)],
        [T.recall.count, (stage) => stage.count],
      ]} />
      ${mesh && html`<p>${mesh.reason || T.recall.asked(mesh)}</p>
        <${Table} name=${T.recall.nodes} rows=${mesh.nodes} none="" columns=${[
          [T.recall.node, (node) => html`<code title=${node.node}>${short(node.node)}</code>`],
          [T.recall.status, (node) => node.status],
          [T.recall.bound, (node) => node.bound.toFixed(2)],
          [T.recall.took, (node) => node.durationMs?.toFixed(1)],
          [T.recall.count, (node) => node.hits],
        ]} />`}
    </details>
  </div>`;
}

export default function Recall({ query, scope, me }) {
  const [question, reach] = ["q", "reach"].map((name) => query.get(name) || "");
  const found = useAnswer(
    async () =>
      question &&
      post("/api/memory/recall", {
        ...scope.owner,
        all_users: scope.everybody && (reach || "local") === "local", // other nodes answer for one user at most
        query: question,
        reach: reach || "local",
        filters: filtersOf(query),
        around: Number(query.get("around")),
        now: query.get("as_of") ? undefined : localTime(),
        limit: LIMIT,
        explain: true,
      }),
    [String(query)],
  );
  const [dialog, open] = useMemory(scope, me, found.reload);
  const form = useRef();
  useLayoutEffect(() => form.current?.reset(), [String(query)]); // to the values in the address
  const submit = (event) => {
    event.preventDefault();
    const given = new FormData(event.target);
    const next = Object.fromEntries(FIELDS.map((name) => [name, given.get(name)]));
    if (FIELDS.every((name) => (query.get(name) || "") === next[name])) found.reload();
    else go("recall", { agent: scope.agent, ...next });
  };
  return html`<div><h1>${T.views.recall}</h1>
    <form class="ask" ref=${form} onSubmit=${submit}>
      <label class="grow">${T.recall.question}
        <input name="q" type="search" required maxlength="8000" defaultValue=${question} /></label>
      <label>${T.recall.reach}<select name="reach">
        ${REACHES.map(([value, text]) => html`<option value=${value} defaultSelected=${value === reach}>${text}</option>`)}</select></label>
      <button>${T.recall.submit}</button>
      <${Filters} query=${query} />
    </form>
    ${question
      ? html`<${Answer} of=${found}>${(answer) => html`<${Found} answer=${answer} open=${open} />`}<//>`
      : html`<p class="quiet">${T.recall.start}</p>`}
    ${dialog}</div>`;
}
