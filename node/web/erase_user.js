/** Erases a user once their id has been typed again, and links to the evidence. */
import { html, useState } from "./vendor/preact.js";
import { post } from "./api.js";
import { Fault, may } from "./parts.js";
import { T } from "./texts.js";

const E = T.eraseUser;

/** `project` is that of the agent, if it has one. `erased` is called when the memories are hidden. */
export function EraseUser({ user, agent, project, me, erased }) {
  const [step, move] = useState("");
  const [typed, type] = useState("");
  const [fault, fail] = useState(null);
  const [erasure, begun] = useState(null);
  const [chosen, choose] = useState("agent");
  const choices = {
    agent: [E.agent(agent), { agent_id: agent }],
    ...(project && may(me, "erase") && { project: [E.project(project), { project }] }),
    ...(may(me, "erase") && (me.claims?.scope ?? "all") === "all" && { all: [E.everyAgent, { all_agents: true }] }),
  };
  const [label, whose] = choices[chosen];
  const submit = async (event) => {
    event.preventDefault();
    move("doing");
    try {
      begun(await post("/api/erasures/user", { user_id: user, wait: false, ...whose }));
      erased();
    } catch (error) {
      fail(error);
      move("asking");
    }
  };
  if (erasure) {
    return html`<p role="status">${erasure.certificate ? E.done : E.running}${" "}
      ${erasure.other_agents && `${E.left(erasure.other_agents)} `}
      ${may(me, "erase") && html`<a href=${`#/erasures?id=${erasure.erasure_id}`}>${E.evidence}</a>`}</p>`;
  }
  if (!step) return html`<p><button class="danger" onClick=${() => move("asking")}>${E.open}</button></p>`;
  return html`<section aria-label=${E.title}>
    <p>${E.ask(label)} ${chosen !== "all" && E.onlyThese}</p>
    <form class="ask" onSubmit=${submit}>
      ${Object.keys(choices).length > 1 && html`<label>${E.whose}<select value=${chosen} onChange=${(event) => choose(event.target.value)}>
        ${Object.entries(choices).map(([value, [text]]) => html`<option value=${value}>${text}</option>`)}</select></label>`}
      <label class="grow">${E.confirm}<input autocomplete="off" value=${typed} onInput=${(event) => type(event.target.value)} /></label>
      <button class="danger" disabled=${typed !== user || step === "doing"}>${E.yes}</button>
      <button class="plain" type="button" onClick=${() => move("")}>${E.no}</button>
    </form>
    ${fault && html`<${Fault} fault=${fault} />`}
  </section>`;
}
