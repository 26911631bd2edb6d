/** The frame of the page: login, navigation and the view that the address names. */
import { html, render, useEffect, useRef, useState } from "./vendor/preact.js";
import { ENDED, get, keepKey, keptKey, takeKey } from "./api.js";
import { Notice } from "./notice.js";
import { Answer, Fault, failed, isWhole, may, mayReadRegister } from "./parts.js";
import { Selector, dropUser, mayListUsers, useScope } from "./scope.js";
import { T } from "./texts.js";

const reads = (me) => may(me, "recall");
const diagnoses = (me) => may(me, "diagnostics") && isWhole(me);

/** Views by name, each with the test of whether a key may see it. */
const VIEWS = {
  now: (me) => !me.claims?.user_id && (reads(me) || diagnoses(me)), // a user begins on their own page
  users: (me) => reads(me) && mayListUsers(me),
  user: reads,
  memories: reads,
  sessions: reads,
  context: reads,
  recall: reads,
  graph: reads,
  map: reads,
  mesh: diagnoses,
  erasures: (me) => may(me, "erase") || may(me, "audit"),
  requests: mayReadRegister,
  holds: mayReadRegister,
};
/** Those about the node, to which the choice of agent and user does not apply. */
const OF_NODE = ["mesh", "erasures", "requests", "holds"];

/** The view and its parameters in the address: `#/graph?agent=ann`. */
function place() {
  const [name, query] = location.hash.replace(/^#\//, "").split("?");
  return { name: name in VIEWS ? name : "", query: new URLSearchParams(query) };
}

function usePlace() {
  const [here, move] = useState(place);
  const drawn = location.hash;
  useEffect(() => {
    const moved = () => move(place());
    addEventListener("hashchange", moved);
    // An effect runs after the first paint, and a link may have been clicked in between.
    if (location.hash !== drawn) moved();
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
function View({ name, query, me, scope }) {
  const [loaded, load] = useState({});
  useEffect(() => {
    let isWanted = true; // the module of a view that was left may arrive after that of the next one
    const show = (Shown) => isWanted && load({ name, Shown });
    import(`./views/${name}.js`).then(
      (module) => show(module.default),
      () => show(Unreachable),
    );
    return () => {
      isWanted = false;
    };
  }, [name]);
  useEffect(() => {
    document.title = `${T.views[name]} · mnemesh`;
  }, [name]);
  if (loaded.name !== name) return html`<p class="quiet" role="status">${T.loading}</p>`;
  const key = JSON.stringify([name, scope.agent, scope.user]); // a view starts anew for each of them
  return html`<${Notice} key=${`notice ${key}`} /><${loaded.Shown} key=${key} query=${query} me=${me} scope=${scope} />`;
}

/** The navigation, the selector and the view, for a key that may see the views `open`. */
function Frame({ me, open, leave }) {
  const here = usePlace();
  const first = useRef(here);
  useEffect(() => {
    // The link or button that led here may be gone, and the keyboard would start over at the top.
    if (here !== first.current && document.activeElement === document.body) document.getElementById("content").focus({ preventScroll: true });
  }, [here]);
  const scope = useScope(me, here.query);
  const name = open.includes(here.name) ? here.name : open[0];
  const linkTo = (view) => `#/${view}${scope.agent && !OF_NODE.includes(view) ? `?${new URLSearchParams({ agent: scope.agent })}` : ""}`;
  const current = name === "user" && !me.claims?.user_id ? "users" : name;
  const view = html`<${View} name=${name} query=${here.query} me=${me} scope=${scope} />`;
  const scoped = () =>
    scope.agent
      ? html`<${Selector} scope=${scope} me=${me} name=${name} query=${here.query} />${view}`
      : name === "now" ? view : html`<p class="quiet">${T.noAgents}</p>`;
  return html`
    <a class="skip" href="#content" onClick=${(event) => {
      event.preventDefault();
      document.getElementById("content").focus();
    }}>${T.skip}</a>
    <header>
      <strong>mnemesh</strong>
      <nav aria-label=${T.navigation}>
        ${open.filter((each) => each !== "user" || me.claims?.user_id).map(
          (each) => html`<a href=${linkTo(each)} aria-current=${each === current ? "page" : undefined}>${T.views[each]}</a>`,
        )}
      </nav>
      <span class="me">${me.effectiveAccess.role}</span>
      <button class="plain" onClick=${leave}>${T.login.leave}</button>
    </header>
    <main id="content" tabindex="-1">
      ${OF_NODE.includes(name) ? view : html`<${Answer} of=${scope.found}>${scoped}<//>`}
      ${name === "now" && failed(scope.found) && diagnoses(me) && view}
    </main>`;
}

function Page() {
  const [me, meet] = useState(null);
  const [fault, fail] = useState(null);

  const login = async (key) => {
    if (key !== keptKey()) dropUser();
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
  const open = Object.keys(VIEWS).filter((name) => VIEWS[name](me));
  if (!open.length) return html`<${Login} fault=${fault} login=${login} />`;
  return html`<${Frame} me=${me} open=${open} leave=${() => login("")} />`;
}

render(html`<${Page} />`, document.getElementById("page"));
