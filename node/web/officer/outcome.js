/** The result of a step that goes to other nodes too: what was done, and which nodes have yet to confirm it. */
import { html } from "../vendor/preact.js";
import { Bullets } from "../parts.js";
import { O } from "./texts.js";

const nodesOf = (answers) => answers.flatMap((answer) => answer.nodes ?? []);

/** The number of memories that the other nodes have changed, according to these answers. */
export const changedElsewhere = (answers) => nodesOf(answers).reduce((sum, each) => sum + (each.changed ?? 0), 0);

/** What `Outcome` shows. A node counts as reached if it has confirmed each of the `answers` that names it. */
export function resultOf(said, answers, others = []) {
  const byNode = Map.groupBy(nodesOf(answers), (each) => each.node_id);
  const nodes = [...byNode.values()].map((outcomes) => outcomes.find((each) => !each.reached) ?? outcomes[0]);
  const reached = nodes.filter((each) => each.reached).map((each) => each.name);
  return {
    said: reached.length ? `${said} ${O.reach.reached(reached)}` : said,
    sentences: [...nodes.filter((each) => !each.reached).map(O.reach.unconfirmed), ...others],
  };
}

export const LeftOut = ({ sentences }) => sentences.length > 0 && html`<div class="line fault" role="note"><${Bullets} of=${sentences} /></div>`;

export const Outcome = ({ result }) =>
  html`<div role="status">${result && html`<p><strong>${result.said}</strong></p><${LeftOut} sentences=${result.sentences} />`}</div>`;
