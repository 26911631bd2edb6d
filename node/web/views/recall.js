/** Questions as an agent asks them, with the parts of each score and how the answer was found. */
import { html, useState } from "../vendor/preact.js";
import { post } from "../api.js";
import { useMemory } from "../memory.js";
import { ANY_DAY, Answer, Gaps, Marked, Table, When, filtersOf, isDayFilter, localTime, short, useAnswer } from "../parts.js";
import { withSpellings } from "../scope.js";
import { T } from "../texts.js";

/** Signals with a colour of their own in `page.css`; they come first in the bar. */
const PARTS = ["meaning", "words", "neighbours", "graph"];
const REACHES = ["local", "auto", "mesh"].map((reach) => [reach, T.recall[reach]]);
const LIMIT = 20;
const FILTERS = Object.keys(T.recall.filters);

function Filters() {
  return html`<details class="filters">
    <summary>${T.recall.more}</summary>
    <div>
      ${FILTERS.map((name) => html`<label>${T.recall.filters[name]}
        <input name=${name} ...${isDayFilter(name) ? { type: "date", ...ANY_DAY } : { type: "text" }} /></label>`)}
      <label>${T.recall.around}<select name="around">${["", "1", "2", "3"].map(
        (count) => html`<option value=${count}>${T.recall.sides(count)}</option>`,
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
      ${hit.outdated?.length > 0 && ` · ${T.recall.outdated(hit.outdated)}`}
      ${hit.superseded_at && ` · ${T.recall.replaced}`}
      ${hit.verified === false && ` · ${T.recall.unverified}`}
      ${hit.tier !== "mesh" && html` <button class="link" onClick=${() => open(hit)}>${T.recall.details}</button>`}
    </p>
  </li>`;
}

/** Which other nodes the answer is from. */
const meshText = (mesh) =>
  mesh.asked ? `${T.recall.asked(mesh)} ${mesh.reason ? T.recall.missing(mesh.reason) : ""}` : T.recall.noneAsked(mesh.reason);

function Found({ answer, isUserKept, open }) {
  const { constraints = [], mesh, meta, results } = answer;
  const isIncomplete = meta.degraded.length > 0 || isUserKept || (mesh && mesh.answered < mesh.members);
  return html`<div>
    <${Gaps} of=${meta.degraded} />
    ${mesh && html`<p class="quiet"><${Marked} text=${meshText(mesh)} /> ${isUserKept && T.recall.userKept}</p>`}
    ${constraints.length > 0 && html`<h2>${T.recall.constraints}</h2>
      <ul>${constraints.map((each) => html`<li><strong>${each.entity}</strong>: ${each.content}</li>`)}</ul>`}
    ${meta.weak && results.length > 0 && html`<p class="quiet">${T.recall.weak}</p>`}
    ${results.length
      ? html`<ol class="hits">${results.map((hit) => html`<${Hit} hit=${hit} open=${open} />`)}</ol>`
      : html`<p class="quiet">${isIncomplete ? T.recall.noneInPart : T.recall.none}</p>`}
    <details>
      <summary>${T.recall.stages}</summary>
      <${Table} name=${T.recall.stages} rows=${meta.stages} none="–" columns=${[
        [T.recall.stage, (stage) => stage.name],
        [T.recall.took, (stage) => stage.durationMs.toFixed(1)],
        [T.recall.count, (stage) => stage.count],
      ]} />
      ${mesh?.asked > 0 && html`<${Table} name=${T.recall.nodes} rows=${mesh.nodes} none="" columns=${[
          [T.recall.node, (node) => html`<code title=${node.node}>${short(node.node)}</code>`],
          [T.recall.status, (node) => node.status],
          [T.recall.bound, (node) => node.bound.toFixed(2)],
          [T.recall.took, (node) => node.durationMs?.toFixed(1)],
          [T.recall.count, (node) => node.hits],
        ]} />`}
    </details>
  </div>`;
}

async function recall({ question, reach, around, ...filters }, scope) {
  const whose = { ...scope.owner, all_users: scope.everybody };
  return post("/api/memory/recall", {
    ...whose,
    query: question,
    reach,
    filters: await withSpellings(filters, whose),
    around: Number(around || 0),
    now: filters.as_of ? undefined : localTime(),
    limit: LIMIT,
    explain: true,
  });
}

export default function Recall({ scope, me }) {
  const [asked, ask] = useState(null); // not in the address, since a question can name a person
  const found = useAnswer(async () => asked && recall(asked, scope), [asked]);
  const [dialog, open] = useMemory(scope, me, found.reload);
  const submit = (event) => {
    event.preventDefault();
    ask(filtersOf(event.target));
  };
  const isUserKept = Boolean(scope.user) && asked?.reach === "auto"; // only "mesh" sends a user's id to other nodes
  return html`<div><h1>${T.views.recall}</h1>
    <form class="ask" autocomplete="off" onSubmit=${submit}>
      <label class="grow">${T.recall.question}
        <input name="question" type="search" required pattern=".*\\S.*" maxlength="8000" /></label>
      <label>${T.recall.reach}<select name="reach">
        ${REACHES.map(([value, text]) => html`<option value=${value}>${text}</option>`)}</select></label>
      <button>${T.recall.submit}</button>
      <${Filters} />
    </form>
    ${asked
      ? html`<${Answer} of=${found}>${(answer) => html`<${Found} answer=${answer} isUserKept=${isUserKept} open=${open} />`}<//>`
      : html`<p class="quiet">${T.recall.start}</p>`}
    ${dialog}</div>`;
}
