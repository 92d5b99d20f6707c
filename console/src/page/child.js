// The page of one child.

function argumentsOf({ arguments: value, arguments_text: text, arguments_error: error, spec }) {
  if (error && spec.argument_bytes === 0) return el("p.soft", "None.");
  if (error) return el("p.soft", `${plural(spec.argument_bytes, "byte", "bytes")}: ${error}`);
  return code(text ?? JSON.stringify(value, null, 2));
}

function savedState(state) {
  if (!state) return el("p.soft", "None.");
  const value = state.text ? code(state.text) : el("p.soft", `${plural(state.bytes, "byte", "bytes")}, too large or not JSON. Use haulout state get --raw.`);
  return [state.version > 0 && el("p.soft", `Version ${state.version}`), value];
}

// Messages from outside have no id until a node has moved them, so they are only counted.
function outsideMessages({ of_child, of_scope, since }) {
  const waiting = `At least ${plural(of_scope, "message from outside waits", "messages from outside wait")} in this scope for a node that has opted in`;
  return el("p", `${waiting}, since ${moment(since)}. Of those, ${plural(of_child, "is", "are")} for this child.`);
}

function pendingMessages({ first, more, outside }) {
  const item = (it) =>
    el("li", facts([
      ["Request", [el("b", it.request), " ", it.text ?? "(not JSON)"]],
      ["Alarm", it.alarm],
      ["Due", [moment(it.due), it.is_overdue && el("b", " (overdue)")]],
      ["Attempts", it.attempts || null],
      ["Last error", it.last_error],
      ["Next retry", moment(it.retry_at)],
      ["Id", it.id],
    ]));
  const rest = more && el("p.soft", `These are the first ${first.length}. Use haulout messages list --child for all.`);
  if (!first.length && !outside) return el("p.soft", "None.");
  return [first.length > 0 && el("ul.messages", { tabindex: 0 }, first.map(item)), rest, outside && outsideMessages(outside)];
}

function actorTables(tables) {
  const row = (it) => el("tr", el("td.tight", it.key), el("td", it.text));
  const one = ({ name, first, more }) =>
    [el("p", el("b", name)), table(["Key", "Value"], first.map(row)), more && el("p.soft", `These are the first ${first.length}. Use haulout rows for all.`)];
  return tables.map(one);
}

function storedPart(title, stored, field, show) {
  const error = stored?.error ?? stored?.[field]?.error;
  return session().has_store && section(title, !stored || error ? el("p.soft", error ? `Not available: ${error}` : "Loading…") : show(stored[field]));
}

// Failures and restarts are counted over different periods, so only one of the two is shown.
function failureFacts({ failures, node, restarts }) {
  if (!failures) return [["Restarts on this node", node && number(restarts)]];
  const { count, first, last, next_retry } = failures;
  return [["Failures in a row", number(count)], ["First failure", moment(first)], ["Last failure", moment(last)], ["Next retry", moment(next_retry)]];
}

function handlerFacts({ handlers = [], handler_error: error }) {
  const running = ({ request, attempt, age_seconds, calling, is_hung }) =>
    [is_hung ? "Hangs in" : "Handling", [el("b", request), attempt != null && ` (a message, attempt ${attempt})`, ` for ${span(age_seconds)}`, calling && [", calling ", childLink(calling)]]];
  return [...handlers.map(running), ["Last handler error", error && [error.text, el("span.soft", ` (in ${error.request}, ${moment(error.at)})`)]]];
}

function taskTable(tasks = []) {
  const row = (task) =>
    el("tr", el("td", el("b", task.name), " ", el("span.soft", task.type)), el("td", task.state), el("td", number(task.attempt)),
      el("td", span(task.age_seconds)), el("td", task.wait_text, task.until && el("span.soft", ` until ${moment(task.until)}`)), el("td", task.error));
  return tasks.length > 0 && section("Tasks", table(["Task", "State", "Attempt", "Age", "Waits for", "Last error"], tasks.map(row)));
}

function whenTerminated({ kind, options }) {
  if (options.includes("on demand")) return "It starts again with its next call, message, alarm or task.";
  if (kind.startsWith("haulout:row:")) return "The next listing starts it again if its row is still there.";
  return "It will not run again until somebody starts it.";
}

