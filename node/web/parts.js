/** What several views use: loading, tables, faults, times and numbers. */
import { html, useCallback, useEffect, useRef, useState } from "./vendor/preact.js";
import { T } from "./texts.js";

export const may = (me, permission) => me.effectiveAccess.permissions.includes(permission);

/** Whether the key is for the whole node, not for one agent, project or user. */
export const isWhole = (me) => !me.claims || (me.claims.scope === "all" && !me.claims.user_id);

/** Whether the key may read the requests, holds and restrictions, which are kept for the whole node. */
export const mayReadRegister = (me) => isWhole(me) && (may(me, "erase") || may(me, "audit"));

/**
 * The answer of `load`, which is called again when `inputs` change, on `reload`, and every `seconds`
 * while the tab is visible. An answer to an earlier call never replaces that of a later one.
 */
export function useAnswer(load, inputs, seconds = 0) {
  const [state, change] = useState({ loading: true });
  const latest = useRef(0);
  const reload = useCallback(async () => {
    const number = ++latest.current;
    const keep = (next) => number === latest.current && change(next);
    try {
      keep({ data: await load() });
    } catch (fault) {
      change((old) => (number === latest.current ? { data: old.data, fault } : old));
    }
  }, inputs);
  useEffect(() => {
    change({ loading: true });
    let isLoading = false; // a new call would discard the answer of a slow one, again and again
    const refresh = async () => {
      isLoading = true;
      await reload();
      isLoading = false;
    };
    refresh();
    if (!seconds) return () => latest.current++;
    const timer = setInterval(() => document.hidden || isLoading || refresh(), seconds * 1000);
    return () => {
      clearInterval(timer);
      latest.current++;
    };
  }, [reload]);
  return { ...state, reload };
}

export const Bullets = ({ of }) => html`<ul>${of.map((each) => html`<li>${each}</li>`)}</ul>`;

/** A text in which commands stand between backticks. */
export const Marked = ({ text }) =>
  text.split("`").map((part, index) => (index % 2 ? html`<code>${part}</code>` : part));

export const Fault = ({ fault }) => html`<p class="fault" role="alert"><${Marked} text=${fault.message} /></p>`;

/** Whether an answer has a fault and no earlier data. */
export const failed = (answer) => Boolean(answer.fault && !answer.data);

/** The children with the data of an answer; after a fault, which is shown, with that of before. */
export function Answer({ of, children }) {
  return html`<div>
    ${of.fault && html`<${Fault} fault=${of.fault} />`}
    ${of.data ? html`<div class=${of.fault && "stale"}>${children(of.data)}</div>` : of.loading && html`<p class="quiet" role="status">${T.loading}</p>`}
  </div>`;
}

/**
 * Each of `columns` has a heading, a function from a row to what its cell shows, and optionally a
 * class: `main` for the long text, `lead`, `number` or `action`. Columns that are false are left out.
 * `keyOf` identifies a row, whose cells then keep their state and the focus when the rows move.
 */
export function Table({ name, columns, rows, none, keyOf }) {
  if (!rows.length) return html`<p class="quiet"><${Marked} text=${none} /></p>`;
  const shown = columns.filter(Boolean);
  return html`<div class="wide" tabindex="0" role="region" aria-label=${name}>
    <table>
      <thead><tr>${shown.map(([head, , kind]) => html`<th scope="col" class=${kind}><span>${head}</span></th>`)}</tr></thead>
      <tbody>${rows.map((row) => html`<tr key=${keyOf?.(row)}>${shown.map(([head, cell, kind]) => html`<td class=${kind} data-head=${head}>${cell(row)}</td>`)}</tr>`)}</tbody>
    </table>
  </div>`;
}

/** The place in a paged list, which returns to the first page when `filter` changes. */
export function useCursors(filter) {
  const [state, change] = useState({ filter, cursors: [] });
  const cursors = state.filter === filter ? state.cursors : [];
  return { cursors, cursor: cursors.at(-1), turn: (next) => change({ filter, cursors: next }) };
}

/** Buttons for the pages of `useCursors`; `next` is the cursor of the next page, if there is one. */
export const Pager = ({ pages: { cursors, turn }, next }) => html`<p class="row">
  ${cursors.length > 0 && html`<button class="plain" onClick=${() => turn(cursors.slice(0, -1))}>${T.newer}</button>`}
  ${next && html`<button class="plain" onClick=${() => turn([...cursors, next])}>${T.older}</button>`}
</p>`;

const VERY_LONG = { characters: 8000, lines: 120 };
const LONG = { characters: 1500, lines: 20 };
const FOLDED = { characters: 700, lines: 10 };

/** The start of a text within these limits, without half of a surrogate pair. */
const startOf = (text, { characters, lines }) =>
  text.slice(0, characters).split("\n", lines).join("\n").replace(/[\ud800-\udbff]$/, "");

/** A text. A very long one, or with `brief` a long one, shows its start until it is opened, and then scrolls by itself. */
export function LongText({ text, brief }) {
  const [isOpen, open] = useState(false);
  if (startOf(text, brief ? LONG : VERY_LONG) === text) return html`<p class="text">${text}</p>`;
  return html`${isOpen
      ? html`<p class="text unfolded" tabindex="0">${text}</p>`
      : html`<p class="text">${startOf(text, FOLDED).trimEnd()} …</p>`}
    <p><button class="link" aria-expanded=${isOpen} onClick=${() => open(!isOpen)}>${isOpen ? T.fold : T.unfold(text.length)}</button></p>`;
}

