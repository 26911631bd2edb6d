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
  const submit = async (event) => {
    event.preventDefault();
    const whose = new FormData(event.target).get("whose") === "project" ? { project } : { agent_id: agent };
    move("doing");
    try {
      begun(await post("/api/erasures/user", { user_id: user, ...whose }));
      erased();
    } catch (error) {
      fail(error);
      move("asking");
    }
  };
  if (erasure) {
    return html`<p role="status">${erasure.certificate ? E.done : E.running}${" "}
      ${may(me, "erase") && html`<a href=${`#/erasures?id=${erasure.erasure_id}`}>${E.evidence}</a>`}</p>`;
  }
  if (!step) return html`<p><button class="danger" onClick=${() => move("asking")}>${E.open}</button></p>`;
  return html`<section aria-label=${E.title}>
    <p>${E.ask}</p>
    <form class="ask" onSubmit=${submit}>
      ${project && may(me, "erase") && html`<label>${E.whose}<select name="whose">
        <option value="agent">${E.agent(agent)}</option><option value="project">${E.project(project)}</option></select></label>`}
      <label class="grow">${E.confirm}<input autocomplete="off" value=${typed} onInput=${(event) => type(event.target.value)} /></label>
      <button class="danger" disabled=${typed !== user || step === "doing"}>${E.yes}</button>
      <button class="plain" type="button" onClick=${() => move("")}>${E.no}</button>
    </form>
    ${fault && html`<${Fault} fault=${fault} />`}
  </section>`;
}
