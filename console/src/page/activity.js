// The charts of the last hour, the busiest children, the largest inboxes, the loads and the totals of handlers.

const HANDLERS_MAX = 20;
const MINUTE_MS = 60_000;
const compact = (value) => value.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 });
const latency = (seconds) => (seconds < 1 ? `${compact(seconds * 1000)} ms` : `${compact(seconds)} s`);

// The charts of a young cluster cover less than an hour, so that they are not mostly empty.
const minutesShown = (minutes) => [5, 15, 30].find((it) => Date.parse(minutes.at(-1).at) - Date.parse(minutes[0].at) <= it * MINUTE_MS) ?? 60;

function chart(minutes, title, field, overall, format = compact) {
  const [end, peak] = [Date.parse(minutes.at(-1).at), Math.max(...minutes.map((it) => it[field] ?? 0))];
  const byAge = new Map(minutes.map((it) => [Math.round((end - Date.parse(it.at)) / MINUTE_MS), it]));
  const width = minutesShown(minutes);
  const bar = (_, at) => {
    const minute = byAge.get(width - at);
    const value = minute?.[field];
    const element = el("span", { title: value != null && `${clock(minute.at)}: ${format(value)}` });
    element.style.height = value == null ? "0" : `max(1px, ${Math.round((100 * value) / (peak || 1))}%)`;
    element.classList.toggle("zero", !value);
    return element;
  };
  return el(`div.chart.${field}`, el("div.title", title, el("b", overall == null ? "–" : format(overall))),
    el("div.bars", { "aria-hidden": true }, Array.from({ length: width + 1 }, bar)),
    el("small", peak ? `peak ${format(peak)}${format === compact ? "/min" : ""}` : "none"));
}

function charts(answer) {
  const minutes = answer?.activity?.minutes;
  if (!minutes?.length) return section("Last hour", el("p.soft", answer ? (answer.error ?? "No member reports its activity.") : "Loading…"));
  const sum = (of) => total(minutes.map(of));
  const counted = (title, field) => chart(minutes, title, field, sum((it) => it[field]));
  const calls = sum((it) => it.calls);
  const mean = chart(minutes, "Mean latency", "mean_latency_seconds", calls ? sum((it) => it.calls * it.mean_latency_seconds) / calls : null, latency);
  return section([`Last ${minutesShown(minutes)} minutes`, el("small", "All scopes of these members. A bar is a minute, and the last is partial.")],
    el("div.charts", counted("Calls", "calls"), counted("Errors", "errors"), mean, counted("Starts", "starts"), counted("Saves", "saves")),
    missing(answer.activity.missing));
}

function loads(answer) {
  const list = (title, children, heading, amount) => {
    const row = (it) => el("tr", el("td", childLink(it.id)), el("td", nodeLink(it.node)), el("td.tight", amount(it)));
    return children?.length > 0 && section(title, table(["Id", "Node", heading], children.map(row), "table.amounts"), missing(answer.busiest.missing));
  };
  const members = answer?.busiest?.members ?? [];
  const member = (it) => el("tr", el("td", nodeLink(it.node)), el("td.tight", compact(it.load)));
  return [
    list("Largest inboxes", answer?.busiest?.by_inbox, "Waiting", (it) => [number(it.inbox), el("span.soft", ` · ${span(it.inbox_wait_seconds)}`)]),
    list("Busiest children", answer?.busiest?.by_rate, "Requests/min", (it) => number(it.requests_per_minute)),
    members.length > 0 && section("Loads", table(["Node", "Load"], members.map(member), "table.amounts")),
    list("Heaviest children", answer?.busiest?.by_load, "Load", (it) => compact(it.load)),
  ];
}

// Those that fail most come first. The hung ones are among the problems.
function handlerTotals(answer) {
  const failures = (it) => it.errors + it.panics + it.aborts;
  const all = answer?.handlers?.handlers.toSorted((a, b) => failures(b) - failures(a) || b.calls - a.calls) ?? [];
  const failed = (it) => ["error", "panic", "abort"].filter((name) => it[`${name}s`]).map((name) => el("div", plural(it[`${name}s`], name, `${name}s`)));
  const error = (it) => it && el("div.soft", childLink(it.child), `: ${it.text} (${age(it.at)} ago)`);
  const row = (it) =>
    el("tr", el("td", el("b", it.request), ` of ${it.kind}`, error(it.last_error)), el("td.tight", compact(it.calls)), el("td.tight", failed(it)),
      el("td.tight", { title: `at most ${latency(it.max_seconds)}` }, it.mean_seconds == null ? "–" : latency(it.mean_seconds)));
  const more = all.length > HANDLERS_MAX && el("p.soft", `Use haulout handlers for all ${number(all.length)}.`);
  return all.length > 0 && section(["Handlers", el("small", "Since each member has started.")],
    table(["Request and last error", "Calls", "Failed", "Mean"], all.slice(0, HANDLERS_MAX).map(row), "table.amounts"), more, missing(answer.handlers.missing));
}
