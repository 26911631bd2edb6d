/** Work that a button or form starts: it runs once for each decision, and shows its progress and its end. */
import { html, useEffect, useRef, useState } from "./vendor/preact.js";
import { tell } from "./notice.js";
import { Fault, Marked } from "./parts.js";
import { T } from "./texts.js";

const REPEAT_MS = 1000;
const REPEAT_PIXELS = 10;

/**
 * The last click, which is settled `at` a time, or null if something was typed since.
 *
 * A click at the same spot soon afterwards is a repetition, whatever it hits: by then the spot may
 * hold the button of the next row, or the one that confirms.
 */
let lastClick = null;
let isRepetition = false;

/** Where a click was. One by the keyboard is in the middle of its button. */
function spotOf({ detail, clientX, clientY, target }) {
  if (detail) return { x: clientX, y: clientY };
  const { x, y, width, height } = target.getBoundingClientRect();
  return { x: x + width / 2, y: y + height / 2 };
}

function noteClick(event) {
  const click = { ...spotOf(event), at: performance.now() };
  const isNear = lastClick && Math.hypot(click.x - lastClick.x, click.y - lastClick.y) < REPEAT_PIXELS;
  isRepetition = isNear && click.at - lastClick.at < REPEAT_MS;
  if (!isRepetition) lastClick = click;
}

addEventListener("click", noteClick, { capture: true });
addEventListener("input", () => (lastClick = null), { capture: true });

/**
 * `run` takes a function from the handler of a click or a form. It ignores calls until that function
 * has ended, and those that repeat a click. The function can report `{ text, done, of }` as its
 * progress, and can return a sentence about its result.
 */
export function useWork() {
  const [state, change] = useState({});
  const isRunning = useRef(false); // a second click can come before the button is drawn as disabled
  const run = async (work) => {
    if (isRunning.current || (lastClick && isRepetition)) return;
    isRunning.current = true;
    tell(null);
    change({ busy: true });
    try {
      change({ said: await work((progress) => change({ busy: true, progress })) });
    } catch (fault) {
      change({ fault });
    } finally {
      isRunning.current = false;
      if (lastClick) lastClick.at = performance.now(); // the page moves only now
    }
  };
  /** A form's handler, which runs `work` with the form's fields and the function for progress. */
  const submit = (work) => (event) => {
    event.preventDefault();
    const fields = Object.fromEntries(new FormData(event.target));
    run((report) => work(fields, report));
  };
  return { ...state, run, submit };
}

/** A button that runs `act`. It shows the fault, or the text that `act` returns, beside itself. */
export function Action({ act, kind, disabled, children }) {
  const work = useWork();
  return html`<button class=${kind} disabled=${disabled || work.busy} onClick=${() => work.run(act)}>${children}</button>
    ${work.said && html`<span class="said" role="status">${work.said}</span>`}
    ${work.fault && html`<span class="said fault" role="alert"><${Marked} text=${work.fault.message} /></span>`}`;
}

/** A bar with its text. Until a part is done, it only shows that something is going on. */
export const Progress = ({ text, done, of }) => html`<p class="progress" role="status">
  ${done > 0 ? html`<progress aria-label=${T.progress} value=${done} max=${of} />` : html`<progress aria-label=${T.progress} />`}
  <span>${text}</span></p>`;

/** The progress, the fault or the result of `useWork`. */
export function WorkState({ of }) {
  if (of.busy) return html`<${Progress} text=${T.working} ...${of.progress} />`;
  if (of.fault) return html`<${Fault} fault=${of.fault} />`;
  return of.said && html`<p role="status">${of.said}</p>`;
}

/** The result of `send`, which is called again after each refusal by the token's rate limit. */
export async function withinRateLimit(send, report) {
  for (;;) {
    try {
      return await send();
    } catch (fault) {
      if (fault.status !== 429 || !fault.waitSeconds) throw fault;
      report({ text: T.rateLimited(fault.waitSeconds) });
      await new Promise((resume) => setTimeout(resume, fault.waitSeconds * 1000));
    }
  }
}

/** A section that opens to ask something. It takes the focus, and gives it back when it closes. */
export function Panel({ title, kind = "warning", children }) {
  const section = useRef();
  useEffect(() => {
    const opener = document.activeElement;
    if (!section.current.contains(opener)) section.current.focus();
    return () => opener?.isConnected && opener.focus();
  }, []);
  return html`<section class=${kind} aria-label=${title} tabindex="-1" ref=${section}>${children}</section>`;
}

/** Asks before it runs `act`. `texts` has `title`, `ask` and `yes`. */
export function Confirm({ texts, kind, act, cancel, children }) {
  const work = useWork();
  return html`<${Panel} title=${texts.title} kind=${kind}>
    <p>${texts.ask}</p>
    <form class="ask" onSubmit=${work.submit(act)}>
      ${children}
      <button disabled=${work.busy}>${texts.yes}</button>
      <button class="plain" type="button" disabled=${work.busy} onClick=${cancel}>${T.cancel}</button>
    </form>
    <${WorkState} of=${work} /><//>`;
}
