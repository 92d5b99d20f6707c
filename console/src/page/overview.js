// The overview: the members, the children by kind, and the latest events.

// With more members, their cards are small.
const ROOMY_MAX = 16;
const KINDS_MAX = 12;

// Links to the children of each condition that occurs, trouble first.
function counts(children, filter = {}) {
  const link = (condition) =>
    el("a.badge", { href: href("children", { ...filter, condition }) }, el(`span.cell.${condition}`), `${number(children[condition])} ${condition}`);
  return el("div.counts", CONDITIONS.filter((it) => children[it]).map(link));
}

function requestRate(member) {
  const before = app.previous?.members.find((it) => it.instance === member.instance);
  const seconds = member.uptime_seconds - before?.uptime_seconds;
  const isKnown = member.requests_taken != null && before?.requests_taken != null && seconds > 0;
  return isKnown ? `${number(Math.round((member.requests_taken - before.requests_taken) / seconds))} req/s` : null;
}

function memberFacts(member) {
  const uptime = member.too_old ? "too old to answer" : member.uptime_seconds != null && `up ${span(member.uptime_seconds)}`;
  return [member.version, uptime, requestRate(member)].filter(Boolean).join(" · ");
}

const troubled = (children) => total(CONDITIONS.slice(0, 4).map((it) => children[it]));

function memberCards({ members, children, lost_members = [] }) {
  const isDense = members.length > ROOMY_MAX;
  const card = (member) =>
    el(member.state === "not answering" ? "div.node.silent" : "div.node", { "data-node": member.name, title: isDense && `${member.name} · ${memberFacts(member)}` },
      el("div.title", nodeLink(member.name), member.state !== "up" && el("span.state", member.state)),
      !isDense && el("div.soft", memberFacts(member)), counts(member.children, { node: member.name }));
  const lost = ({ name, state, since, version, addr }) =>
    el("div.node.silent.lost", { "data-node": name }, el("div.title", el("b", name), el("span.state", state)),
      el("div.soft", [version, addr].filter(Boolean).join(" · ")), el("div.soft", moment(since)));
  const isWell = (member) => member.state === "up" && !troubled(member.children);
  const ordered = isDense ? members.toSorted((a, b) => isWell(a) - isWell(b)) : members;
  const size = `${plural(total(children), "child", "children")} on ${plural(members.length, "member", "members")}`;
  return section(["Members", el("small", size)], el(isDense ? "div.map.dense" : "div.map", lost_members.map(lost), ordered.map(card)));
}

function kindCounts({ kinds = [], children }) {
  const sorted = kinds.toSorted((a, b) => troubled(b.children) - troubled(a.children) || total(b.children) - total(a.children));
  const row = ({ kind, children }) =>
    el("tr", el("td", el("a", { href: href("children", { kind }) }, kind ?? "All kinds")), el("td", counts(children, { kind })), el("td.tight", number(total(children))));
  const rows = [...sorted.slice(0, KINDS_MAX).map(row), kinds.length !== 1 && row({ children })];
  const more = kinds.length > KINDS_MAX && el("p.soft", `The list of children has ${plural(kinds.length - KINDS_MAX, "more kind", "more kinds")}.`);
  return section("Children by kind", table(["Kind", "Condition", "Total"], rows, "table.amounts"), more);
}

function overviewPage(overview, activity) {
  const latest = digest(overview.timeline).slice(-8);
  const recent = section("Latest events", events(latest, true), el("p", el("a", { href: href("timeline") }, "The whole timeline")));
  const left = el("div.stack", memberCards(overview), el("div.pair", loads(activity)), handlerTotals(activity), kindCounts(overview));
  return [charts(activity), el("div.split", left, recent)];
}
