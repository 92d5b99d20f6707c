// The search for children, the page of a member, and the page of one child.

function changeButton(label, action, target, question) {
  const onclick = async () => {
    try {
      if (await ask(await question(), label)) await request("change", {}, { scope: app.scope, action, target });
    } catch (error) {
      await ask(error.message, "Close", { cancel: false });
    }
    refresh();
  };
  return app.mayChange && el(action === "terminate" ? "button.danger" : "button", { onclick }, label);
}

function memberPanel(member) {
  const plan = async () => {
    const { moving, stuck } = await request("plan", { node: member.name });
    const staying = stuck ? `, and ${number(stuck)} can't and will keep running there` : "";
    return `Drain ${member.name} in all its scopes? In this one, ${plural(moving, "child", "children")} will move${staying}.`;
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
      ["Store", member.store],
    ])),
  ];
}

function childrenPage(overview, parameters, found) {
  const filter = Object.fromEntries(["text", "node", "condition"].map((name) => [name, parameters.get(name)]));
  const member = overview.members.find((it) => it.name === filter.node);
  const choice = (condition) =>
    el("a", { href: href("children", { ...filter, condition }), "aria-current": condition === filter.condition && "true" }, condition ?? "all");
  const row = (child) =>
    el("tr", el("td", childLink(child.id)), el("td", child.kind), el("td.tight", badge(child.condition)), el("td", nodeLink(child.node)),
      el("td.tight", age(child.since)), el("td.tight", number(child.restarts)), el("td.soft", child.node ? child.last_error : child.state));
  const left = found.matched - found.children.length;
  const what = [filter.text && `with “${filter.text}” in the id`, filter.node && `on ${filter.node}`].filter(Boolean).join(" ");
  return [
    member ? memberPanel(member) : [],
    el("nav.row", { "aria-label": "Condition" }, [null, ...CONDITIONS].map(choice)),
    section(
      `${plural(found.matched, "child", "children")} ${what}`,
      found.matched > 0 && table(["Id", "Kind", "Condition", "Node", "For", "Restarts", "Last error"], found.children.map(row)),
      left > 0 && el("p.soft", `${number(left)} more are not shown. Narrow the search, or use haulout children.`),
      filter.text && !found.matched && el("p", "If it has ended, the history may know it: ", childLink(filter.text)),
    ),
  ];
}

function argumentsOf({ arguments: value, arguments_error: error, spec }) {
  if (error) return el("p.soft", `${plural(spec.argument_bytes, "byte", "bytes")}: ${error}`);
  return el("pre", JSON.stringify(value, null, 2).split("\n").map((line) => [line, document.createTextNode("\n")]));
}

function childPage({ id, explanation, spec, history, inbox, saved_bytes, missing: names, ...rest }) {
  const child = explanation?.child;
  const buttons = spec && [
    changeButton("Restart", "restart", id, () => `Restart ${id}?`),
    changeButton("Terminate", "terminate", id, () => `Terminate ${id}? It will not run again until somebody starts it.`),
  ];
  const summary = explanation?.summary ?? "it does not exist any more, or is an idle actor or on-demand child";
  const since = explanation?.since && el("span.soft", ` Since ${clock(explanation.since)}, ${age(explanation.since)} ago.`);
  const isWell = !child || ["running", "moving", "starting", "stopping"].includes(child.condition);
  const candidate = ({ node, verdict, text }, at) => el(verdict === "owner" ? "tr.owner" : "tr", el("td.tight", at + 1), el("td", nodeLink(node)), el("td", text));
  const details = facts([
    ["Kind", child?.kind],
    ["Node", nodeLink(child?.node)],
    ["Restarts there", child?.node && number(child.restarts)],
    ["Last error", child?.last_error],
    ["Epoch", child?.node && child.epoch],
    ["Inbox", inbox == null ? null : plural(inbox, "request", "requests")],
    ["Saved state", saved_bytes == null ? null : saved_bytes ? plural(saved_bytes, "byte", "bytes") : "none"],
    ["Policy", spec && `${spec.restart}, shutdown ${spec.shutdown}`],
    ["Options", spec?.options.join(", ")],
  ]);
  const left = [
    details.childNodes.length > 0 && section("Details", details),
    spec && section("Arguments", argumentsOf({ ...rest, spec })),
    spec && section("Candidates, in order", table(["", "Member", "Verdict"], explanation?.candidates.map(candidate) ?? [])),
  ];
  return [
    el("div.row", el("h1", id), child && badge(child.condition), el("span.row.end", buttons)),
    el(isWell ? "section.calm" : "section.attention", el("p", { id: "summary" }, `${summary[0].toUpperCase()}${summary.slice(1)}.`, since)),
    el("div.split.even", el("div.stack", left), section("What has happened", events(history, false), missing(names))),
  ];
}