function childButtons({ id, explanation, spec, periodic }, members = []) {
  const button = (label, action, verb, effect = "") =>
    changeButton(label, { action, target: id }, (place) => `${verb} ${idText(id)} ${place}? ${effect}`.trim());
  if (!spec) {
    const kinds = [`haulout:singleton:${id}`, `haulout:lister:${id}`];
    const isDeclared = periodic || members.some((member) => member.kinds.some((kind) => kinds.includes(kind)));
    return isDeclared && !explanation && button("Start again", "restart", "Start");
  }
  const isSuspended = explanation?.child.condition === "suspended";
  const canSuspend = spec.restart !== "temporary" && !spec.options.includes("on demand");
  return [
    periodic && !isSuspended && runButton(id),
    isSuspended ? button("Resume", "resume", "Resume") : button("Restart", "restart", "Restart"),
    canSuspend && !isSuspended && button("Suspend", "suspend", "Suspend", "It will not run until somebody resumes it."),
    explanation?.preference?.by != null && button("Move back", "move_back", "Move back", "It will run where placement puts it."),
    button("Terminate", "terminate", "Terminate", whenTerminated(spec)),
  ];
}

function childPage(description, overview, stored, busiest) {
  const { id, explanation, spec, history, inbox, saved_bytes, saved_version, load_error, messages_pending, missing: names, ...rest } = description;
  const child = explanation?.child;
  const isSuspended = child?.condition === "suspended";
  const canMove = spec?.restart !== "temporary";
  const preference = explanation?.preference;
  const summary = explanation?.summary ?? (load_error ? "it is not running, and can't load its saved state" : "it does not exist, or is an idle actor or on-demand child");
  const since = explanation?.since && el("span.soft", ` Since ${moment(explanation.since)}.`);
  const hangs = rest.handlers?.some((it) => it.is_hung);
  const isWell = !hangs && !rest.periodic?.is_failing && !rest.periodic?.owed_count && !rest.tasks?.some((it) => it.error) && !load_error && (!child || ["running", "dormant", "suspended", "moving", "starting", "stopping"].includes(child.condition));
  const moveButton = (node, verdict) =>
    canMove && ["eligible", "group_share_taken"].includes(verdict) &&
    changeButton("Move here", { action: "move", target: id, to: node }, (place) => `Move ${idText(id)} ${place} to ${node}?`);
  const hasLoads = busiest?.members?.length > 0;
  const loadOf = (entry) => entry && compact(entry.load);
  const loadCell = (node) => hasLoads && el("td.tight", loadOf(busiest.members.find((it) => it.node === node)));
  const headings = ["", "Member", "Verdict", ...(hasLoads ? ["Load"] : []), ""];
  const candidate = ({ node, verdict, text }, at) =>
    el(verdict === "owner" ? "tr.owner" : "tr", el("td.tight", at + 1), el("td", nodeLink(node)), el("td", text), loadCell(node), el("td.tight", moveButton(node, verdict)));
  const details = facts([
    ["Kind", child?.kind],
    ["Node", nodeLink(child?.node)],
    ["Moved", preference && `to the place of ${preference.node ?? preference.place}, by ${preference.by ?? "the balancer"}`],
    ["Load", loadOf(busiest?.by_load?.find((it) => it.id === id))],
    ...failureFacts(child ?? {}),
    ["Last error", child?.last_error],
    ...handlerFacts(rest),
    ...tickFacts(rest.periodic, isSuspended),
    ["Epoch", child?.node && child.epoch],
    ["Inbox", inbox == null ? null : plural(inbox, "request", "requests")],
    ["Saved state", saved_bytes == null ? null : saved_bytes ? plural(saved_bytes, "byte", "bytes") : "none"],
    ["State version", saved_version || null],
    ["Load error", load_error],
    ["Messages", messages_pending ? `${number(messages_pending)}${messages_pending >= 1000 ? " or more" : ""} pending` : null],
    ["Policy", spec && `${spec.restart}, shutdown ${spec.shutdown}`],
    ["Options", spec?.options.join(", ")],
  ]);
  const left = [
    details.childNodes.length > 0 && section("Details", details),
    spec && section("Arguments", argumentsOf({ ...rest, spec })),
    storedPart("Saved state", stored, "state", savedState),
    stored?.tables && stored.tables.length !== 0 && storedPart("Tables", stored, "tables", actorTables),
    spec && section("Candidates, in order", table(headings, explanation?.candidates.map(candidate) ?? [])),
  ];
  const right = [taskTable(rest.tasks), storedPart("Pending messages", stored, "messages", pendingMessages), section("What has happened", events(history, false), missing(names))];
  return [
    el("div.row", el("h1", idText(id)), child && badge(child.condition), el("span.soft", `in ${app.view.scope}`),
      el("span.row.end", childButtons(description, overview?.members))),
    el(isWell ? "section.calm" : "section.attention", el("p", { id: "summary" }, `${summary[0].toUpperCase()}${summary.slice(1)}.`, since)),
    owedTable(id, rest.periodic, Boolean(spec) && !isSuspended),
    manualRunTable(id, rest.periodic),
    attemptTable(id, rest.periodic),
    el("div.split.even", el("div.stack", left), el("div.stack", right)),
  ];
}
