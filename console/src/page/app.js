// Routing, tokens, and the polling that keeps the page up to date.

const POLL_MS = 1000;
// A request that takes longer means that the cluster or the console is not answering.
const SLOW_MS = 3500;

const app = { scope: null, scopes: null, mayChange: false, overview: null, previous: null, extras: {}, paint: null, turn: 0, timer: 0 };
const find = (selector) => document.querySelector(selector);

async function request(path, parameters = {}, body = null) {
  const query = new URLSearchParams(Object.entries({ scope: app.scope, ...parameters }).filter(([, value]) => value));
  const headers = { "content-type": "application/json" };
  const token = /^[!-~]+$/.test(sessionStorage.token ?? "") && sessionStorage.token;
  if (token) headers["x-haulout-token"] = token;
  const options = { method: body ? "POST" : "GET", headers, body: body && JSON.stringify(body), signal: AbortSignal.timeout(30_000) };
  const response = await fetch(`${location.origin}${location.pathname.replace(/\/+$/, "")}/api/${path}?${query}`, options).catch(() => null);
  const answer = await response?.json().catch(() => null);
  if (response?.ok && answer) return answer;
  throw Object.assign(new Error(answer?.error ?? "the console does not answer"), { status: response?.status });
}

// The fragment never reaches a server or its logs. The token is removed from it, so that links can be shared.
function route() {
  if (location.hash.startsWith("#token=")) {
    sessionStorage.token = location.hash.slice("#token=".length);
    history.replaceState(null, "", "#/");
    app.scopes = null;
  }
  const [, page = "", query = ""] = location.hash.match(/^#\/(\w*)\??(.*)$/s) ?? [];
  return [page, new URLSearchParams(query)];
}

async function askForToken(question, cancel) {
  const token = await ask(question, "Continue", { secret: true, cancel });
  if (token) [sessionStorage.token, app.scopes] = [token, null];
}

async function loadScopes() {
  const { scopes, may_change, allows_changes, has_store } = await request("scopes");
  [app.scopes, app.mayChange, app.hasStore] = [scopes, may_change, has_store];
  find("#scope").replaceChildren(...scopes.map((name) => el("option", { value: name }, name)));
  const unlock = el("button", { onclick: () => askForToken("Changes need the token that the console has printed.", true).then(refresh) }, "Unlock");
  find("#rights").replaceChildren(may_change ? el("span.soft", "changes allowed") : allows_changes ? unlock : el("span.soft", "read-only"));
}

function showLink(problem) {
  const since = app.overview ? ` This is what it showed at ${clock(app.overview.at)}.` : "";
  document.body.classList.toggle("is-lost", Boolean(problem));
  find("#lost").hidden = !problem;
  morphChildren(find("#lost"), problem ? [el("b", "The cluster is lost"), el("span", `: ${problem}.${since}`)] : []);
  morphChildren(find("#link"), [el("span", problem ? "lost" : "live")]);
}

// Asks for a part that the page does not wait for. Its `answer` is filled in later, and may be an error.
function extra(path, parameters) {
  const key = href(path, parameters);
  if (app.extras[path]?.key !== key) app.extras[path] = { key };
  const part = app.extras[path];
  part.pending ??= request(path, parameters).catch((error) => ({ error: error.message })).then((answer) => {
    [part.answer, part.pending] = [answer, null];
    app.paint?.();
  });
  return part;
}

// Resolves to a function that builds the page from the overview.
async function content(page, parameters) {
  if (page === "timeline") return (overview) => timelinePage(overview, parameters);
  if (page === "children") {
    const filter = filterOf(parameters);
    const found = await request("children", { ...filter, limit: PAGE_SIZE, ignore_case: true });
    return (overview) => childrenPage(overview, filter, found);
  }
  const activity = extra("activity");
  if (page !== "child") return (overview) => overviewPage(overview, activity.answer);
  const id = parameters.get("id");
  const stored = app.hasStore && extra("stored", { id });
  const child = await request("child", { id }).catch((error) => (error.status === 404 ? { id, history: [], missing: [] } : Promise.reject(error)));
  return () => childPage(child, stored?.answer, activity.answer?.busiest);
}

async function render(turn) {
  const [page, parameters] = route();
  if (!app.scopes) await loadScopes();
  const scope = app.scopes.includes(parameters.get("scope")) ? parameters.get("scope") : app.scopes[0];
  if (scope !== app.scope) [app.scope, app.overview, app.previous, app.paint] = [scope, null, null, null];
  const tab = ([name, title]) => el("a", { href: href(name), "aria-current": (name === page || (name === "children" && page === "child")) && "page" }, title);
  // A new page is shown with the last overview, because a paused member delays the next.
  const show = (build) => {
    if (turn !== app.turn) return;
    app.paint = () => app.overview && morphChildren(find("main"), build(app.overview).flat(2));
    morphChildren(find("#tabs"), [["", "Overview"], ["children", "Children"], ["timeline", "Timeline"]].map(tab));
    app.paint();
  };
  const [overview] = await Promise.all([request("overview", { without_map: true }), content(page, parameters).then(show)]);
  if (turn !== app.turn) return;
  if (overview.at !== app.overview?.at) [app.previous, app.overview] = [app.overview, overview];
  app.paint();
  find("#scope").value = scope;
  document.title = `${overview.problems.length ? `(${overview.problems.length}) ` : ""}${visible(scope)} · haulout`;
  showLink(null);
}

async function refresh() {
  const turn = ++app.turn;
  clearTimeout(app.timer);
  const slow = setTimeout(() => turn === app.turn && showLink("it is not answering"), SLOW_MS);
  const error = await render(turn).catch((error) => error);
  clearTimeout(slow);
  if (turn !== app.turn) return;
  if (error?.status === 401) await askForToken("This console needs its token.", false);
  else if (error) showLink(error.message);
  // A hidden page costs the cluster nothing.
  if (!document.hidden) app.timer = setTimeout(refresh, error?.status === 401 ? 0 : POLL_MS);
}

function search() {
  const [page, parameters] = route();
  const kept = page === "children" ? Object.fromEntries(parameters) : {};
  const target = href("children", { ...kept, offset: 0, text: find("#search input").value.trim() });
  if (page === "children") location.replace(target);
  else location.assign(target);
}

find("#search").onsubmit = (event) => (event.preventDefault(), find("main td a")?.focus());
find("#search").oninput = () => (clearTimeout(app.typing), (app.typing = setTimeout(search, 200)));
find("#scope").onchange = (event) => location.assign(href("", { scope: event.target.value }));
find("#theme").onclick = () => {
  const isDark = localStorage.theme ? localStorage.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  document.documentElement.style.colorScheme = localStorage.theme = isDark ? "light" : "dark";
};
document.onkeydown = (event) => {
  if (event.key !== "/" || event.target.matches("input")) return;
  event.preventDefault();
  find("#search input").select();
};
document.onvisibilitychange = () => document.hidden || refresh();
window.onhashchange = () => {
  const input = find("#search input");
  if (document.activeElement !== input) input.value = route()[1].get("text") ?? "";
  if (document.activeElement?.matches("main :not(select)")) find("main").focus({ preventScroll: true });
  scrollTo(0, 0);
  refresh();
};
document.documentElement.style.colorScheme = localStorage.theme ?? "";
find("#search input").value = route()[1].get("text") ?? "";
refresh();