/** Pairs of a term and its value. */
export const Facts = ({ of }) =>
  html`<dl class="facts">${of.map(([term, value]) => html`<div><dt>${term}</dt><dd>${value ?? "–"}</dd></div>`)}</dl>`;

const STEPS = [
  [60, 1, "second"],
  [3600, 60, "minute"],
  [86_400, 3600, "hour"],
  [60 * 86_400, 86_400, "day"],
  [730 * 86_400, 30.44 * 86_400, "month"],
  [Infinity, 365.25 * 86_400, "year"],
];
const relative = new Intl.RelativeTimeFormat("en", { numeric: "auto" });

/** A time as "3 minutes ago", with the exact one as its title. */
export function When({ at }) {
  if (!at) return "–";
  const seconds = (new Date(at) - Date.now()) / 1000;
  const [, size, unit] = STEPS.find(([below]) => Math.abs(seconds) < below);
  return html`<time datetime=${at} title=${new Date(at).toLocaleString("en-GB")}
    >${relative.format(Math.round(seconds / size), unit)}</time>`;
}

/** The present with the browser's offset from UTC, so that "yesterday" is the user's. */
export function localTime() {
  const east = -new Date().getTimezoneOffset();
  const clock = (ms) => new Date(ms).toISOString();
  return clock(Date.now() + east * 60000).slice(0, 19) + (east < 0 ? "-" : "+") + clock(Math.abs(east) * 60000).slice(11, 16);
}

/** The user's date, as date fields have it. */
export const today = () => localTime().slice(0, 10);

/** The day to send for a date field. The node's default is the present, which has the date of UTC. */
export const dayToSend = (day) => (day && day !== new Date().toISOString().slice(0, 10) ? day : undefined);

/** The days that a date field takes. Without a limit, a browser takes years of six digits. */
export const ANY_DAY = { min: "1000-01-01", max: "8999-12-31" };

const DAY_BOUNDS = { since: "T00:00", until: "T23:59:59.999", as_of: "T23:59:59.999" };

export const isDayFilter = (name) => Object.hasOwn(DAY_BOUNDS, name);

/** The filled fields of a form. A filter by day becomes the local time that it stands for. */
export const filtersOf = (form) =>
  Object.fromEntries(
    [...new FormData(form)]
      .filter(([, value]) => value.trim())
      .map(([name, value]) => [name, isDayFilter(name) ? new Date(value + DAY_BOUNDS[name]).toISOString() : value]),
  );

/** What the node says is missing from an answer; `of` is its list `degraded`. */
export function Gaps({ of }) {
  const failed = of.filter((name) => !Object.hasOwn(T.gaps, name));
  const sentences = [...new Set(of)].filter((name) => !failed.includes(name)).map((name) => T.gaps[name]);
  if (failed.length) sentences.push(T.searchesFailed(failed));
  return sentences.map((text) => html`<p class="fault" role="status"><${Marked} text=${text} /></p>`);
}

export const number = (value) => new Intl.NumberFormat("en").format(value);
export const short = (id) => id.slice(0, 8);

/** A choice among `options`, pairs of a value and its text. */
export const Choice = ({ label, value, options, change }) =>
  html`<label>${label}<select value=${value} onChange=${(event) => change(event.target.value)}>
    ${options.map(([each, text]) => html`<option value=${each} selected=${each === value}>${text}</option>`)}
  </select></label>`;

/** A field of a form, whose `options` map values to texts. One that is `required` starts without a value. */
export const Select = ({ label, name, options, required, change }) =>
  html`<label>${label}<select name=${name} required=${required} onChange=${(event) => change?.(event.target.value)}>
    ${required && html`<option value="">${T.choose}</option>`}
    ${Object.entries(options).map(([value, text]) => html`<option value=${value}>${text}</option>`)}
  </select></label>`;

/** The colour of a variable of the style sheet in a form that canvases take. */
export function colour(name) {
  const probe = document.createElement("i");
  probe.style.color = `var(${name})`;
  document.body.append(probe);
  const found = getComputedStyle(probe).color;
  probe.remove();
  return found;
}

const DARK = matchMedia("(prefers-color-scheme: dark)");

/** Whether the page is dark. A canvas keeps its colours until it is drawn again. */
export function useDark() {
  const [dark, change] = useState(DARK.matches);
  useEffect(() => {
    const changed = (event) => change(event.matches);
    DARK.addEventListener("change", changed);
    return () => DARK.removeEventListener("change", changed);
  }, []);
  return dark;
}

/** Give an element the focus, and scroll it to the top. */
export function moveTo(element) {
  element.focus({ preventScroll: true });
  element.scrollIntoView();
}

/** The address of a view with these parameters; empty ones are left out. */
export function addressOf(view, parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value);
  return `#/${view}?${new URLSearchParams(given)}`;
}

export function go(view, parameters) {
  location.hash = addressOf(view, parameters);
}

/** The address of a session without a user, as an agent sees it. */
export const sessionAddress = (agent, session) => `#/sessions?${new URLSearchParams({ agent, session })}`;

/** Load a library that is no module; it is there after the promise. */
export function library(name) {
  const file = `vendor/${name}.js`;
  library[name] ??= new Promise((done, fail) => {
    const script = document.createElement("script");
    Object.assign(script, { src: file, onload: done, onerror: () => fail(new Error(T.unreachable)) });
    document.head.append(script);
  });
  return library[name];
}
