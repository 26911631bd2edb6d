/** Erases a user once their id has been typed again, and links to the evidence. */
import { html, useState } from "./vendor/preact.js";
import { post } from "./api.js";
import { Fault, isWhole, may } from "./parts.js";
import { T } from "./texts.js";

const E = T.eraseUser;

export const Erased = ({ erasure, me }) => html`<p role="status">${erasure.certificate ? E.done : E.running}${" "}
  ${erasure.other_agents?.length > 0 && `${E.left(erasure.other_agents)} `}
  ${may(me, "erase") && html`<a href=${`#/erasures?id=${erasure.erasure_id}`}>${E.evidence}</a>`}</p>`;

/** `erased` gets the erasure when the memories are hidden. */
export function EraseUser({ scope: { user, agent, project }, me, erased, cancel }) {
  const [busy, work] = useState(false);
  const [typed, type] = useState("");
  const [fault, fail] = useState(null);
  const [chosen, choose] = useState("agent");
  const choices = {
    agent: [E.agent(agent), { agent_id: agent }],
    ...(project && may(me, "erase") && { project: [E.project(project), { project }] }),
    ...(may(me, "erase") && isWhole(me) && { all: [E.everyAgent, { all_agents: true }] }),
  };
  const [label, whose] = choices[chosen];
  const submit = async (event) => {
    event.preventDefault();
    work(true);
    try {
      erased(await post("/api/erasures/user", { user_id: user, wait: false, ...whose }));
    } catch (error) {
      fail(error);
      work(false);
    }
  };
  return html`<section class="warning" aria-label=${E.title}>
    <p>${E.ask(label)} ${chosen !== "all" && E.onlyThese}</p>
    <form class="ask" onSubmit=${submit}>
      ${Object.keys(choices).length > 1 && html`<label>${E.whose}<select value=${chosen} onChange=${(event) => choose(event.target.value)}>
        ${Object.entries(choices).map(([value, [text]]) => html`<option value=${value}>${text}</option>`)}</select></label>`}
      <label class="grow">${E.confirm}<input autocomplete="off" value=${typed} onInput=${(event) => type(event.target.value)} /></label>
      <button class="danger" disabled=${typed !== user || busy}>${E.yes}</button>
      <button class="plain" type="button" onClick=${cancel}>${E.no}</button>
    </form>
    ${fault && html`<${Fault} fault=${fault} />`}
  </section>`;
}
