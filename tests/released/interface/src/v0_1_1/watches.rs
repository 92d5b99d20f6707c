//! Watching a child, and asking why it does not run.

use haulout::{
    ChildSpec, ChildStatus, ChildWatch, Event, NotRunning, Outcome, Restart, SpecError, Unplaced, WatchError,
};

use super::fixture::{account, bank, soon};

/// Skips statuses until one satisfies `is_wanted`.
async fn until(watch: &mut ChildWatch, is_wanted: impl Fn(&ChildStatus) -> bool) -> ChildStatus {
    soon(async {
        loop {
            let status = watch.next().await.unwrap();
            if is_wanted(&status) {
                return status;
            }
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_follows_a_child_from_start_to_termination() {
    let supervisor = bank("watched").await;
    let mut watch = supervisor.child("a").watch();
    assert_eq!(soon(watch.next()).await, Ok(ChildStatus::Gone));
    supervisor.start_child(account("a", 0)).await.unwrap();
    let running = until(&mut watch, |status| matches!(status, ChildStatus::Running(_))).await;
    assert_eq!(running, ChildStatus::Running(supervisor.whereis("a").await.unwrap().unwrap()));
    assert_eq!(supervisor.why_not_running("a").await, Ok(None));
    supervisor.terminate_child("a").await.unwrap();
    until(&mut watch, |status| *status == ChildStatus::Gone).await;
    assert_eq!(soon(supervisor.child("a").ended()).await, Ok(None));
    assert_eq!(supervisor.child("").watch().next().await, Err(WatchError::Spec(SpecError::IdLength { len: 0 })));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outcome_of_a_child_is_available_after_its_end() {
    let supervisor = bank("outcomes").await;
    supervisor.start_child(ChildSpec::raw("export", "job", "").unwrap().restart(Restart::Temporary)).await.unwrap();
    let export = supervisor.child("export");
    assert_eq!(soon(export.ended()).await, Ok(Some(Outcome::Success)));
    let status = soon(export.watch().next()).await.unwrap();
    assert!(matches!(status, ChildStatus::Completed { epoch, outcome: Outcome::Success } if epoch.run > 0), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_of_an_unknown_kind_is_reported_as_unplaced() {
    let supervisor = bank("unplaced").await;
    supervisor.start_child(ChildSpec::raw("odd", "unknown", "").unwrap()).await.unwrap();
    assert_eq!(supervisor.why_not_running("odd").await, Ok(Some(NotRunning::Unplaced(Unplaced::UnknownKind))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_permanent_child_that_keeps_returning_is_reported() {
    let supervisor = bank("returning").await;
    let mut events = supervisor.events();
    supervisor.start_child(ChildSpec::raw("loop", "job", "").unwrap()).await.unwrap();
    let reported = async {
        loop {
            if let Event::PermanentReturned { id } = events.recv().await.unwrap() {
                return id;
            }
        }
    };
    assert_eq!(soon(reported).await.to_string(), "loop");
}
