/** The context that a prompt would get. Nothing is recorded in a session. */
import { html, useState } from "../vendor/preact.js";
import { post } from "../api.js";
import { useMemory } from "../memory.js";
import { Answer, Gaps, Table, When, localTime, useAnswer } from "../parts.js";
import { T } from "../texts.js";

const C = T.context;
const BUDGET = 1000;
const memoryText = (row) => html`<div class="text clipped">${row.held_until && C.replaced}${row.label && `${row.label}: `}${row.content}</div>`;

export function TryPrompt({ scope, me, changed }) {
  const [asked, ask] = useState(null); // not in the address, since a prompt is a user's text
  const found = useAnswer(async () => asked && post("/api/context", { ...scope.owner, ...asked, explain: true, now: localTime() }), [asked]);
  const [dialog, open] = useMemory(scope, me, found.reload, changed);
  const submit = (event) => {
    event.preventDefault();
    const given = new FormData(event.target);
    ask({ query: given.get("prompt"), max_tokens: Number(given.get("budget")) });
  };
  return html`<div>
    <form class="ask" onSubmit=${submit}>
      <label class="grow">${C.prompt}<input name="prompt" autocomplete="off" placeholder=${C.example} /></label>
      <label>${C.budget}<input name="budget" type="number" required min="1" max="32000" defaultValue=${BUDGET} /></label>
      <button>${C.submit}</button>
    </form>
    ${!asked && html`<p class="quiet">${C.start}</p>`}
    ${asked && html`<${Answer} of=${found}>${(context) => html`
      <${Gaps} of=${context.degraded} />
      ${context.text
        ? html`<p class="quiet">${C.size(context.tokens, asked.max_tokens)} ${context.omitted > 0 && C.omitted(context.omitted)}</p>
          <pre class="text context">${context.text}</pre>
          <h2>${C.parts}</h2>
          <${Table} name=${C.parts} rows=${context.parts} none="" columns=${[
            [T.sessions.memory, memoryText, "main"],
            [C.why, (row) => C.reasons[row.reason]],
            [T.sessions.said, (row) => html`<${When} at=${row.created_at} />`],
            [T.memories.more, (row) => row.id && !row.node && html`<button class="link" onClick=${() => open(row)}>${T.recall.details}</button>`, "action"],
          ]} />`
        : html`<p class="quiet">${C.empty}</p>`}
      ${context.left_out?.length > 0 && html`<h2>${C.leftOut}</h2>
        <${Table} name=${C.leftOut} rows=${context.left_out} none="" columns=${[
          [T.sessions.memory, memoryText, "main"],
          [C.whyNot, (row) => C.reasons[row.reason]],
          [T.sessions.said, (row) => html`<${When} at=${row.created_at} />`],
        ]} />`}`}<//>`}
    ${dialog}</div>`;
}

export default (given) => html`<div><h1>${C.title}</h1>
  ${given.scope.everybody && html`<p class="quiet">${T.scope.general}</p>`}<${TryPrompt} ...${given} /></div>`;
