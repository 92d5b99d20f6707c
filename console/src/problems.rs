//! What needs attention in all scopes, as JSON for the page.

use std::sync::Arc;
use std::time::Duration;

use haulout::admin::{HistoryEntry, HistoryEvent};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use crate::attention::{Item, is_recent, is_recent_loss, is_still_lost, merged};
use crate::json;
use crate::scope::{Scope, Survey};

/// A scope that takes longer is reported as lost, so that it does not hold up the problems of the others.
const TIMEOUT: Duration = Duration::from_secs(3);
const INCIDENTS_MAX: usize = 10;

pub(crate) async fn of_all(scopes: Vec<Arc<Scope>>) -> Value {
    let deadline = Instant::now() + TIMEOUT;
    // A task outlasts the deadline, so the next request finds the answer of a slow scope.
    let tasks = scopes.into_iter().map(|scope| (scope.name.clone(), tokio::spawn(async move { scope.survey().await })));
    let mut surveys = Vec::new();
    let mut lost_scopes = Vec::new();
    for (scope, task) in Vec::from_iter(tasks) {
        match timeout_at(deadline, task).await {
            Ok(Ok(Ok(survey))) => surveys.push(survey),
            Ok(Ok(Err(error))) => lost_scopes.push(json!({"scope": scope, "error": error.to_string()})),
            _ => lost_scopes.push(json!({"scope": scope, "error": format!("there is no status after {TIMEOUT:?}")})),
        }
    }

    let items = merged(surveys.iter().map(|survey| (&*survey.status.scope, survey.status.problems())));
    let with_effects = items.iter().flat_map(|item| [item].into_iter().chain(&item.effects));
    let problems = Vec::from_iter(with_effects.map(problem));
    json!({"problems": problems, "lost_scopes": lost_scopes, "incidents": incidents(&surveys)})
}

fn problem(item: &Item<'_>) -> Value {
    let mut problem = json::problem(&item.problem);
    problem["scope"] = item.scope.into();
    problem["other_scopes"] = json!(item.other_scopes);
    problem
}

/// Returns what is over but has happened lately: the losses of members, and the children that may have run twice.
fn incidents(surveys: &[Arc<Survey>]) -> Vec<Value> {
    let mut found = Vec::<(&str, &HistoryEntry)>::new();
    for Survey { status, timeline, .. } in surveys.iter().map(Arc::as_ref) {
        let losses = timeline.iter().filter(|entry| is_recent_loss(entry) && !is_still_lost(entry, status));
        let doubles = timeline.iter().filter(|entry| entry.event == HistoryEvent::RanTwice && is_recent(entry));
        let of_earlier_scopes = found.len();
        // Each scope of a member reports its loss.
        for loss in losses {
            if !found[..of_earlier_scopes]
                .iter()
                .any(|(_, known)| known.event == loss.event && known.member == loss.member)
            {
                found.push((&status.scope, loss));
            }
        }
        found.extend(doubles.map(|entry| (&*status.scope, entry)));
    }

    // The losses come first, because one loss can double many children.
    found.sort_by_key(|(_, entry)| (entry.event != HistoryEvent::RanTwice, entry.at));
    let incident = |(scope, entry): (&str, &HistoryEntry)| {
        let mut incident = json::entry(entry);
        incident["scope"] = scope.into();
        incident
    };
    found.into_iter().rev().take(INCIDENTS_MAX).map(incident).collect()
}
