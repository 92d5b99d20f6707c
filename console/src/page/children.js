// The list of children, and the page of a member.

const PAGE_SIZE = 100;
const COLUMNS = { id: "Id", kind: "Kind", condition: "Condition", node: "Node", since: "For", restarts: "Restarts" };

function memberPanel(member) {
  const { scope } = app.view;
  const plan = async (place) => {
    const { moving, stuck, idle } = await request("plan", { scope, node: member.name });
    const staying = stuck ? `, and ${number(stuck)} can't and will keep running there` : "";
    const dormant = idle ? ` ${plural(idle, "idle actor", "idle actors")} will become dormant.` : "";
    return `Drain ${member.name} in all its scopes? ${plural(moving, "child", "children")} ${place} will move${staying}.${dormant}`;
  };
  const button =
    member.state === "drained"
      ? changeButton("Undrain", { action: "undrain", target: member.name }, () => `Let ${member.name} take children again in all its scopes?`)
      : changeButton("Drain", { action: "drain", target: member.name }, plan);
  return [
    el("div.row", el("h1", member.name), el("span.soft", [member.state, memberFacts(member)].filter(Boolean).join(" · ")), el("span.end", button)),
    el("section", facts([
      ["Address", member.addr],
      ["Kinds", member.kinds.join(", ")],
      ["Labels", Object.entries(member.labels).map((label) => label.join("=")).join(", ")],
      ["Weight", number(member.weight)],
      ["haulout", member.haulout],
      ["Keys", member.keys?.join(", ")],
      ["Store", member.store],
    ])),
  ];
}

const offsetOf = (parameters) => Math.max(0, parameters.get("offset") | 0);

function filterOf(parameters) {
  const { text, kind, node, condition, order, reverse } = Object.fromEntries(parameters);
  return {
    text, kind, node,
    condition: CONDITIONS.includes(condition) && condition,
    order: Object.hasOwn(COLUMNS, order) ? order : "condition",
    reverse: reverse === "true",
    offset: offsetOf(parameters),
  };
}

function filters({ kinds = [], members = [] }, filter) {
  const select = (name, values) => {
    const onchange = (event) => location.assign(href("children", { ...filter, offset: 0, [name]: event.target.value }));
    const options = [...new Set([...values, filter[name]])].filter(Boolean).map((value) => el("option", { value, selected: value === filter[name] }, value));
    return el("select", { "aria-label": COLUMNS[name], onchange }, el("option", { value: "" }, `Any ${name}`), options);
  };
  const allKinds = [...kinds.map((it) => it.kind), ...members.flatMap((it) => it.kinds)].sort();
  return el("div.row", select("kind", allKinds), select("node", members.map((it) => it.name)), select("condition", CONDITIONS));
}

function pager(page, filter, shown, matched) {
  const link = (title, offset) => el("a", { href: href(page, { ...filter, offset: Math.max(0, offset) }) }, title);
  const end = filter.offset + shown;
  return shown < matched && el("div.row.end",
    filter.offset > 0 && link("Previous", Math.min(filter.offset, matched) - PAGE_SIZE),
    shown > 0 && el("span.soft", `${number(filter.offset + 1)}–${number(end)} of ${number(matched)}`),
    end < matched && link("Next", end));
}

function childRow({ id, kind, condition, node, since, restarts, failures, reason, last_error }) {
  const retry = failures?.next_retry && ` · next retry ${moment(failures.next_retry)}`;
  return el("tr", el("td", childLink(id)), el("td", kind), el("td.tight", badge(condition)), el("td", nodeLink(node)),
    el("td.tight", age(failures?.first ?? since)), el("td.tight.restarts", restarts > 0 && number(restarts)), el("td.soft", reason ?? last_error, retry));
}

function childrenPage(overview, filter, found) {
  if (!found) return [el("div.row", filters(overview ?? {}, filter)), loading()];
  const pages = () => pager("children", filter, found.children.length, found.matched);
  const member = overview?.members.find((it) => it.name === filter.node);
  const heading = ([order, title]) => {
    const isChosen = order === filter.order;
    const target = href("children", { ...filter, order, offset: 0, reverse: isChosen && !filter.reverse });
    return el("a", { href: target, "aria-current": isChosen && "true" }, title, isChosen && (filter.reverse ? " ↑" : " ↓"));
  };
  const what = [filter.text && `with “${filter.text}” in the id`, filter.node && `on ${filter.node}`].filter(Boolean).join(" ");
  return [
    el("div.row", filters(overview ?? {}, filter), pages()),
    member ? memberPanel(member) : [],
    section(
      el("span", `${plural(found.matched, "child", "children")} `, el("span.exact", what)),
      found.matched > 0 && table([...Object.entries(COLUMNS).map(heading), "Reason or last error"], found.children.map(childRow), "table.children"),
      filter.text && !found.matched && el("p", "If it has ended or is idle, try its page: ", childLink(filter.text)),
    ),
    el("div.row", pages()),
  ];
}
