//! Periodic jobs: `jobs`, `run`, `abort`, `cancel`, `dismiss`, and their part of `describe`.

use std::io;
use std::ops::Bound;
use std::time::{Duration, SystemTime};

use haulout::admin::{AttemptOutcome, JobAttempt, JobInfo, Jobs, PeriodicStatus};
use haulout::{AdminError, ChildId, Client};
use haulout_console::json::{self, id_text};
use serde_json::{Value, json};

use super::children::countdown;
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};
use crate::output::{Output, age, clock, moment, row};

pub(super) async fn jobs(context: &Context) -> Result {
    let out = &context.out;
    let mut scopes = Vec::<Value>::new();
    let mut has_problem = false;
    for (number, client) in context.clients("command line").await?.iter().enumerate() {
        let jobs = client.jobs().await?;
        has_problem |= jobs.jobs.iter().any(|job| job.problem.is_some());
        if out.is_json {
            let listed = Vec::from_iter(jobs.jobs.iter().map(json::job));
            scopes.push(json!({"scope": client.scope(), "jobs": listed, "missing": jobs.missing}));
            continue;
        }
        if number > 0 {
            out.text("")?;
        }
        print(out, client.scope(), &jobs)?;
    }
    if out.is_json {
        out.json(&json!({"scopes": scopes}))?;
    }
    Ok(Exit::attention_if(has_problem))
}

fn print(out: &Output, scope: &str, Jobs { jobs, missing, .. }: &Jobs) -> io::Result<()> {
    if jobs.is_empty() {
        out.text(format_args!("No member that has answered declares a periodic job in {scope}."))?;
    } else {
        out.text(format_args!("Periodic jobs in {scope}, with times in UTC:"))?;
        let mut rows = vec![row!["JOB", "SCHEDULE", "NODE", "LAST RESULT", "NEXT TICK"]];
        rows.extend(jobs.iter().map(job_row));
        out.table_with_ids(2, &[0], &rows)?;
    }

    let problem = |job: &JobInfo| Some(row!["-", format!("{} {}", id_text(&job.id), job.problem.as_ref()?)]);
    let problems = Vec::from_iter(jobs.iter().filter_map(problem));
    if !problems.is_empty() {
        out.text("")?;
        out.text("Needs attention:")?;
        out.table(2, &problems)?;
    }
    // The status leaves a suspended job alone, but its error is what an operator needs before resuming it.
    for job in jobs.iter().filter(|job| job.is_suspended && job.problem.is_none()) {
        if let Some(progress) = job.progress.as_ref().filter(|progress| progress.is_failing()) {
            let error = progress.last_error.as_deref().unwrap_or_default();
            out.text("")?;
            out.text(format_args!("{} is suspended, and its last attempt has failed: {error}", id_text(&job.id)))?;
        }
    }
    if !missing.is_empty() {
        out.note(format_args!("These members have not answered: {}.", missing.join(", ")));
    }
    Ok(())
}

fn job_row(job: &JobInfo) -> Vec<String> {
    let node = job.node.as_deref().unwrap_or("-");
    let Some(progress) = &job.progress else {
        return row![
            id_text(&job.id),
            job.schedule,
            node,
            "unknown",
            if job.is_suspended { "suspended" } else { "unknown" }
        ];
    };
    let ended = progress.attempts.iter().rfind(|attempt| attempt.outcome != AttemptOutcome::Running);
    let result = match (ended, progress.finished_tick) {
        (Some(attempt), _) => {
            format!("{} {} ago", attempt.outcome, age(attempt.started + attempt.duration.unwrap_or_default()))
        }
        (None, _) if progress.is_failing() => "failed".into(),
        (None, Some(tick)) => format!("succeeded {} ago", age(tick)),
        (None, None) => "none".into(),
    };
    let mut next = match progress.next_tick {
        _ if job.is_suspended => "suspended".into(),
        Some(tick) if progress.is_running => format!("{}, running", clock(tick)),
        Some(tick) if tick <= json::now() => format!("{}, due", clock(tick)),
        Some(tick) => format!("{}, {}", clock(tick), countdown(tick)),
        None => "none".into(),
    };
    if progress.running().is_some_and(|attempt| attempt.is_manual) {
        next.push_str("; a manual run is running");
    } else if progress.manual_runs > 0 {
        next.push_str("; a manual run waits");
    }
    row![id_text(&job.id), job.schedule, node, result, next]
}

