// The list of periodic jobs, and the parts of a job's own page.

const outcomeText = (outcome) => outcome.replace("_", " ");
const hasEnded = (attempt) => attempt.outcome !== "running";

function lastResult(job) {
  if (!job) return "unknown";
  const last = job.attempts.findLast(hasEnded);
  if (!last) return job.is_failing ? "failed" : job.finished_tick ? `succeeded ${age(job.finished_tick)} ago` : "none";
  const end = new Date(Date.parse(last.started) + 1000 * last.duration_seconds).toISOString();
  return `${outcomeText(last.outcome)} ${age(end)} ago`;
}

function nextTick({ is_suspended, periodic }) {
  if (is_suspended) return "suspended";
  if (!periodic) return "unknown";
  const isManual = periodic.attempts.some((attempt) => attempt.is_manual && !hasEnded(attempt));
  return [moment(periodic.next_tick) ?? "none", periodic.is_running && " (running)", isManual && " (a manual run is running)"];
}

function jobRow(job) {
  const result = [job.periodic?.is_failing && [el("span.cell.failing"), " "], lastResult(job.periodic)];
  // A suspended job is no problem, but its error is what an operator needs before resuming it.
  const problem = job.problem ?? (job.periodic?.is_failing && job.periodic.last_error);
  return el("tr", el("td", childLink(job.id)), el("td", job.schedule), el("td", nodeLink(job.node)), el("td.tight", result),
    el("td", nextTick(job)), el("td.soft", problem));
}

function jobsPage(found, parameters) {
  if (!found) return [loading()];
  const offset = offsetOf(parameters);
  const shown = found.jobs.toSorted((a, b) => !a.problem - !b.problem).slice(offset, offset + PAGE_SIZE);
  const list = table(["Job", "Schedule", "Node", "Last result", "Next tick", "Problem"], shown.map(jobRow), "table.children");
  const none = el("p.soft", "No member that has answered declares a periodic job.");
  return [
    section(found.missing.length ? "Periodic jobs" : plural(found.jobs.length, "periodic job", "periodic jobs"), found.jobs.length ? list : none, missing(found.missing)),
    el("div.row", pager("jobs", { offset }, shown.length, found.jobs.length)),
  ];
}

function tickFacts(job, isSuspended) {
  if (!job) return [];
  const failure = () => [job.last_error, el("span.soft", ` (attempt ${job.failed_attempts} of the tick of ${moment(job.failed_tick)})`)];
  return [
    [job.is_running ? "Running tick" : "Next tick", isSuspended ? "none until the job is resumed" : (moment(job.next_tick) ?? "none")],
    ["Last finished tick", moment(job.finished_tick)],
    ["Last tick error", job.last_error == null ? null : failure()],
    ["Failing since", job.failing_since && `${moment(job.failing_since)}, ${plural(job.failures_in_a_row, "attempt", "attempts")}`],
    ["Skipped ticks", job.skipped_ticks || null],
    ["Manual runs", job.manual_runs ? `${number(job.manual_runs)} not finished` : null],
  ];
}

const runButton = (id) => changeButton("Run now", { action: "run", target: id }, (place) => `Run ${idText(id)} ${place} now?`);

const tickOf = (id, tick) => `the tick of ${clock(tick)} of ${idText(id)}`;

function abortButton(id, attempt) {
  if (hasEnded(attempt)) return null;
  const { tick, started } = attempt;
  const question = (place) => `Abort this attempt at ${tickOf(id, tick)} ${place}? It counts as a failure, and is retried if it has retries left.`;
  return changeButton("Abort", { action: "abort", target: id, started }, question);
}

function manualRunTable(id, job) {
  if (!job?.requested.length) return null;
  const row = (tick) => {
    const isRunning = job.attempts.some((attempt) => attempt.tick === tick && !hasEnded(attempt));
    const question = (place) => `Cancel the manual run for ${tickOf(id, tick)} ${place}? It will not be retried.`;
    return el("tr", el("td", moment(tick)), el("td", isRunning ? "running" : "waiting"),
      el("td.tight", changeButton("Cancel run", { action: "cancel", target: id, tick }, question)));
  };
  return section("Manual runs", table(["Tick", "State", ""], job.requested.map(row), "table.children"));
}

// `canRun` is whether the job is neither suspended nor terminated.
function owedTable(id, job, canRun) {
  if (!job?.owed_count) return null;
  const dismiss = (ticks, subject) =>
    changeButton("Dismiss", { action: "dismiss", target: id, ...ticks }, (place) => `Dismiss ${subject} ${place}? That work will not be done.`);
  const row = ({ tick, is_manual, given_up_at, error }) => {
    const subject = tickOf(id, tick);
    const repeat = canRun && !job.requested.includes(tick) &&
      changeButton("Repeat", { action: "repeat", target: id, tick }, (place) => `Repeat ${subject} ${place}?`);
    return el("tr", el("td", moment(tick), is_manual && " (manual)"), el("td", `${age(given_up_at)} ago`), el("td.soft", error),
      el("td.tight", repeat, " ", dismiss({ tick }, subject)));
  };
  const rows = job.owed.map(row);
  if (job.unlisted) {
    const { count, first, last } = job.unlisted;
    const ticks = plural(count, "earlier tick", "earlier ticks");
    rows.unshift(el("tr", el("td", `${moment(first)} to ${moment(last)}`), el("td"), el("td.soft", `${ticks}, only counted`),
      el("td.tight", dismiss({ tick: first, until: last }, `${ticks} of ${idText(id)}`))));
  }
  return section("Owed", table(["Tick", "Given up", "Error", ""], rows, "table.children"));
}

function attemptTable(id, job) {
  if (!job?.attempts.length) return null;
  const row = (attempt) => {
    const { tick, node, started, duration_seconds, outcome, is_manual, error } = attempt;
    const ending = [outcomeText(outcome), is_manual && " (manual)", error && el("div.soft", error)];
    return el("tr", el("td", clock(tick)), el("td", nodeLink(node)), el("td", clock(started)),
      el("td.tight", duration_seconds != null && latency(duration_seconds)), el("td", ending), el("td.tight", abortButton(id, attempt)));
  };
  return section("Attempts", table(["Tick", "Node", "Started", "Took", "Outcome", ""], job.attempts.toReversed().map(row), "table.children"));
}
