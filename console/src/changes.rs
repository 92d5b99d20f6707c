//! The changes that the page can ask for.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use axum::http::StatusCode;
use haulout::admin::PeriodicStatus;
use serde::Deserialize;

use crate::failure::Failure;
use crate::json;
use crate::source::{Source, with_handle};

#[derive(Deserialize)]
pub(crate) struct Change {
    pub(crate) scope: String,
    action: Action,
    /// The id of a child, or the name of a node.
    pub(crate) target: String,
    /// The node to which a child is moved.
    to: Option<String>,
    /// The tick that is repeated, dismissed or cancelled.
    tick: Option<String>,
    /// The last tick that is dismissed, if `tick` is the first of several.
    until: Option<String>,
    /// The start of the attempt that is aborted.
    started: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    Restart,
    Terminate,
    Drain,
    Undrain,
    Suspend,
    Resume,
    Move,
    MoveBack,
    Run,
    Repeat,
    Dismiss,
    Cancel,
    Abort,
}

impl Change {
    /// Returns the action as the log names it.
    pub(crate) fn describe(&self) -> String {
        match self.action {
            Action::Restart => "restart".into(),
            Action::Terminate => "terminate".into(),
            Action::Drain => "drain".into(),
            Action::Undrain => "undrain".into(),
            Action::Suspend => "suspend".into(),
            Action::Resume => "resume".into(),
            Action::Move => format!("move to {}", self.to.as_deref().unwrap_or_default()),
            Action::MoveBack => "move back".into(),
            Action::Run => "run".into(),
            Action::Repeat => format!("repeat the tick of {}", self.tick.as_deref().unwrap_or_default()),
            Action::Dismiss => format!("dismiss the tick of {}", self.tick.as_deref().unwrap_or_default()),
            Action::Cancel => format!("cancel the run for {}", self.tick.as_deref().unwrap_or_default()),
            Action::Abort => "abort".into(),
        }
    }

    pub(crate) async fn carry_out(&self, source: &Source) -> Result<(), Failure> {
        let id = || json::parse_id(&self.target);
        with_handle!(source, |handle| match self.action {
            Action::Restart => handle.restart_child(&id()?).await?,
            Action::Terminate => handle.terminate_child(&id()?).await.map_err(|error| conflict(error.to_string()))?,
            Action::Drain => _ = handle.drain(&self.target).await?,
            Action::Undrain => handle.undrain(&self.target).await?,
            Action::Suspend => _ = handle.suspend_child(&id()?).await?,
            Action::Resume => _ = handle.resume_child(&id()?).await?,
            Action::Move => {
                let to = self.to.as_deref().ok_or_else(|| bad_request("a move needs the name of a node in \"to\""))?;
                handle.move_child(&id()?, to).await?;
            }
            Action::MoveBack => _ = handle.move_child_back(&id()?).await?,
            Action::Run => handle.run_job(&id()?).await?,
            Action::Repeat => handle.repeat_tick(&id()?, parse_tick(self.tick.as_deref())?).await?,
            Action::Dismiss => {
                if handle.dismiss_ticks(&id()?, self.ticks()?).await? == 0 {
                    return Err(conflict("nothing was dismissed, because the job does not owe that tick".into()));
                }
            }
            Action::Cancel => {
                if handle.cancel_runs(&id()?, self.ticks()?).await? == 0 {
                    return Err(conflict("nothing was cancelled, because that run has ended".into()));
                }
            }
            Action::Abort => {
                // The next attempt may have begun while the question was open.
                let job = handle.describe(&id()?).await?.periodic;
                let is_aborted = self.names_running_attempt(job.as_ref()) && handle.abort_attempt(&id()?).await?;
                if !is_aborted {
                    return Err(conflict("nothing was aborted, because that attempt is not running".into()));
                }
            }
        });
        Ok(())
    }

    fn ticks(&self) -> Result<Range<SystemTime>, Failure> {
        let first = parse_tick(self.tick.as_deref())?;
        let last = parse_tick(self.until.as_deref().or(self.tick.as_deref()))?;
        // The page has the times rounded down to a millisecond.
        Ok(first..last + Duration::from_millis(1))
    }

    fn names_running_attempt(&self, job: Option<&PeriodicStatus>) -> bool {
        let running = job.and_then(PeriodicStatus::running);
        running.is_some_and(|attempt| Some(json::timestamp(attempt.started)) == self.started)
    }
}

fn parse_tick(text: Option<&str>) -> Result<SystemTime, Failure> {
    let tick = humantime::parse_rfc3339(text.unwrap_or_default());
    tick.map_err(|_| bad_request("this change needs a time such as 2030-01-01T03:00:00Z in \"tick\""))
}

fn bad_request(why: &str) -> Failure {
    Failure(StatusCode::BAD_REQUEST, why.into())
}

fn conflict(why: String) -> Failure {
    Failure(StatusCode::CONFLICT, why)
}