/// Returns the rows of a job in its description.
pub(super) fn tick_rows(job: &PeriodicStatus, is_suspended: bool) -> Vec<Vec<String>> {
    let next = match job.next_tick {
        Some(tick) if job.is_running => row!["running tick", moment(tick)],
        _ if is_suspended => row!["next tick", "none until the job is resumed"],
        Some(tick) if job.failed_tick == Some(tick) => {
            row!["next tick", format!("{}, waits for a retry", moment(tick))]
        }
        Some(tick) if tick <= json::now() => row!["next tick", moment(tick)],
        Some(tick) => row!["next tick", format!("{} UTC, {}", clock(tick), countdown(tick))],
        None => row!["next tick", "none"],
    };
    let mut rows = vec![next, row!["last finished tick", job.finished_tick.map_or("none".into(), moment)]];
    if let (Some(tick), Some(error)) = (job.failed_tick, &job.last_error) {
        let attempt = job.failed_attempts;
        rows.push(row!["last tick error", format!("{error} (attempt {attempt} of the tick of {})", moment(tick))]);
    }
    if let Some(since) = job.failing_since {
        rows.push(row!["failing since", format!("{}, failed attempts: {}", moment(since), job.failures_in_a_row)]);
    }
    if job.skipped_ticks > 0 {
        rows.push(row!["skipped ticks", job.skipped_ticks]);
    }
    if job.manual_runs > 0 {
        let ticks = if job.requested.is_empty() { String::new() } else { format!(": {}", listed(&job.requested)) };
        rows.push(row!["manual runs", format!("{} not finished{ticks}", job.manual_runs)]);
    }
    rows
}

/// Returns ticks in the form that `--tick` takes.
fn listed(ticks: &[SystemTime]) -> String {
    Vec::from_iter(ticks.iter().copied().map(json::timestamp)).join(", ")
}

pub(super) fn print_owed(out: &Output, job: &PeriodicStatus) -> io::Result<()> {
    if job.owed_count == 0 {
        return Ok(());
    }
    out.text("")?;
    out.text("Owed, until it is repeated or dismissed:")?;
    if let Some(unlisted) = job.unlisted {
        let [first, last] = [unlisted.first, unlisted.last].map(json::timestamp);
        let text = format!("{} earlier ticks from {first} to {last}, which are only counted", unlisted.count);
        out.table(2, &[row![text]])?;
    }
    if job.owed.is_empty() {
        return Ok(());
    }
    let mut rows = vec![row!["TICK", "GIVEN UP", "ERROR"]];
    for owed in &job.owed {
        let manual = if owed.is_manual { " (manual)" } else { "" };
        let tick = format!("{}{manual}", json::timestamp(owed.tick));
        rows.push(row![tick, format!("{} ago", age(owed.given_up_at)), owed.error]);
    }
    out.table(2, &rows)
}

pub(super) fn print_attempts(out: &Output, attempts: &[JobAttempt]) -> io::Result<()> {
    if attempts.is_empty() {
        return Ok(());
    }
    let mut rows = vec![row!["TICK", "NODE", "STARTED", "TOOK", "OUTCOME"]];
    for attempt in attempts {
        // The tick is in the form that `run --tick` takes.
        let tick = json::timestamp(attempt.tick);
        let in_millis = |duration: Duration| Duration::from_millis(duration.as_millis() as u64);
        let took =
            attempt.duration.map_or("-".into(), |duration| humantime::format_duration(in_millis(duration)).to_string());
        let manual = if attempt.is_manual { " (manual)" } else { "" };
        let error = attempt.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        let outcome = format!("{}{manual}{error}", attempt.outcome);
        rows.push(row![tick, attempt.node, clock(attempt.started), took, outcome]);
    }
    out.text("")?;
    out.text("Attempts, with times in UTC:")?;
    out.table(2, &rows)
}

pub(super) async fn run(context: &Context, id: ChildId, tick: Option<SystemTime>, is_for_failed: bool) -> Result {
    let client = context.client().await?;
    if is_for_failed {
        return repeat_owed(context, &client, &id).await;
    }
    let what = match tick {
        Some(tick) => {
            client.repeat_tick(&id, tick).await?;
            format!("repeats its tick of {} UTC", clock(tick))
        }
        None => {
            client.run_job(&id).await?;
            "runs".into()
        }
    };
    let value = json!({"id": json::id_json(&id), "result": "requested", "tick": tick.map(json::time)});
    let id = id_text(&id);
    context.out.either(
        &value,
        format_args!("{id} {what} as soon as no other attempt is running. See: haulout describe {id}"),
    )?;
    Ok(Exit::Fine)
}

