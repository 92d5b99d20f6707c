//! What needs attention in all scopes, as JSON for the page.

use std::sync::Arc;
use std::time::Duration;

use haulout::admin::{HistoryEntry, HistoryEvent};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use crate::attention::{Item, is_recent, is_recent_loss, is_still_lost, merged};
use crate::json;
use crate::scope::{Scope, Survey};

/// How long a slow scope may hold up the problems of the others. A paused member makes a survey take a second.
const WAIT_MAX: Duration = Duration::from_millis(1_500);
/// A slow scope is shown with its last survey, until that is this old.
const AGE_MAX: Duration = Duration::from_secs(10);
/// The scopes of a member report its loss within this time of each other.
const SAME_LOSS_WITHIN: Duration = Duration::from_secs(10);
const INCIDENTS_MAX: usize = 10;

pub(crate) async fn of_all(scopes: Vec<Arc<Scope>>) -> Value {
    refresh(&scopes).await;
    let mut surveys = Vec::new();
    let mut lost_scopes = Vec::new();
    let mut incidents = Vec::new();
    for scope in &scopes {
        let survey = current_survey(scope);
        add_incidents(&mut incidents, scope, survey.as_deref().ok());
        match survey {
            Ok(survey) => surveys.push(survey),
            Err(error) => lost_scopes.push(json!({"scope": scope.name, "error": error})),
        }
    }

    let items = merged(surveys.iter().map(|survey| (&*survey.status.scope, survey.status.problems())));
    let with_effects = items.iter().flat_map(|item| [item].into_iter().chain(&item.effects));
    let notices = merged(surveys.iter().map(|survey| (&*survey.status.scope, survey.status.notices())));
    // The losses come first, because one loss can double many children.
    incidents.sort_by_key(|(_, entry)| (entry.event != HistoryEvent::RanTwice, entry.at));
    json!({
        "problems": Vec::from_iter(with_effects.map(problem)),
        "notices": Vec::from_iter(notices.iter().map(problem)),
        "lost_scopes": lost_scopes,
        "incidents": Vec::from_iter(incidents.iter().rev().take(INCIDENTS_MAX).map(incident)),
        "more_incidents": incidents.len().saturating_sub(INCIDENTS_MAX),
    })
}

/// Surveys all scopes at once. A survey that takes too long goes on, and a later request finds its result.
async fn refresh(scopes: &[Arc<Scope>]) {
    let deadline = Instant::now() + WAIT_MAX;
    let start = |scope: Arc<Scope>| tokio::spawn(async move { scope.survey().await });
    for task in Vec::from_iter(scopes.iter().cloned().map(start)) {
        _ = timeout_at(deadline, task).await;
    }
}

fn current_survey(scope: &Scope) -> Result<Arc<Survey>, String> {
    match scope.last_survey() {
        Some(Ok(survey)) if survey.at + AGE_MAX > json::now() => Ok(survey),
        Some(Err(error)) => Err(format!("no member answers: {error}")),
        Some(Ok(_)) | None => Err("its problems are not known, because its members are slow to answer".into()),
    }
}

/// Adds what is over but has happened lately: the losses of members, and the children that may have run twice.
fn add_incidents<'a>(incidents: &mut Vec<(&'a str, HistoryEntry)>, scope: &'a Scope, survey: Option<&Survey>) {
    let of_other_scopes = incidents.len();
    for entry in scope.timeline.entries().iter() {
        let is_wanted = if is_recent_loss(entry) {
            let is_problem = survey.is_some_and(|survey| is_still_lost(entry, &survey.status));
            !is_problem && !incidents[..of_other_scopes].iter().any(|(_, known)| is_same_loss(known, entry))
        } else {
            entry.event == HistoryEvent::RanTwice && is_recent(entry)
        };
        if is_wanted {
            incidents.push((&scope.name, entry.clone()));
        }
    }
}

fn is_same_loss(one: &HistoryEntry, other: &HistoryEntry) -> bool {
    let is_close = one.at.max(other.at) < one.at.min(other.at) + SAME_LOSS_WITHIN;
    one.event == other.event && one.member == other.member && is_close
}

fn problem(item: &Item<'_>) -> Value {
    let mut problem = json::problem(&item.problem);
    problem["scope"] = item.scope.into();
    problem["other_scopes"] = json!(item.other_scopes);
    problem
}

fn incident((scope, entry): &(&str, HistoryEntry)) -> Value {
    let mut incident = json::entry(entry);
    incident["scope"] = json!(scope);
    incident
}
