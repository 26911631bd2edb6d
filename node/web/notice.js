/** What the last action did. It stands above the view, since the row or dialog of the action may be gone. */
import { html, useEffect, useLayoutEffect, useRef, useState } from "./vendor/preact.js";
import { T } from "./texts.js";

const TOLD = "mnemesh.told";

/** Show `content`, or with null nothing. What `isUnexpected` is scrolled into view. */
export const tell = (content, isUnexpected = false) => dispatchEvent(new CustomEvent(TOLD, { detail: { content, isUnexpected } }));

export function Notice() {
  const [{ content, isUnexpected }, show] = useState({});
  const box = useRef();
  useLayoutEffect(() => {
    const told = (event) => show(event.detail);
    addEventListener(TOLD, told);
    return () => removeEventListener(TOLD, told);
  }, []);
  useEffect(() => {
    if (isUnexpected) box.current.scrollIntoView({ block: "nearest" });
  }, [content]);
  return content && html`<div class=${`notice ${isUnexpected ? "warning" : ""}`} role="status" ref=${box}>
    <div>${content}</div><button class="link" onClick=${() => show({})}>${T.dismiss}</button></div>`;
}
