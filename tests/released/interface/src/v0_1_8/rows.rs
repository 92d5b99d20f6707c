//! One child for each row of a list.

use std::future::pending;

use haulout::admin::ProblemKind;
use haulout::singletons::ChildOptions;
use haulout::testing::{Host, seeds};
use haulout::{BoxError, CallError, ChildContext, Supervisor, Undelivered, Which};
use tokio::sync::watch;

use super::{metric, secs};

const SCOPE: &str = "app";

/// The id and the version of a feed.
type Row = (i64, u32);

/// Appends its row to its saved state.
async fn follow(row: Row, ctx: ChildContext) -> Result<(), BoxError> {
    let mut runs: Vec<Row> = ctx.load().await?.unwrap_or_default();
    runs.push(row);
    ctx.save(&runs).await?;
    ctx.stopping().await;
    Ok(())
}

#[test]
fn children_follow_their_rows_after_a_refresh() {
    seeds(1, async |cluster| {
        let (table, rows) = watch::channel(vec![(1, 1), (2, 1), (3, 1)]);
        let list = move || std::future::ready(Ok(rows.borrow().clone()));
        let service = async move |host: Host| -> Result<Supervisor, BoxError> {
            let scope = host.scope(SCOPE).await?.store(host.store());
            Ok(scope.child_per_row("feeds", secs(3_600), list.clone(), follow).join().await?)
        };
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        cluster.advance(secs(5)).await;

        table.send(vec![(1, 1), (2, 2), (4, 1)])?;
        let refreshed: Result<(), CallError> = supervisor.refresh_rows("feeds").await;
        assert_eq!(refreshed, Ok(()));
        cluster.advance(secs(5)).await;

        let children = supervisor.which_children(Which::Global).await?;
        let listed: Vec<String> = children.iter().map(|child| format!("{} {}", child.id, child.kind)).collect();
        let expected = [
            "feeds haulout:lister:feeds",
            "feeds/1 haulout:row:feeds",
            "feeds/2 haulout:row:feeds",
            "feeds/4 haulout:row:feeds",
        ];
        assert_eq!(listed, expected);
        assert_eq!(cluster.store().saved::<Vec<Row>>("feeds/1")?, Some(vec![(1, 1)]));
        assert_eq!(cluster.store().saved::<Vec<Row>>("feeds/2")?, Some(vec![(2, 1), (2, 2)]));
        Ok(())
    });
}

async fn service_whose_listing_hangs(host: Host) -> Result<Supervisor, BoxError> {
    let options = ChildOptions::default().list_timeout(secs(2));
    let scope = host.scope(SCOPE).await?;
    Ok(scope.child_per_row_with("feeds", secs(10), options, pending, follow).join().await?)
}

#[test]
fn a_listing_that_times_out_refuses_a_refresh_and_is_a_problem_and_a_metric() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service_whose_listing_hangs).await?[0].supervisor();
        cluster.advance(secs(5)).await;
        let began = cluster.elapsed();
        let refused = supervisor.refresh_rows("feeds").await;
        assert!(matches!(refused, Err(CallError::Undelivered(Undelivered::Refused { .. }))), "{refused:?}");
        assert!(cluster.elapsed() - began < secs(10));

        let problems = supervisor.status().await?.problems();
        let problem = problems.iter().find(|problem| problem.kind == ProblemKind::Child).unwrap();
        assert_eq!(problem.child.as_ref().unwrap().to_string(), "feeds");
        assert_eq!(metric(&supervisor, "haulout_scope_lists_failing", r#"scope="app""#).await?, 1.0);
        Ok(())
    });
}
