/** Saves the same file as `mnemesh user export`. */
import { html } from "./vendor/preact.js";
import { postForFile, save } from "./api.js";
import { T } from "./texts.js";
import { Action } from "./work.js";

/** `whose` has the request fields for the user and the agents. */
export function ExportUser({ whose }) {
  const act = async () => {
    const file = new Blob([await postForFile("/api/users/export", whose), await postForFile("/api/users/records", whose)]);
    if (!file.size) return T.users.nothingToExport;
    save(file, "user.jsonl");
  };
  return html`<${Action} kind="plain" act=${act}>${T.users.export}<//>`;
}
