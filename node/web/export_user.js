/** Exports a user from every node that allows it. */
import { html } from "./vendor/preact.js";
import { saveCopy } from "./officer/person_copy.js";
import { T } from "./texts.js";

/** `whose` has the request fields for the user and the agents. `work` is from `useWork`, and `show` gets the result. */
export function ExportUser({ whose, work, show }) {
  const act = async (report) => {
    show(null);
    show(await saveCopy("/api/users/copy", whose, report));
  };
  return html`<button class="plain" disabled=${work.busy} onClick=${() => work.run(act)}>${T.users.export}</button>`;
}
