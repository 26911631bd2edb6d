/** When a request is due, and what has to be done for it next. */
import { html } from "../vendor/preact.js";
import { silentNodes, unsearchedNodes } from "../evidence.js";
import { T } from "../texts.js";
import { O } from "./texts.js";

const N = O.nextSteps;
const DAY_MS = 86_400_000;
const SOON_DAYS = 7;

export const asksForErasure = (request) => Object.hasOwn(T.bases, request.basis);

/** The due day, which ends at midnight in UTC, and how far away it is. */
export function Due({ request }) {
  const day = request.due_at.slice(0, 10);
  const days = Date.parse(day) / DAY_MS - Math.floor(Date.now() / DAY_MS);
  const note = !request.decision && html` <span class=${days < SOON_DAYS ? "fault" : "quiet"}>${O.requests.daysLeft(days)}</span>`;
  return html`<span><time datetime=${day}>${day}</time>${note}</span>`;
}

/**
 * The next step, as a `short` text and a `long` one. Without the `reviews` of the request's
 * erasures, it can only say that those need a look.
 */
export function nextStep(request, reviews) {
  if (request.decision) return N.send;
  if (!request.identity_checked_at) return N.identity;
  if (request.missing_nodes) return N.reachAll(request.missing_nodes);
  if (!request.erasures.length) return N.rights[request.basis] ?? (request.basis.startsWith("gdpr") ? N.erase : N.eraseNamed);
  return reviews?.length ? stepAfterErasures(reviews) : N.check;
}

function stepAfterErasures(reviews) {
  const reviewed = reviews.flatMap((review) => review.erasures);
  const kinds = new Set(reviewed.map(({ erasure }) => erasure.kind));
  const causes = new Set(reviews.flatMap((review) => review.leftovers ?? []).map(({ cause }) => cause));
  const unsearched = [...new Set(reviews.flatMap(unsearchedNodes))];
  const silent = [...new Set(reviews.flatMap(silentNodes))];
  if (reviewed.some(({ certificate }) => !certificate)) return N.running;
  if (reviewed.some(({ certificate }) => certificate.errors.length)) return N.contradiction;
  if (causes.has("stored")) return N.eraseRest;
  if (unsearched.length) return N.searchAgain(unsearched);
  if (silent.length) return N.wait(silent);
  if (causes.has("revoked")) return N.revoked;
  if (kinds.has("user") && !kinds.has("selection")) return N.answerForUser;
  const step = reviewed.some(({ erasure }) => erasure.left.length) ? N.answerWithRest : N.answer;
  return kinds.has("selection") && !kinds.has("user") ? { ...step, long: `${step.long} ${N.alsoUser}` } : step;
}
