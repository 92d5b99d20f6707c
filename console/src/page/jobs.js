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
  return [moment(periodic.next_tick) ?? "none", periodic.is_running && " (running)"];
}

function jobRow(job) {
  const result = [job.periodic?.is_failing && [el("span.cell.failing"), " "], lastResult(job.periodic)];
  return el("tr", el("td", childLink(job.id)), el("td", job.schedule), el("td", nodeLink(job.node)), el("td.tight", result),
    el("td", nextTick(job)), el("td.soft", job.problem));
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

function tickFacts(job) {
  if (!job) return [];
  const failure = () => [job.last_error, el("span.soft", ` (attempt ${job.failed_attempts} of the tick of ${moment(job.failed_tick)})`)];
  return [
    [job.is_running ? "Running tick" : "Next tick", moment(job.next_tick) ?? "none"],
    ["Last finished tick", moment(job.finished_tick)],
    ["Last tick error", job.last_error == null ? null : failure()],
    ["Skipped ticks", job.skipped_ticks || null],
    ["Manual runs", job.manual_runs ? `${number(job.manual_runs)} not finished` : null],
  ];
}

const runButton = (id) => changeButton("Run now", { action: "run", target: id }, (place) => `Run ${idText(id)} ${place} now?`);

// Returns the button for the last attempt of a tick, unless that tick has succeeded or is retried anyway.
function attemptButton(id, job, attempt) {
  const { tick, started, outcome } = attempt;
  const subject = `the tick of ${clock(tick)} of ${idText(id)}`;
  if (!hasEnded(attempt)) {
    return changeButton("Abort", { action: "abort", target: id, started }, (place) => `Abort this attempt at ${subject} ${place}?`);
  }
  const isLast = job.attempts.findLast((it) => it.tick === tick) === attempt;
  const isGivenUp = isLast && outcome !== "succeeded" && tick !== job.next_tick;
  return isGivenUp && changeButton("Repeat", { action: "repeat", target: id, tick }, (place) => `Repeat ${subject} ${place}?`);
}

function attemptTable(id, job) {
  if (!job?.attempts.length) return null;
  const row = (attempt) => {
    const { tick, node, started, duration_seconds, outcome, is_manual, error } = attempt;
    const ending = [outcomeText(outcome), is_manual && " (manual)", error && el("div.soft", error)];
    return el("tr", el("td", clock(tick)), el("td", nodeLink(node)), el("td", clock(started)),
      el("td.tight", duration_seconds != null && latency(duration_seconds)), el("td", ending), el("td.tight", attemptButton(id, job, attempt)));
  };
  return section("Attempts", table(["Tick", "Node", "Started", "Took", "Outcome", ""], job.attempts.toReversed().map(row), "table.children"));
}
