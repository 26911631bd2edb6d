/** When a request is due, and what has to be done for it next. */
import { html } from "../vendor/preact.js";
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

/** The step that the node names as the next, as a `short` text and a `long` one. The `reviews` of the erasures add what their evidence says. */
export function nextStep(request, reviews) {
  const step = request.next_step;
  const open = request.open_steps.find((each) => each.step === step);
  if (open) return N[step](open.nodes);
  if (step === "search_again") return N.search_again(request.not_searched);
  if (step === "erase" && !request.basis.startsWith("gdpr")) return N.eraseNamed;
  if (step !== "answer") return N[step];
  if (!request.erasures.length) return N.answerAfterSteps;
  return reviews?.length ? answerAfterErasures(reviews) : N.check;
}

function answerAfterErasures(reviews) {
  const reviewed = reviews.flatMap((review) => review.erasures);
  const kinds = new Set(reviewed.map(({ erasure }) => erasure.kind));
  if (reviewed.some(({ certificate }) => certificate?.errors.length)) return N.contradiction;
  if (kinds.has("user") && !kinds.has("selection")) return N.answerForUser;
  const step = reviewed.some(({ erasure }) => erasure.left.length) ? N.answerWithRest : N.answer;
  return kinds.has("selection") && !kinds.has("user") ? { ...step, long: `${step.long} ${N.alsoUser}` } : step;
}
