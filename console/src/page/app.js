// Routing, and the polling that keeps the page up to date. `paint` builds the page from the address and the answers that belong to it.

const POLL_MS = 1000;
// The cluster is asked only when the user has stopped typing for this long.
const TYPING_MS = 200;
const TABS = { "": "Overview", children: "Children", jobs: "Jobs", timeline: "Timeline" };

const app = {
  // What the address names, with the answers that only this page needs.
  view: null,
  ofScope: new Answers(),
  ofConsole: new Answers(),
  // The last two overviews of the scope, which give the rates.
  overview: null,
  previous: null,
  // The address that the search box has last gone to.
  searched: null,
  // The address at which the user has pressed Enter in the search box. Its first result gets the focus.
  submitted: null,
  tokenQuestions: 0,
  timer: 0,
};
const find = (selector) => document.querySelector(selector);

// Returns the scopes and the rights, unless the console has refused the token.
function session() {
  const { answer, error } = app.ofConsole.of("scopes");
  return error?.needsToken ? null : answer;
}

function forgetAnswers() {
  app.ofConsole.abandon();
  app.ofConsole = new Answers();
}

function openView() {
  const [, page = "", query = ""] = location.hash.match(/^#\/(\w*)\??(.*)$/s) ?? [];
  const parameters = new URLSearchParams(query);
  const scopes = session()?.scopes ?? [];
  // Another scope may have a child with the same id, so the user has to choose.
  const firstScope = (page !== "child" || scopes.length === 1) && scopes[0];
  if (!parameters.get("scope") && firstScope) {
    // The address must keep its meaning when the console finds other scopes.
    parameters.set("scope", firstScope);
    history.replaceState(null, "", `#/${page}?${parameters}`);
  }
  const scope = parameters.get("scope");
  if (scope !== app.view?.scope) {
    app.ofScope.abandon();
    app.ofScope = new Answers();
  }
  app.view?.answers.abandon();
  app.view = { address: location.href, page, parameters, scope, answers: new Answers() };
}

function loadView() {
  const { page, parameters, scope, answers } = app.view;
  const load = (kept, path, more) => kept.load(path, { scope, ...more }).then(paint);
  app.ofConsole.load("problems").then(paint);
  if (!session().scopes.includes(scope)) return;
  load(app.ofScope, "overview", { without_map: true, brief: true });
  if (page === "children") load(answers, "children", { ...filterOf(parameters), limit: PAGE_SIZE, ignore_case: true });
  else if (page === "jobs" || page === "timeline") load(answers, page);
  else load(app.ofScope, "activity");
  if (page === "child") load(answers, "child", { id: parameters.get("id") });
  if (page === "child" && session().has_store) load(answers, "stored", { id: parameters.get("id") });
}

// Returns the answer to the page's main question as `Answers.of` does. A child that does not exist has a page too.
function mainAnswer({ page, parameters, answers }) {
  const found = answers.of(page);
  const isAbsent = page === "child" && found.error?.status === 404;
  return isAbsent ? { ...found, error: null, answer: { id: parameters.get("id") ?? "", history: [], missing: [] } } : found;
}

// A part that the page can do without shows its error in its own place.
const answerOrError = ({ answer, error }) => (error ? { error: error.message } : answer);

// Returns what is wrong with the address, or null.
function addressError({ page, parameters, scope }, scopes) {
  const choice = (name) => [" ", el("a", { href: href(page, { ...Object.fromEntries(parameters), scope: name }) }, name)];
  const condition = parameters.get("condition");
  if (!scope) return ["Choose a scope:", scopes.map(choice)];
  if (!scopes.includes(scope)) return `This console does not show the scope ${scope}. It shows: ${scopes.join(", ") || "none"}.`;
  if (page !== "child" && !Object.hasOwn(TABS, page)) return `There is no page ${page}.`;
  return condition && !CONDITIONS.includes(condition) ? `There is no condition ${condition}.` : null;
}

function content(scopes) {
  const { page, parameters, answers } = app.view;
  const error = addressError(app.view, scopes);
  if (error) return el("section.attention", el("p", error));
  const { overview } = app;
  const { answer } = mainAnswer(app.view);
  const activity = answerOrError(app.ofScope.of("activity"));
  if (page === "children") return childrenPage(overview, filterOf(parameters), answer);
  if (page === "jobs") return jobsPage(answer, parameters);
  if (page === "timeline") return answer ? timelinePage(answer, overview?.missing ?? [], parameters) : loading();
  if (page === "child") return answer ? childPage(answer, overview, answerOrError(answers.of("stored")), activity?.busiest) : loading();
  return [attention(app.ofConsole.of("problems"), scopes), overview ? overviewPage(overview, activity) : loading()];
}

function paintHeader(granted) {
  const { page, scope } = app.view;
  const tab = ([name, title]) => el("a", { href: href(name), "aria-current": name === (page === "child" ? "children" : page) && "page" }, title);
  morphChildren(find("#tabs"), Object.entries(TABS).map(tab));
  const scopes = [...new Set([...(granted?.scopes ?? []), scope])].filter(Boolean);
  morphChildren(find("#scope"), scopes.map((name) => el("option", { value: name }, name)));
  if (find("#scope").value !== scope) find("#scope").value = scope;
  morphChildren(find("#rights"), granted ? [rights(granted)] : []);

  const count = granted ? problemCount(app.ofConsole.of("problems").answer) : 0;
  morphChildren(find("#problems"), count ? [el("a", { href: href("") }, plural(count, "problem", "problems"))] : []);
  document.title = `${count ? `(${count}) ` : ""}${scope ? `${visible(scope)} · ` : ""}haulout`;
}

function paintLoss() {
  const lost = loss(app.view.scope, app.ofConsole.of("scopes"), [app.ofScope.of("overview"), mainAnswer(app.view)]);
  const since = app.overview ? ` The last answer is from ${clock(app.overview.at)}.` : "";
  document.body.classList.toggle("is-lost", Boolean(lost));
  find("#lost").hidden = !lost;
  morphChildren(find("#lost"), lost ? [el("b", lost[0]), el("span", `: ${lost[1]}.${since}`)] : []);
  if (lost || app.overview) morphChildren(find("#link"), [el("span", lost ? "lost" : "live")]);
}

function paint() {
  const overview = app.ofScope.of("overview").answer;
  if (overview?.at !== app.overview?.at) [app.previous, app.overview] = [app.overview, overview];
  const granted = session();
  paintHeader(granted);
  paintLoss();
  morphWithFocus(find("main"), granted ? content(granted.scopes) : []);
  if (app.submitted === app.view.address && mainAnswer(app.view).answer) {
    app.submitted = null;
    find("main td a")?.focus();
  }
}

function pollIn(delay) {
  clearTimeout(app.timer);
  // A hidden page costs the cluster nothing.
  if (!document.hidden) app.timer = setTimeout(poll, delay);
}

async function poll() {
  pollIn(POLL_MS);
  // A request may have become slow.
  paint();
  await app.ofConsole.load("scopes");
  const { answer, error } = app.ofConsole.of("scopes");
  if (error?.needsToken && !app.tokenQuestions) askForReadingToken();
  if (answer && !error) {
    if (!app.view.scope) openView();
    loadView();
  }
  paint();
}

function followAddress() {
  closeQuestions();
  // The fragment never reaches a server or its logs. The token is removed from it, so that links can be shared.
  const [, token] = location.hash.match(/^#token=(.*)$/s) ?? [];
  if (token != null) {
    history.replaceState(null, "", "#/");
    askForReadingToken(token);
  }
  openView();
  const input = find("#search input");
  const text = app.view.parameters.get("text") ?? "";
  if (input.value.trim() !== text) input.value = text;
  if (document.activeElement?.matches("main :not(select)")) find("main").focus({ preventScroll: true });
  scrollTo(0, 0);
  if (location.href !== app.searched) {
    app.searched = null;
    return poll();
  }
  paint();
  pollIn(TYPING_MS);
}

// One search adds one entry to the browser's history, however many keys it takes.
function search() {
  const { page, parameters } = app.view;
  const kept = page === "children" ? Object.fromEntries(parameters) : {};
  const target = href("children", { ...kept, offset: 0, text: find("#search input").value.trim() });
  if (location.href === app.searched) location.replace(target);
  else location.assign(target);
  app.searched = location.href;
}

find("#search").oninput = search;
find("#search").onsubmit = (event) => {
  event.preventDefault();
  app.submitted = location.href;
  // The page may not have followed the last key yet.
  if (app.view.address === location.href) paint();
};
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
document.onvisibilitychange = () => document.hidden || poll();
window.onhashchange = followAddress;
document.documentElement.style.colorScheme = localStorage.theme ?? "";
followAddress();
