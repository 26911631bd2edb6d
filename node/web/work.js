/** Work that a button or form starts: it runs once at a time, and shows its progress and its end. */
import { html, useEffect, useRef, useState } from "./vendor/preact.js";
import { Fault, Marked } from "./parts.js";
import { T } from "./texts.js";

/**
 * `run` takes a function, and ignores further calls until that has ended. The function can report
 * `{ text, done, of }` as its progress, and can return a sentence about its result.
 */
export function useWork() {
  const [state, change] = useState({});
  const isRunning = useRef(false); // a second click can come before the button is drawn as disabled
  const run = async (work) => {
    if (isRunning.current) return;
    isRunning.current = true;
    change({ busy: true });
    try {
      change({ said: await work((progress) => change({ busy: true, progress })) });
    } catch (fault) {
      change({ fault });
    } finally {
      isRunning.current = false;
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