/// Repeats the ticks that a job owes, the oldest first, until the job takes no more requests.
async fn repeat_owed(context: &Context, client: &Client, id: &ChildId) -> Result {
    let name = id_text(id);
    let job = client.describe(id).await?.periodic;
    let Some(job) = job.filter(|job| !job.owed.is_empty()) else {
        let text =
            format!("{name} lists no tick as owed: to repeat another tick that has failed, give its time with --tick");
        return Err(Failure::usage(text));
    };

    let mut ticks = Vec::new();
    let mut obstacle = None;
    for owed in &job.owed {
        if !job.requested.contains(&owed.tick)
            && let Err(error) = client.repeat_tick(id, owed.tick).await
        {
            obstacle = Some(error);
            break;
        }
        ticks.push(owed.tick);
    }
    if let Some(error) = obstacle.take_if(|_| ticks.is_empty()) {
        return Err(error.into());
    }

    // A refusal means that the job has no room for more. Any other error leaves open what became of the last request.
    let exit = Exit::attention_if(!matches!(obstacle, None | Some(AdminError::Refused(_))));
    let noun = if ticks.len() == 1 { "tick" } else { "ticks" };
    let out = &context.out;
    if out.is_json {
        out.json(&json!({
            "id": json::id_json(id),
            "result": "requested",
            "tick": ticks.first().copied().map(json::time),
            "ticks": Vec::from_iter(ticks.iter().copied().map(json::time)),
            "remaining": job.owed_count.saturating_sub(ticks.len() as u64),
        }))?;
        return Ok(exit);
    }
    out.text(format_args!(
        "{name} repeats its {noun} of {} as soon as no other attempt is running. See: haulout describe {name}",
        listed(&ticks)
    ))?;
    if let (Some(error), Some(next)) = (obstacle, job.owed.get(ticks.len())) {
        let count = job.owed.len() - ticks.len();
        out.text(format_args!("Remaining: {count} more, beginning with {} ({error}).", json::timestamp(next.tick)))?;
    }
    if let Some(unlisted) = job.unlisted {
        let [first, last] = [unlisted.first, unlisted.last].map(json::timestamp);
        let count = unlisted.count;
        out.text(format_args!("Remaining: {count} earlier ticks from {first} to {last}, which need --tick."))?;
    }
    Ok(exit)
}

pub(super) async fn dismiss(context: &Context, id: ChildId, tick: Option<SystemTime>) -> Result {
    let client = context.client().await?;
    let count = remove_ticks(tick, async |ticks| client.dismiss_ticks(&id, ticks).await).await?;
    let text: String = match count {
        0 if tick.is_some() => "does not owe that tick".into(),
        0 => "owes nothing".into(),
        1 => "has dismissed 1 tick".into(),
        count => format!("has dismissed {count} ticks"),
    };
    report_removed(context, &id, "dismissed", count, &text)
}

pub(super) async fn cancel(context: &Context, id: ChildId, tick: Option<SystemTime>) -> Result {
    let client = context.client().await?;
    let count = remove_ticks(tick, async |ticks| client.cancel_runs(&id, ticks).await).await?;
    let text: String = match count {
        0 if tick.is_some() => "has no manual run for that tick".into(),
        0 => "has no manual run that waits or is running".into(),
        1 => "has cancelled 1 manual run".into(),
        count => format!("has cancelled {count} manual runs"),
    };
    report_removed(context, &id, "cancelled", count, &text)
}

/// Removes all ticks, or the one at a time. Operators see times in milliseconds or in seconds, and the more exact reading goes first.
async fn remove_ticks(
    tick: Option<SystemTime>,
    remove: impl AsyncFn((Bound<SystemTime>, Bound<SystemTime>)) -> std::result::Result<u64, AdminError>,
) -> std::result::Result<u64, AdminError> {
    let Some(tick) = tick else { return remove((Bound::Unbounded, Bound::Unbounded)).await };
    let within = |precision: Duration| (Bound::Included(tick), Bound::Excluded(tick + precision));
    let count = remove(within(Duration::from_millis(1))).await?;
    let is_whole_second = tick.duration_since(SystemTime::UNIX_EPOCH).is_ok_and(|since| since.subsec_nanos() == 0);
    if count == 0 && is_whole_second { remove(within(Duration::from_secs(1))).await } else { Ok(count) }
}

fn report_removed(context: &Context, id: &ChildId, result: &str, count: u64, text: &str) -> Result {
    let result = if count == 0 { "unchanged" } else { result };
    let value = json!({"id": json::id_json(id), "result": result, "count": count});
    context.out.either(&value, format_args!("{} {text}.", id_text(id)))?;
    Ok(Exit::Fine)
}

pub(super) async fn abort(context: &Context, id: ChildId) -> Result {
    let was_running = context.client().await?.abort_attempt(&id).await?;
    let in_json = json::id_json(&id);
    let id = id_text(&id);
    let (result, text) = if was_running {
        (
            "aborted",
            format!(
                "The attempt of {id} was aborted, and counts as a failure. To keep a manual run from being retried: haulout cancel {id}"
            ),
        )
    } else {
        ("unchanged", format!("{id} has no running attempt."))
    };
    context.out.either(&json!({"id": in_json, "result": result}), text)?;
    Ok(Exit::Fine)
}
