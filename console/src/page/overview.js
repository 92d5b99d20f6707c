// The overview: what needs attention, the numbers of children, and the map.

// With more members, their cards are small.
const ROOMY_MAX = 16;

function attention({ problems, members, children }) {
  if (!problems.length) {
    const size = `${plural(total(children), "child", "children")} on ${plural(members.length, "member", "members")}`;
    return el("section.calm", el("p", el("b", "Nothing needs attention. "), el("span.soft", `${size}.`)));
  }
  const item = ({ text, child }) => el("li", child ? [childLink(child), text.slice(child.length)] : text);
  return el("section.attention", el("h2", "Needs attention"), el("ul", problems.map(item)));
}

function counts({ children }) {
  const tile = (condition) =>
    el(children[condition] ? "a" : "a.none", { href: href("children", { condition }) }, el("b", number(children[condition])), badge(condition));
  return el("div.counts", ["running", ...CONDITIONS.slice(0, -1)].map(tile));
}

// Returns a cell for each child of a node, or for each `unit` of them. One child in trouble is enough for a cell of its own.
function cells(node, children, listed, unit) {
  if (listed) {
    const sorted = (listed.get(node) ?? []).sort((a, b) => CONDITIONS.indexOf(a[1]) - CONDITIONS.indexOf(b[1]));
    const cell = ([id, condition]) =>
      el(`a.cell.${condition}`, { href: href("child", { id }), title: `${id}: ${condition}`, tabindex: -1, "data-child": id });
    return el("div.cells", { "aria-hidden": true }, sorted.map(cell));
  }
  const cell = (condition) =>
    el(`a.cell.${condition}`, { href: href("children", { node, condition }), title: `${number(children[condition])} ${condition}`, tabindex: -1 });
  const ofCondition = (condition) => Array.from({ length: Math.ceil(children[condition] / unit) }, () => cell(condition));
  return el("div.cells", { "aria-hidden": true }, CONDITIONS.map(ofCondition));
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

const trouble = (children) => CONDITIONS.slice(0, 5).filter((it) => children[it]).map((it) => `${number(children[it])} ${it}`).join(", ");

function map({ members, children, map }) {
  const isDense = members.length > ROOMY_MAX;
  const onMembers = (condition) => members.reduce((sum, member) => sum + member.children[condition], 0);
  const nowhere = Object.fromEntries(CONDITIONS.map((it) => [it, Math.max(0, children[it] - onMembers(it))]));
  const most = Math.max(1, total(nowhere), ...members.map((member) => total(member.children)));
  const unit = Math.ceil(most / (isDense ? 10 : 150));
  const listed = map && new Map();
  for (const child of map ?? []) {
    for (const node of child[1] === "doubled" ? [child[2], child[3]] : [child[2]]) listed.set(node, [...(listed.get(node) ?? []), child]);
  }
  const card = (member) =>
    el(
      member.state === "not answering" ? "div.node.silent" : "div.node",
      { "data-node": member.name, title: isDense && `${member.name} · ${memberFacts(member)}`, role: "group", "aria-label": `${member.name}: ${trouble(member.children) || "well"}` },
      el("div.title", nodeLink(member.name), el("span", number(total(member.children)))),
      member.state !== "up" && el("div.state", member.state),
      !isDense && el("div.soft", memberFacts(member)),
      cells(member.name, member.children, listed, unit),
    );
  const rest =
    total(nowhere) > 0 &&
    el("div.node.nowhere", el("div.title", el("b", "On no node"), el("span", number(total(nowhere)))), !isDense && el("div.soft", trouble(nowhere)), cells(null, nowhere, listed, unit));
  const isWell = (member) => member.state === "up" && !trouble(member.children);
  const ordered = isDense ? members.toSorted((a, b) => isWell(a) - isWell(b)) : members;
  const style = isDense ? ".dense" : listed && most <= 40 ? ".few" : "";
  const scale = listed || unit === 1 ? "Each mark is one child." : `Each mark is up to ${number(unit)} children.`;
  return section("Members and their children", el(`div.map${style}`, rest, ordered.map(card)), el("p.soft", scale, isDense && " Members that need a look come first."));
}

function overviewPage(overview) {
  const latest = digest(overview.timeline.filter((entry) => !ROUTINE.includes(entry.event))).slice(-10);
  const recent = section("Latest events", events(latest, true), el("p", el("a", { href: href("timeline") }, "The whole timeline")));
  return [attention(overview), counts(overview), el("div.split", map(overview), recent)];
}
