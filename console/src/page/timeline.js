// The timeline: lanes that show when things have happened, and the events as sentences.

const LANES = {
  Crashes: ["member_crashed", "member_down", "store_failed", "store_recovered"],
  Deploys: ["member_joined", "member_left", "drained", "undrained"],
  Moves: ["moved", "taken_over"],
  Failures: ["failed", "declined", "ran_twice", "removed", "state_lost"],
  Commands: ["start_requested", "terminated", "updated", "restart_requested", "applied", "suspended", "resumed", "move_requested"],
};
const MARKS = {
  member_crashed: "failing", member_down: "failing", store_failed: "failing", failed: "failing", declined: "unplaced", ran_twice: "doubled",
  moved: "moving", taken_over: "moving", member_joined: "running", store_recovered: "running", undrained: "running", started: "running",
  state_lost: "failing", removed: "unplaced", drained: "waiting", member_left: "stopping", stopped: "stopping",
};

const lastOf = (entry) => Date.parse(entry.last_at ?? entry.at);
const byLastEvent = (entries) => entries.toSorted((a, b) => lastOf(a) - lastOf(b));
const mark = (entry, attributes = {}) => el(`span.cell.${MARKS[entry.event] ?? "starting"}`, attributes);

// Lists events, the latest first. A series has the time of its last event. `names` says whether each names its child.
function events(entries, names) {
  const item = (entry) => {
    const isOfMember = !entry.child && (entry.event.startsWith("member_") || entry.event.endsWith("drained"));
    const isMove = LANES.Moves.includes(entry.event);
    const text = isMove ? entry.text.replace("moved here", "moved") : entry.text;
    const seconds = (lastOf(entry) - Date.parse(entry.at)) / 1000;
    const extent = [entry.child && entry.count > 1 && `${number(entry.count)} times`, seconds >= 1 && `over ${span(seconds)}`].filter(Boolean);
    const repeats = extent.length > 0 && el("span", { title: `since ${clock(entry.at)}` }, ` (${extent.join(" ")})`);
    const relation = isMove ? "now on" : LANES.Commands.includes(entry.event) ? "through" : "on";
    const where = !isOfMember && entry.node && el("span.soft", ` · ${relation} ${entry.node}`);
    const sentence = el("span", names && entry.child && [childLink(entry.child), " "], isOfMember ? el("b", text) : text, repeats, where);
    const last = entry.last_at ?? entry.at;
    return el("li", el("time", { datetime: last, title: last }, clock(last)), mark(entry), sentence);
  };
  return entries.length ? el("ul.events", byLastEvent(entries).reverse().map(item)) : el("p.soft", "Nothing has been recorded.");
}

// Folds what would crowd a short list: the same failure of one child on one node, and the children that one node has lost within
// seconds. The result is sorted by the last event of each entry.
function digest(entries) {
  const latest = new Map();
  const shown = [];
  for (const entry of entries) {
    // The moves after a planned change of the members have another cause.
    if (LANES.Deploys.includes(entry.event)) latest.forEach((open, key) => open.event === "moved" && latest.delete(key));
    const isMove = LANES.Moves.includes(entry.event);
    const key = JSON.stringify(isMove ? [entry.event, entry.member] : [entry.event, entry.child, entry.node, entry.text]);
    const same = (isMove || (entry.event === "failed" && entry.child)) && latest.get(key);
    if (!same || (isMove && Date.parse(entry.at) - lastOf(same) > 10_000)) {
      latest.set(key, { ...entry });
      shown.push(latest.get(key));
      continue;
    }
    same.count += entry.count;
    same.last_at = new Date(Math.max(lastOf(same), lastOf(entry))).toISOString();
    if (isMove && (!same.child || same.child !== entry.child)) {
      const verb = entry.event === "moved" ? "moved" : "were taken over";
      Object.assign(same, { child: null, node: null, text: `${number(same.count)} children ${verb} from ${entry.member ?? "other nodes"}` });
    }
  }
  return byLastEvent(shown);
}

function lanes(timeline, until) {
  const [from, to] = [Math.min(Date.parse(timeline[0]?.at ?? until), Date.parse(until) - 10_000), Date.parse(until)];
  const place = (entry) => {
    const element = mark(entry, { title: `${clock(entry.at)} ${entry.child ?? ""} ${entry.text}` });
    element.style.left = `${Math.min(100, (100 * (Date.parse(entry.at) - from)) / (to - from)).toFixed(1)}%`;
    return element;
  };
  const lane = ([name, shown]) => [
    el("a", { href: href("timeline", { lane: name }) }, name),
    el("div.lane", { "aria-hidden": true }, timeline.filter((entry) => shown.includes(entry.event)).map(place)),
  ];
  const axis = el("div.axis.soft", [0, 2].map((part) => el("span", clock(from + ((to - from) * part) / 4))), el("span", "now"));
  return el("div.lanes", Object.entries(LANES).map(lane), el("span"), axis);
}

const missing = (names) => names.length > 0 && el("p.soft", `This lacks the records of ${names.join(", ")}: too old, or not answering.`);

function timelinePage({ timeline }, names, parameters) {
  const lane = Object.hasOwn(LANES, parameters.get("lane")) && parameters.get("lane");
  const shown = timeline.filter((entry) => !lane || LANES[lane].includes(entry.event));
  const footer = el("p.soft", lane ? el("a", { href: href("timeline") }, "Show all events") : "Of each type of event, such as a start or a crash, these are the last 300.");
  return [section("Timeline", lanes(timeline, now())), section(lane || "All events", events(shown, true), footer, missing(names))];
}
