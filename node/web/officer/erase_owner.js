/** Erases an agent or a project, after a dry run and once its name has been typed again. */
import { html, useState } from "../vendor/preact.js";
import { get, post } from "../api.js";
import { ErasureForm, TypedConfirmation } from "../erasure_form.js";
import { Choice, Facts, Fault, When, useAnswer } from "../parts.js";
import { T } from "../texts.js";
import { Panel, Progress } from "../work.js";
import { Preview } from "./preview.js";
import { O } from "./texts.js";

const E = O.eraseOwner;

/** The names that this node knows, by kind, each with a note. */
async function knownOwners() {
  const [{ agents, retired = [] }, { projects }] = await Promise.all([get("/api/agents"), get("/api/projects")]);
  return {
    agent: [...retired.map(({ name }) => [name, E.retired]), ...agents.map(({ name }) => [name, ""])],
    project: projects.map(({ name }) => [name, ""]),
  };
}

const Waiting = ({ approval }) => html`<${Facts} of=${[
  [T.erasureForm.ticket, approval.by],
  [T.erasureForm.basis, T.bases[approval.basis]],
  [T.erasureForm.received, approval.request_date?.slice(0, 10)],
  [E.expires, html`<${When} at=${approval.expires_at} />`],
]} />`;

/** The form of a first request, or with `erasure.two_keys` that which approves another officer's. */
function Decision({ approvals, erase, confirmation, ...given }) {
  const [isNew, makeNew] = useState(false);
  const own = approvals?.find((each) => each.is_own);
  const other = approvals?.findLast((each) => !each.is_own);
  const instead = html`<p><button class="link" onClick=${() => makeNew(true)}>${E.newRequest}</button></p>`;
  if (other && !isNew) {
    const { id, basis, by, request_date } = other;
    const approve = () => erase({ approve: id, basis, by: by ?? undefined, request_date: request_date ?? undefined });
    return html`<p><strong>${E.approve}</strong></p><${Waiting} approval=${other} />
      <${TypedConfirmation} ...${confirmation} yes=${E.yesApprove} erase=${approve} />${instead}`;
  }
  if (own && !isNew) return html`<p role="status"><strong>${E.waits}</strong> ${E.whoApproves}</p><${Waiting} approval=${own} />${instead}`;
  const begin = async (fields) => {
    await erase(fields);
    makeNew(false);
  };
  return html`${approvals && html`<p>${E.twoKeys}</p>`}
    <${ErasureForm} ...${confirmation} yes=${approvals && E.yesAsk} erase=${begin} ...${given} />`;
}

function OwnerErasure({ scope, erased, cancel, ...given }) {
  const dryRun = useAnswer(() => post("/api/erasures", { scope, dry_run: true }), []);
  const erase = async (fields) => {
    try {
      erased([await post("/api/erasures", { scope, ...fields })]);
    } catch (fault) {
      if (fault.code !== "approval_required" || fields.approve) throw fault;
      await dryRun.reload(); // it lists the request that now waits
    }
  };
  if (dryRun.loading) return html`<${Progress} text=${O.preview.counting} />`;
  if (dryRun.fault) return html`<${Fault} fault=${dryRun.fault} />`;
  const { plan } = dryRun.data;
  const earlier = plan ? plan.earlier_erasure : dryRun.data.erasure_id; // of an erased agent, nothing is left to plan
  const confirmation = { word: scope.id, label: E.confirm[scope.kind], cancel };
  if (earlier) {
    const canLink = given.answering.request && !given.answering.request.erasures.includes(earlier);
    return html`<${Panel} title=${E.title(scope)} kind="card">
      <p>${E.erasedBefore(scope)} <a href=${`#/erasures?id=${earlier}`}>${T.eraseUser.evidence}</a></p>
      ${canLink && html`<${ErasureForm} ...${confirmation} yes=${E.yesLink} erase=${erase} ...${given} />`}<//>`;
  }
  if (plan.refusal) {
    return html`<${Panel} title=${E.title(scope)}><p class="fault" role="alert">${E.notHere(plan.refusal)}</p><p>${E.goThere}</p><//>`;
  }
  return html`<${Panel} title=${E.title(scope)}>
    <p>${E.ask[scope.kind](scope.id)}</p>
    <${Preview} plans=${[plan]} />
    <p>${plan.recipients.length ? E.recipients(plan.recipients) : E.noRecipients}</p>
    <${Decision} approvals=${plan.approvals} erase=${erase} confirmation=${confirmation} ...${given} /><//>`;
}

export function EraseOwner(given) {
  const known = useAnswer(knownOwners, []);
  const [kind, chooseKind] = useState("agent");
  const [asked, ask] = useState(null);
  const submit = (event) => {
    event.preventDefault();
    ask({ scope: { kind, id: new FormData(event.target).get("name").trim() }, at: event.timeStamp });
  };
  return html`<section aria-label=${E.tab}>
    <form class="ask" onSubmit=${submit}>
      <${Choice} label=${E.kind} value=${kind} options=${Object.entries(E.kinds)} change=${chooseKind} />
      <label class="grow">${E.name}<input name="name" list="owners" required pattern=".*\\S.*" autocomplete="off" spellcheck=${false} maxlength="256" /></label>
      <datalist id="owners">${known.data?.[kind].map(([name, note]) => html`<option value=${name}>${note}</option>`)}</datalist>
      <button>${E.submit}</button>
      <p class="line quiet">${E.help}</p>
    </form>
    ${known.fault && html`<${Fault} fault=${known.fault} />`}
    ${asked && html`<${OwnerErasure} key=${asked.at} scope=${asked.scope} cancel=${() => ask(null)} ...${given} />`}
  </section>`;
}
