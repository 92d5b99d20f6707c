//! Periodic jobs: `jobs`, `run`, `abort`, and their part of `describe`.

use std::io;
use std::time::{Duration, SystemTime};

use haulout::ChildId;
use haulout::admin::{AttemptOutcome, JobAttempt, JobInfo, Jobs, PeriodicStatus};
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
    let next = match progress.next_tick {
        _ if job.is_suspended => "suspended".into(),
        Some(tick) if progress.is_running => format!("{}, running", clock(tick)),
        Some(tick) if tick <= json::now() => format!("{}, due", clock(tick)),
        Some(tick) => format!("{}, {}", clock(tick), countdown(tick)),
        None => "none".into(),
    };
    row![id_text(&job.id), job.schedule, node, result, next]
}

/// Returns the rows of a job in its description.
pub(super) fn tick_rows(job: &PeriodicStatus) -> Vec<Vec<String>> {
    let next = match job.next_tick {
        Some(tick) if job.is_running => row!["running tick", moment(tick)],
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
    if job.skipped_ticks > 0 {
        rows.push(row!["skipped ticks", job.skipped_ticks]);
    }
    if job.manual_runs > 0 {
        rows.push(row!["manual runs", format!("{} not finished", job.manual_runs)]);
    }
    rows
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
    let mut tick = tick;
    if is_for_failed {
        let progress = client.describe(&id).await?.periodic;
        let no_failure = || Failure::usage(format!("{} has no failed tick", id_text(&id)));
        tick = Some(progress.and_then(|progress| progress.failed_tick).ok_or_else(no_failure)?);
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

pub(super) async fn abort(context: &Context, id: ChildId) -> Result {
    let was_running = context.client().await?.abort_attempt(&id).await?;
    let in_json = json::id_json(&id);
    let id = id_text(&id);
    let (result, text) = if was_running {
        ("aborted", format!("The attempt of {id} was aborted, and counts as a failure."))
    } else {
        ("unchanged", format!("{id} has no running attempt."))
    };
    context.out.either(&json!({"id": in_json, "result": result}), text)?;
    Ok(Exit::Fine)
}
