/** The fields of a new legal hold, whatever it covers. */
import { html } from "../vendor/preact.js";
import { Select, today } from "../parts.js";
import { O } from "./texts.js";

export const HoldFields = ({ answering }) => html`
  <${Select} label=${O.holds.ground} name="ground" options=${O.holdGrounds} required />
  <label>${O.hold.by}<input name="by" autocomplete="off" maxlength="200" defaultValue=${answering.request?.reference ?? answering.ticket} /></label>
  <label>${O.holds.review}<input name="review" type="date" min=${today()} /></label>`;

/** The request fields for a form with `HoldFields`. */
export const holdFacts = (form) => ({ ground: form.ground, by: form.by.trim() || undefined, review_date: form.review || undefined });
