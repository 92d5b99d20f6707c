// The list of children, and the page of a member.

const PAGE_SIZE = 100;
const COLUMNS = { id: "Id", kind: "Kind", condition: "Condition", node: "Node", since: "For", restarts: "Restarts" };

function changeButton(label, action, target, question, more = {}) {
  const onclick = async () => {
    try {
      if (await ask(await question(), label)) await request("change", {}, { scope: app.scope, action, target, ...more });
    } catch (error) {
      await ask(error.message, "Close", { cancel: false });
    }
    refresh();
  };
  return app.mayChange && el(action === "terminate" ? "button.danger" : "button", { onclick }, label);
}

function memberPanel(member) {
  const plan = async () => {
    const { moving, stuck, idle } = await request("plan", { node: member.name });
    const staying = stuck ? `, and ${number(stuck)} can't and will keep running there` : "";
    const dormant = idle ? ` ${plural(idle, "idle actor", "idle actors")} will become dormant.` : "";
    return `Drain ${member.name} in all its scopes? In this one, ${plural(moving, "child", "children")} will move${staying}.${dormant}`;
  };
  const button =
    member.state === "drained"
      ? changeButton("Undrain", "undrain", member.name, () => `Let ${member.name} take its share of the children again?`)
      : changeButton("Drain", "drain", member.name, plan);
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

function filterOf(parameters) {
  const { text, kind, node, condition, order, reverse, offset } = Object.fromEntries(parameters);
  return {
    text, kind, node,
    condition: CONDITIONS.includes(condition) && condition,
    order: Object.hasOwn(COLUMNS, order) ? order : "condition",
    reverse: reverse === "true",
    offset: Math.max(0, offset | 0),
  };
}

function filters({ kinds = [], members }, filter) {
  const select = (name, values) => {
    const onchange = (event) => location.assign(href("children", { ...filter, offset: 0, [name]: event.target.value }));
    const options = [...new Set([...values, filter[name]])].filter(Boolean).map((value) => el("option", { value, selected: value === filter[name] }, value));
    return el("select", { "aria-label": COLUMNS[name], onchange }, el("option", { value: "" }, `Any ${name}`), options);
  };
  const allKinds = [...kinds.map((it) => it.kind), ...members.flatMap((it) => it.kinds)].sort();
  return el("div.row", select("kind", allKinds), select("node", members.map((it) => it.name)), select("condition", CONDITIONS));
}

function pager(filter, { matched, children }) {
  const link = (title, offset) => el("a", { href: href("children", { ...filter, offset: Math.max(0, offset) }) }, title);
  const end = filter.offset + children.length;
  return children.length < matched && el("div.row.end",
    filter.offset > 0 && link("Previous", Math.min(filter.offset, matched) - PAGE_SIZE),
    children.length > 0 && el("span.soft", `${number(filter.offset + 1)}–${number(end)} of ${number(matched)}`),
    end < matched && link("Next", end));
}

function childRow({ id, kind, condition, node, since, restarts, failures, reason, last_error }) {
  const retry = failures?.next_retry && ` · next retry ${moment(failures.next_retry)}`;
  return el("tr", el("td", childLink(id)), el("td", kind), el("td.tight", badge(condition)), el("td", nodeLink(node)),
    el("td.tight", age(failures?.first ?? since)), el("td.tight.restarts", restarts > 0 && number(restarts)), el("td.soft", reason ?? last_error, retry));
}

function childrenPage(overview, filter, found) {
  const member = overview.members.find((it) => it.name === filter.node);
  const heading = ([order, title]) => {
    const isChosen = order === filter.order;
    const target = href("children", { ...filter, order, offset: 0, reverse: isChosen && !filter.reverse });
    return el("a", { href: target, "aria-current": isChosen && "true" }, title, isChosen && (filter.reverse ? " ↑" : " ↓"));
  };
  const what = [filter.text && `with “${filter.text}” in the id`, filter.node && `on ${filter.node}`].filter(Boolean).join(" ");
  return [
    el("div.row", filters(overview, filter), pager(filter, found)),
    member ? memberPanel(member) : [],
    section(
      `${plural(found.matched, "child", "children")} ${what}`,
      found.matched > 0 && table([...Object.entries(COLUMNS).map(heading), "Reason or last error"], found.children.map(childRow), "table.children"),
      filter.text && !found.matched && el("p", "If it has ended or is idle, try its page: ", childLink(filter.text)),
    ),
    el("div.row", pager(filter, found)),
  ];
}
