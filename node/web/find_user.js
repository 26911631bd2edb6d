/**
 * Finds a user among all agents, to export, restrict, hold or erase them. It needs `erase` and not `recall`.
 * The id travels in request bodies only, so no address or storage of the browser keeps it.
 */
import { html, useState } from "./vendor/preact.js";
import { get, post } from "./api.js";
import { EraseUser, ownerChoices } from "./erase_user.js";
import { ExportUser } from "./export_user.js";
import { KeepUser } from "./officer/keep_user.js";
import { Outcome } from "./officer/outcome.js";
import { O } from "./officer/texts.js";
import { UserNodes, UserPlaces } from "./officer/user_places.js";
import { UserState, useUserState } from "./officer/user_state.js";
import { Answer, isWhole, useAnswer } from "./parts.js";
import { T } from "./texts.js";
import { WorkState, useWork } from "./work.js";

const F = T.findUser;
const UNSEEN = /^\s|\s$|\s\s|[^\S ]|\p{Cf}/u;

async function search(contains) {
  const [found, { agents }, { projects }] = await Promise.all([post("/api/users/find", { contains }), get("/api/agents"), get("/api/projects")]);
  return { ...found, contains, agents: agents.map((each) => each.name), projects: projects.map((each) => each.name) };
}

/** One user with the agents that have their data; a user without any can still be erased. */
function FoundUser({ user: { user_id: id, agents: holders }, found, me, answering, erased }) {
  const [opened, open] = useState(null); // the form that is shown: "erase" or "keep"
  const [result, show] = useState(null);
  const exporting = useWork();
  const asking = opened === "erase";
  const agents = found.agents.filter((name) => !holders.length || holders.some((each) => each.name === name));
  const covered = (choice) => holders.filter(choice.covers).length;
  const choices = ownerChoices(me, agents, found.projects).reverse().toSorted((a, b) => covered(b) - covered(a));
  const ofProjects = choices.filter((each) => each.fields.project); // only these reach other nodes' agents
  const owners = [...ofProjects, ...choices.filter((each) => each.fields.agent_id)].toSorted((a, b) => covered(b) - covered(a));
  const mayKeep = isWhole(me) && owners.length > 0;
  const state = useUserState(id, me);
  const kept = async (outcome) => {
    await state.reload();
    open(null);
    show(outcome);
  };
  return html`<article class="card" aria-label=${id}>
    <div class="title">
      <div><h3><bdi class="text">${id}</bdi></h3></div>
      ${choices.length > 0 && html`<p class="row">
        <${ExportUser} whose=${{ user_id: id, subject_request: answering.request?.request }} work=${exporting} show=${show} />
        ${mayKeep && html`<button class="plain" onClick=${() => open("keep")}>${O.keepUser.open}</button>`}
        <button class=${holders.length ? "danger" : "plain"} onClick=${() => open("erase")}>${holders.length ? T.eraseUser.open : F.anyway}</button>
      </p>`}
    </div>
    ${UNSEEN.test(id) && html`<p class="quiet">${F.unseen}</p>`}
    <${UserPlaces} user=${id} holders=${holders} />
    ${(id === found.contains || (found.users.length === 1 && holders.length > 0)) && html`<${UserNodes} user=${id} />`}
    ${asking && !holders.length && html`<p class="quiet">${F.erasedBefore}</p>`}
    ${asking && html`<${EraseUser} user=${id} choices=${choices} me=${me} answering=${answering} erased=${erased} cancel=${() => open(null)} />`}
    ${opened === "keep" && html`<${KeepUser} user=${id} choices=${owners} answering=${answering} finish=${kept} cancel=${() => open(null)} />`}
    <${WorkState} of=${exporting} />
    <${Outcome} result=${result} />
    <${UserState} of=${state} changed=${show} me=${me} />
  </article>`;
}

function Matches({ found, ...given }) {
  const isExact = found.users.some((each) => each.user_id === found.contains);
  const users = isExact ? found.users : [...found.users, { user_id: found.contains, agents: [] }];
  return html`<p role="status">${found.more ? F.more(found.users.length) : F.matches(found.users.length)}</p>
    ${users.map((user) => html`<${FoundUser} key=${user.user_id} user=${user} found=${found} ...${given} />`)}`;
}

export function FindUser(given) {
  const [asked, ask] = useState(null);
  const found = useAnswer(async () => asked && search(asked.text), [asked]);
  const submit = (event) => {
    event.preventDefault();
    ask({ text: new FormData(event.target).get("user") });
  };
  return html`<section aria-label=${F.title}>
    <form class="ask" onSubmit=${submit}>
      <label class="grow">${F.label}<input name="user" type="search" required pattern=".*\\S.*" autocomplete="off" maxlength="256" /></label>
      <button>${F.submit}</button>
    </form>
    ${asked && html`<${Answer} of=${found}>${(data) => html`<${Matches} found=${data} ...${given} />`}<//>`}
  </section>`;
}
