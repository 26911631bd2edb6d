/** The frame of the page: login, navigation and the view that the address names. */
import { html, render, useEffect, useState } from "./vendor/preact.js";
import { ENDED, get, keepKey, keptKey, takeKey } from "./api.js";
import { Fault, isWhole, may } from "./parts.js";
import { T } from "./texts.js";

/** Views by name, with a permission that each needs; any of several will do. */
const VIEWS = {
  now: ["diagnostics"],
  recall: ["recall"],
  memories: ["recall"],
  sessions: ["recall"],
  graph: ["recall"],
  map: ["recall"],
  mesh: ["diagnostics"],
  erasures: ["erase", "audit"],
};
/** Those that no key for one agent or project may see. */
const WHOLE = ["now", "mesh"];

/** The view and its parameters in the address: `#/recall?agent=ann`. */
function place() {
  const [name, query] = location.hash.replace(/^#\//, "").split("?");
  return { name: name in VIEWS ? name : "", query: new URLSearchParams(query) };
}

function usePlace() {
  const [here, move] = useState(place);
  useEffect(() => {
    const moved = () => move(place());
    addEventListener("hashchange", moved);
    return () => removeEventListener("hashchange", moved);
  }, []);
  return here;
}

function Login({ fault, login }) {
  const submit = (event) => {
    event.preventDefault();
    login(new FormData(event.target).get("key").trim());
  };
  return html`<main class="login">
    <h1>mnemesh</h1>
    <p>${T.login.how} <code>mnemesh ui</code></p>
    <p>${T.login.or}</p>
    <form onSubmit=${submit}>
      <label>${T.login.key}<input name="key" type="password" required pattern=" *[!-~]+ *" autocomplete="off" autofocus /></label>
      <button>${T.login.submit}</button>
    </form>
    ${fault && html`<${Fault} fault=${fault} />`}
  </main>`;
}

const Unreachable = () => html`<${Fault} fault=${{ message: T.unreachable }} />`;

/** A view, whose module is loaded on its first use. */
function View({ name, query, me }) {
  const [loaded, load] = useState({});
  useEffect(() => {
    import(`./views/${name}.js`).then(
      (module) => load({ name, Shown: module.default }),
      () => load({ name, Shown: Unreachable }),
    );
  }, [name]);
  useEffect(() => {
    document.title = `${T.views[name]} · mnemesh`;
  }, [name]);
  if (loaded.name !== name) return html`<p class="quiet" role="status">${T.loading}</p>`;
  return html`<${loaded.Shown} key=${name} query=${query} me=${me} />`;
}

function Page() {
  const here = usePlace();
  const [me, meet] = useState(null);
  const [fault, fail] = useState(null);

  const login = async (key) => {
    keepKey(key);
    meet(null); // what the former key showed goes
    try {
      const caller = await get("/api/auth/whoami");
      if (!caller.effectiveAccess.permissions.length) keepKey("");
      meet(caller);
      fail(key && !caller.effectiveAccess.permissions.length ? { message: T.login.refused } : null);
    } catch (error) {
      if (error.status === 401) keepKey("");
      meet({ effectiveAccess: { permissions: [] } });
      fail(error);
    }
  };
  useEffect(() => {
    login(takeKey() || keptKey());
    const again = (key) => key && login(key);
    addEventListener("hashchange", () => again(takeKey()));
    addEventListener(ENDED, () => again(keptKey()));
  }, []);

  if (!me) return html`<p class="quiet" role="status">${T.loading}</p>`;
  const open = Object.keys(VIEWS).filter(
    (name) => VIEWS[name].some((need) => may(me, need)) && (isWhole(me) || !WHOLE.includes(name)),
  );
  if (!open.length) return html`<${Login} fault=${fault} login=${login} />`;
  const name = open.includes(here.name) ? here.name : open[0];
  return html`
    <a class="skip" href="#content" onClick=${(event) => {
      event.preventDefault();
      document.getElementById("content").focus();
    }}>${T.skip}</a>
    <header>
      <strong>mnemesh</strong>
      <nav aria-label=${T.navigation}>
        ${open.map(
          (each) =>
            html`<a href=${`#/${each}`} aria-current=${each === name ? "page" : undefined}>${T.views[each]}</a>`,
        )}
      </nav>
      <span class="me">${me.effectiveAccess.role}</span>
      <button class="plain" onClick=${() => login("")}>${T.login.leave}</button>
    </header>
    <main id="content" tabindex="-1"><${View} name=${name} query=${here.query} me=${me} /></main>`;
}

render(html`<${Page} />`, document.getElementById("page"));
