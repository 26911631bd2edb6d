/** The result of a step that goes to other nodes too: what was done, and which nodes were not reached. */
import { html } from "../vendor/preact.js";
import { Bullets } from "../parts.js";
import { WorkState, useWork } from "../work.js";
import { O } from "./texts.js";

/** The outcomes of the other nodes in these answers. A node counts as reached if every call has reached it. */
export function outcomesOf(answers) {
  const byNode = Map.groupBy(answers.flatMap((answer) => answer.nodes ?? []), (each) => each.node_id);
  const total = (outcomes) => ({ ...outcomes[0], changed: outcomes.reduce((sum, each) => sum + each.changed, 0) });
  return [...byNode.values()].map((outcomes) => outcomes.find((each) => !each.reached) ?? total(outcomes));
}

/** The number of memories that the other nodes have changed. */
export const changedOn = (nodes) => nodes.reduce((sum, each) => sum + (each.changed ?? 0), 0);

/** What `Outcome` shows. `again` repeats the step, and returns the same. */
export function resultOf(said, nodes, again, others = []) {
  const missed = nodes.filter((each) => !each.reached);
  const reached = nodes.filter((each) => each.reached).map((each) => each.name);
  return {
    said: reached.length ? `${said} ${O.reach.reached(reached)}` : said,
    sentences: [...missed.map(O.reach.missed), ...others],
    again: missed.length > 0 && again,
  };
}

export const LeftOut = ({ sentences }) => sentences.length > 0 && html`<div class="line fault" role="note"><${Bullets} of=${sentences} /></div>`;

/** `show` gets the result of a repeated step. */
export function Outcome({ result, show }) {
  const work = useWork();
  const repeat = () => work.run(async (report) => void show(await result.again(report)));
  return html`<div role="status">${result && html`<p><strong>${result.said}</strong></p><${LeftOut} sentences=${result.sentences} />`}</div>
    ${result?.again && html`<p><button class="plain" disabled=${work.busy} onClick=${repeat}>${O.person.retry}</button></p>`}
    <${WorkState} of=${work} />`;
}
