/** Exports a user from every node that allows it. If the id may mean different people, the officer chooses whose data that is. */
import { html, useState } from "./vendor/preact.js";
import { saveCopy } from "./officer/person_copy.js";
import { ALL_AGENTS, choiceOf, isAmbiguous, locate } from "./owner_choice.js";
import { T } from "./texts.js";

/** `whose` has the `user_id`, and any `subject_request`. `work` is from `useWork`, and `show` gets the result. */
export function ExportUser({ whose, work, show }) {
  const [choices, offer] = useState([]);
  const save = async (fields, report) => {
    offer([]);
    show(await saveCopy("/api/users/copy", { ...whose, ...fields }, report));
  };
  const begin = async (report) => {
    show(null);
    const location = await locate(whose.user_id);
    if (!isAmbiguous(location)) return save({}, report);
    offer([...location.owners.map(choiceOf), ALL_AGENTS]);
    show({ said: T.ownerChoice.ambiguous(location.owners), sentences: [] });
  };
  const button = (text, act) => html`<button class="plain" disabled=${work.busy} onClick=${() => work.run(act)}>${text}</button>`;
  return html`${button(T.users.export, begin)}
    ${choices.map(({ label, fields }) => button(T.ownerChoice.exportFor(label), (report) => save(fields, report)))}`;
}
